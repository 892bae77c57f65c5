import * as fc from 'fast-check';
import t from 'tap';
import { SessionRecord } from '../../../src/gen/skerry/v1/kv.js';
import { encodeSessionRecord } from '../../../store/shard/replica_records.js';
import { SessionTable, type ShardStateRow } from '../../../store/shard/session_table.js';
import { ShardState } from '../../../store/shard/shard_state.js';
import { sessionIdFor } from '../../../src/access/session_owner.js';
import { judge, rulesOf } from '../../store/support/old_rules.js';
import { first, retry, sessionsIn, took } from '../../store/support/session_writes.js';

const small = { sessions: 3, sequences: 4 };

/** A session of the one user of most tests. */
const of = (id: number): number => sessionIdFor(id, 0);

function smallState(rows: Iterable<ShardStateRow> = []): ShardState {
  return new ShardState(rows, undefined, small);
}

/** Rows as an engine would hold them. */
class Rows {
  readonly rows = new Map<number, SessionRecord>();

  write(changes: ReturnType<ShardState['takeChanges']>): void {
    for (const [sessionId, record] of changes) {
      if (record === null) this.rows.delete(sessionId);
      else this.rows.set(sessionId, SessionRecord.decode(encodeSessionRecord(record)));
    }
  }
}

const oldRules = rulesOf(1);

t.test('above the session limit, the least recently used session is evicted and its retries expire', async (t) => {
  const table = new SessionTable(small);
  for (const id of [1, 2, 3]) table.record(first(of(id), 1), 10 + id, took, oldRules);
  t.equal(judge(table, retry(of(9), 1)), 'apply', 'nothing was dropped yet');
  table.record(first(of(1), 2), 20, took, oldRules);
  table.record(first(of(4), 1), 21, took, oldRules);
  t.equal(sessionsIn(table), 3);
  t.equal(judge(table, retry(of(2), 1)), 'expired');
  t.equal(judge(table, first(of(2), 1)), 'apply');
  t.equal(judge(table, retry(of(9), 1)), 'apply', 'a younger session was never dropped');
  t.equal(judge(table, retry(of(1), 1)), 'duplicate');
});

t.test('a session that was evicted and recreated does not apply a late retry again', async (t) => {
  const state = smallState();
  const table = state.sessions;
  table.record(first(of(5), 3, 3), 10, took, oldRules);
  for (const id of [6, 7, 8]) table.record(first(of(id), 1), 10 + id, took, oldRules);
  t.equal(judge(table, first(of(5), 4)), 'apply', 'a first attempt cannot have been applied before');
  table.record(first(of(5), 4, 3), 20, took, oldRules);
  t.equal(judge(table, retry(of(5), 3)), 'expired', 'it was applied before the session was dropped');
  t.equal(judge(table, retry(of(5), 4)), 'duplicate');
  t.equal(judge(table, retry(of(5), 5)), 'expired', 'its outcome is unknown');
  t.equal(judge(table, first(of(5), 6)), 'apply');
  const rows = new Rows();
  rows.write(state.takeChanges());
  for (const other of [smallState(rows.rows).sessions, table.copyFor(5, oldRules)]) {
    t.equal(judge(other, retry(of(5), 3)), 'expired', 'after a restart, a snapshot or a split too');
  }
});

t.test('an unknown session that is older than an evicted one counts as possibly evicted', async (t) => {
  const table = new SessionTable(small);
  for (const id of [5, 6, 7, 8]) table.record(first(of(id), 1), 10 + id, took, oldRules);
  t.equal(judge(table, retry(of(4), 1)), 'expired');
  table.record(first(of(4), 1), 20, took, oldRules);
  t.equal(judge(table, retry(of(4), 2)), 'expired');
  table.record(first(of(9), 1), 21, took, oldRules);
  t.equal(judge(table, retry(of(9), 2)), 'apply', 'a younger one does not');
});

t.test('among sessions last used at the same log index, the lowest id is evicted', async (t) => {
  for (const order of [
    [3, 1, 2],
    [2, 3, 1],
  ]) {
    const table = new SessionTable(small);
    for (const id of order) table.record(first(of(id), 1), 10, took, oldRules);
    table.record(first(of(4), 1), 11, took, oldRules);
    t.equal(judge(table, retry(of(1), 1)), 'expired');
    t.equal(judge(table, retry(of(3), 1)), 'duplicate');
  }
});

