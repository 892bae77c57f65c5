import * as fc from 'fast-check';
import t from 'tap';
import { CoreLog } from '../../src/raft/log/core_log.js';
import type { LogEntry } from '../../src/raft/message.js';
import { normal, voters } from './support/group.js';
import { MemoryRaftStorage } from './support/memory_storage.js';

/**
 * A leader's and a follower's log (Raft §5.3). Terms never decrease along a log, and logs that match at an
 * index match up to it.
 */

interface Pair {
  readonly leader: LogEntry[];
  readonly follower: LogEntry[];
  /** The length of the common prefix. */
  readonly shared: number;
}

const growth = fc.array(fc.nat(2), { maxLength: 8 });

function grow(from: readonly LogEntry[], steps: readonly number[], ofTerm: (term: number) => number): LogEntry[] {
  const entries = [...from];
  for (const step of steps) {
    const last = entries.at(-1)?.term ?? 1;
    entries.push(normal(ofTerm(last + step), entries.length + 1));
  }
  return entries;
}

/**
 * After the common prefix, one log has only odd terms and the other only even terms, so they never match
 * again.
 */
const pair: fc.Arbitrary<Pair> = fc.tuple(growth, growth, growth).map(([both, ours, theirs]) => {
  const shared = grow([], both, (term) => term);
  const odd = (term: number): number => term | 1;
  const even = (term: number): number => term + (term & 1);
  const split = grow(shared, [], odd);
  const leader = grow(split, ours, (term) => odd(term + 1));
  const follower = grow(split, theirs, (term) => even(term + 1));
  return { leader, follower, shared: shared.length };
});

function logOf(entries: readonly LogEntry[]): CoreLog {
  const log = new CoreLog(new MemoryRaftStorage(voters(1)), Infinity, true);
  for (const entry of entries) log.append(entry);
  return log;
}

/** Probes like a leader until the follower accepts. Returns the matching index and the number of probes. */
function probe(leader: CoreLog, follower: CoreLog): { at: number; probes: number } {
  let at = leader.lastIndex();
  for (let probes = 1; ; probes++) {
    if (follower.appendFromLeader(at, leader.term(at) ?? -1, []) !== null) return { at, probes };
    const hint = follower.findConflictByTerm(Math.min(at, follower.lastIndex()), leader.term(at) ?? -1);
    const next = hint.term > 0 ? leader.findConflictByTerm(hint.index, hint.term).index : hint.index;
    at = Math.min(at - 1, next);
  }
}

void t.test('probing with hints finds the last common entry with about one probe per term', async (t) => {
  let rejections = 0;
  await fc.assert(
    fc.property(pair, ({ leader, follower, shared }) => {
      const { at, probes } = probe(logOf(leader), logOf(follower));
      rejections += probes - 1;
      const terms = new Set([...leader, ...follower].map(({ term }) => term)).size;
      return at === Math.min(shared, leader.length) && probes <= terms + 2;
    }),
    { numRuns: 500 },
  );
  t.ok(rejections > 100, `${rejections} probes were rejected`);
});

void t.test('appending after a successful probe makes the logs match, and is idempotent', async (t) => {
  await fc.assert(
    fc.property(pair, ({ leader, follower, shared }) => {
      const log = logOf(follower);
      const entries = leader.slice(shared);
      const term = leader[shared - 1]?.term ?? 0;
      for (let times = 0; times < 2; times++) {
        if (log.appendFromLeader(shared, term, entries) !== leader.length) return false;
        const last = entries.length > 0 ? leader.length : follower.length;
        if (log.lastIndex() !== last) return false;
        if (leader.some((entry) => log.term(entry.index) !== entry.term)) return false;
      }
      return true;
    }),
  );
  t.pass("the leader's log is a prefix");
});

void t.test('a delayed append does not truncate a longer log from the same leader', async (t) => {
  await fc.assert(
    fc.property(growth, fc.nat(8), fc.nat(8), (steps, from, count) => {
      const entries = grow([], steps, (term) => term);
      const log = logOf(entries);
      const start = Math.min(from, entries.length);
      const late = entries.slice(start, start + count);
      log.appendFromLeader(start, entries[start - 1]?.term ?? 0, late);
      return log.lastIndex() === entries.length && entries.every((entry) => log.term(entry.index) === entry.term);
    }),
  );
  t.pass('nothing is cut off (Raft §5.3, "if an existing entry conflicts")');
});
