import t from 'tap';
import { findCommitPoint } from '../../../src/tools/salvage/commit_point.js';
import type { ReplicaLog } from '../../../src/tools/salvage/stopped_log.js';

/** `terms` has one digit for each entry, starting at index 1. */
function log(terms: string, commit: number, isIntact = true): ReplicaLog {
  const termAt = (index: number): number | null => (index > terms.length ? null : Number(terms[index - 1] ?? 0));
  return {
    isIntact,
    commit,
    last: { index: terms.length, term: termAt(terms.length) ?? 0 },
    termAt,
    entries: () => [],
  };
}

function decide(logs: Record<number, ReplicaLog>, voters = [1, 2, 3], votersOutgoing: number[] = []) {
  const byId = new Map(Object.entries(logs).map(([id, one]) => [Number(id), one]));
  const point = findCommitPoint(byId, { voters, votersOutgoing, learners: [], learnersNext: [], autoLeave: false });
  return { applied: [...byId.values()].map((one) => point.indexIn(one)), mayBeBehind: point.mayBeBehind };
}

t.test('an entry on a majority is applied although no replica knows that it is committed', async (t) => {
  t.strictSame(decide({ 1: log('1111', 1), 2: log('111', 1), 3: log('1', 1) }), {
    applied: [3, 3, 1],
    mayBeBehind: false,
  });
});

t.test('an absent or corrupt log may have had any entry', async (t) => {
  t.strictSame(decide({ 1: log('1111', 1), 3: log('1', 1) }), { applied: [4, 1], mayBeBehind: false });
  t.strictSame(decide({ 1: log('1111', 1), 2: log('1', 1, false) }), { applied: [4, 1], mayBeBehind: true });
});

t.test('entries that a later leader replaced are not applied', async (t) => {
  t.strictSame(decide({ 1: log('11111', 1), 2: log('112', 1) }), { applied: [2, 3], mayBeBehind: false });
});

t.test('a joint configuration needs both majorities, and a learner counts for none', async (t) => {
  const logs = { 1: log('111', 1), 2: log('11', 1), 3: log('1', 1), 4: log('111', 1) };
  t.strictSame(decide(logs, [1, 2, 4], [1, 2, 3]).applied, [2, 2, 1, 2]);
  t.strictSame(decide({ 4: log('111', 1), 5: log('111', 1) }), { applied: [3, 3], mayBeBehind: true });
});