t.test('eviction deletes the session’s row and updates the header row', async (t) => {
  const state = smallState();
  const table = state.sessions;
  for (const id of [1, 2, 3]) table.record(first(of(id), 1), 10 + id, took, oldRules);
  state.takeChanges();
  table.record(first(of(4), 1), 20, took, oldRules);
  const changes = state.takeChanges();
  t.strictSame(changes.map(([sessionId, record]) => [sessionId, record === null]).sort(), [
    [0, false],
    [of(1), true],
    [of(4), false],
  ]);
  t.strictSame(state.takeChanges(), [], 'each change is returned once');
});

t.test('a user who invents sessions evicts only their own', async (t) => {
  const [ada, bob] = [1, 2];
  const highest = sessionIdFor(2 ** 42, bob);
  const state = smallState();
  const table = state.sessions;
  table.record(first(sessionIdFor(7, ada), 1), 10, took, oldRules);
  table.record(first(highest, 1), 11, took, oldRules);
  for (const id of [20, 21, 22, 23]) table.record(first(sessionIdFor(id, bob), 1), id, took, oldRules);
  t.equal(judge(table, retry(highest, 1)), 'expired', 'it was dropped');
  const rows = new Rows();
  rows.write(state.takeChanges());
  for (const other of [table, smallState(rows.rows).sessions, table.copyFor(5, oldRules)]) {
    t.equal(judge(other, retry(sessionIdFor(7, ada), 1)), 'duplicate', 'it was used longest ago, and is still there');
    t.equal(judge(other, retry(sessionIdFor(8, ada), 1)), 'apply', 'a session whose first attempt was lost');
  }
});

interface Step {
  readonly sessionId: number;
  readonly sequence: number;
  readonly acked: number;
  readonly retry: boolean;
  /** True if its compare-and-swap fails. */
  readonly fails: boolean;
}

const steps = fc.array(
  fc.record({
    // Two users with a few sessions each.
    sessionId: fc.integer({ min: 0, max: 6 }).map((id) => sessionIdFor(id, id % 2)),
    sequence: fc.integer({ min: 1, max: 12 }),
    acked: fc.integer({ min: 0, max: 8 }),
    retry: fc.boolean(),
    fails: fc.boolean(),
  }),
  // Use long scripts, so that a session can be evicted, recreated and retried.
  { maxLength: 80, size: 'max' },
);

function applyStep(table: SessionTable, step: Step, index: number): string {
  const write = { ...step, ackedBelow: step.acked, partOf: [] };
  const verdict = judge(table, write);
  if (verdict !== 'apply') return verdict;
  table.record(write, index, step.fails ? null : took, oldRules);
  return step.fails ? 'failed' : 'apply';
}

t.test('a table loaded from its rows gives the same verdicts as the one in memory', async () => {
  await fc.assert(
    fc.property(steps, fc.integer({ min: 1, max: 5 }), (script, batchSize) => {
      const rows = new Rows();
      const state = smallState();
      const live = state.sessions;
      let restored = new SessionTable(small);
      script.forEach((step, at) => {
        const index = 10 + Math.floor(at / 2);
        if (applyStep(live, step, index) !== applyStep(restored, step, index)) throw new Error(`step ${at} differs`);
        if (at % batchSize === 0) {
          rows.write(state.takeChanges());
          restored = smallState(rows.rows).sessions;
        }
      });
    }),
  );
});

t.test('a retry never takes effect twice, however sessions and sequences are forgotten', async () => {
  await fc.assert(
    fc.property(steps, (script) => {
      const table = new SessionTable(small);
      const effects = new Set<string>();
      script.forEach((step, at) => {
        if (step.sessionId === 0) return;
        const name = `${step.sessionId}/${step.sequence}`;
        // A client always sets the retry flag when it repeats a write.
        const verdict = applyStep(table, { ...step, retry: effects.has(name) || step.retry }, at + 1);
        if (verdict !== 'apply') return;
        if (effects.has(name)) throw new Error(`${name} took effect twice`);
        effects.add(name);
      });
    }),
  );
});

t.test('the table stays within its limits', async () => {
  await fc.assert(
    fc.property(steps, (script) => {
      const table = new SessionTable(small);
      script.forEach((step, at) => applyStep(table, step, at + 1));
      const rows = [...table.rows()];
      if (rows.length > small.sessions) throw new Error('too many sessions');
      const tooLong = rows.some(
        ([, record]) => Math.max(record.applied.length, record.refused.length) > small.sequences,
      );
      if (tooLong) throw new Error('too many sequences');
    }),
  );
});
