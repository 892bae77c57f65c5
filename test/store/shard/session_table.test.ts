import * as fc from 'fast-check';
import t from 'tap';
import { commandOpsMax } from '../../../src/base/limits.js';
import { SessionRecord } from '../../../src/gen/skerry/v1/kv.js';
import { encodeSessionRecord } from '../../../store/shard/replica_records.js';
import { sessionResultsMax } from '../../../store/limits.js';
import { SessionTable, type ShardStateRow } from '../../../store/shard/session_table.js';
import { ShardState } from '../../../store/shard/shard_state.js';
import { sessionIdFor } from '../../../src/access/session_owner.js';
import { first, retry, sessionsIn, took } from '../support/session_writes.js';

/** A session holds two windows of this many sequences. */
const small = { sessions: 3, sequences: 2 };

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

t.test('a write without a session always takes effect', async (t) => {
  const table = new SessionTable();
  table.record(first(0, 1), 10, took);
  t.equal(table.deduplicate(retry(0, 1)), 'apply');
  t.equal(sessionsIn(table), 0);
});

t.test('a recorded sequence is a duplicate, with or without the retry flag', async (t) => {
  const table = new SessionTable();
  table.record(first(7, 3, 1), 10, took);
  t.equal(table.deduplicate(retry(7, 3)), 'duplicate');
  t.equal(table.deduplicate(first(7, 3)), 'duplicate');
  t.equal(table.deduplicate(retry(7, 4)), 'apply');
  t.equal(table.deduplicate(retry(8, 3)), 'apply');
});

t.test('a sequence below the low watermark is expired, so a delayed attempt cannot undo later writes', async (t) => {
  const table = new SessionTable();
  table.record(first(7, 9, 5), 10, took);
  t.equal(table.deduplicate(retry(7, 4)), 'expired');
  t.equal(table.deduplicate(first(7, 4)), 'expired');
  t.equal(table.deduplicate(retry(7, 5)), 'apply');
});

t.test('a counter that is kept for retries does not keep its log entry in memory', async (t) => {
  const table = new SessionTable();
  const entry = Buffer.alloc(1024 * 1024);
  table.record(first(7, 1), 10, { revision: 1, findings: [{ found: false, counter: entry.subarray(0, 8) }] });
  const [kept] = table.toAppliedWrite(retry(7, 1)).findings;
  t.equal(kept?.counter.length, 8);
  t.not(kept?.counter.buffer, entry.buffer);
});

t.test('above the sequence limit, the low watermark rises past the lowest sequences', async (t) => {
  const table = new SessionTable(small);
  for (const sequence of [1, 2, 3, 4, 5, 6]) table.record(first(7, sequence), 10 + sequence, took);
  t.equal(table.deduplicate(retry(7, 2)), 'expired');
  t.equal(table.deduplicate(retry(7, 3)), 'duplicate');
  t.equal(table.deduplicate(retry(7, 6)), 'duplicate');
});

t.test('the largest possible sequence can be forgotten, and the row stays readable', (t) => {
  const rows = new Rows();
  const table = new SessionTable();
  const findings = Array.from({ length: commandOpsMax }, () => ({ found: true, counter: Buffer.alloc(8) }));
  const sequences = [Number.MAX_SAFE_INTEGER, ...Array.from({ length: 64 }, (_, at) => at + 1)];
  for (const [at, sequence] of sequences.entries()) {
    table.record(first(7, sequence), 10 + at, { revision: 1 + at, findings });
  }
  rows.write(table.takeChanges());
  t.equal(rows.rows.get(7)?.ackedBelow, Number.MAX_SAFE_INTEGER);
  t.end();
});

t.test('above the result limit, the low watermark rises past the oldest results', async (t) => {
  const table = new SessionTable();
  const findings = Array.from({ length: commandOpsMax }, () => ({ found: true, counter: Buffer.alloc(8) }));
  const count = sessionResultsMax / commandOpsMax + 2;
  for (let sequence = 1; sequence <= count; sequence++) table.record(first(7, sequence), 10, { revision: 1, findings });
  t.equal(table.deduplicate(retry(7, 2)), 'expired');
  t.equal(table.deduplicate(retry(7, 3)), 'duplicate');
  t.strictSame(table.toAppliedWrite(retry(7, 3)).findings, findings);
  t.strictSame(table.toAppliedWrite(retry(7, count)).findings, findings);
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
  // Use long scripts, so that a session can fill its window.
  { maxLength: 80, size: 'max' },
);

function applyStep(table: SessionTable, step: Step, index: number): string {
  const write = { ...step, ackedBelow: step.acked, partOf: [] };
  const verdict = table.deduplicate(write);
  if (verdict !== 'apply') return verdict;
  table.record(write, index, step.fails ? null : took);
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

t.test('a retry never takes effect twice, however sequences are forgotten', async () => {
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

t.test('the copy for a split keeps its verdicts and uses the log indexes of the new shard', async (t) => {
  const table = new SessionTable();
  table.record(first(9, 3, 2), 70_000, took);
  table.record(first(8, 1), 70_001, took);
  const copy = table.copyFor(5);
  t.equal(copy.deduplicate(retry(9, 3)), 'duplicate');
  copy.record(first(9, 4, 2), 6, took);
  t.equal(copy.deduplicate(retry(9, 4)), 'duplicate');
  t.strictSame(
    [...copy.rows()].map(([id, row]) => [id, row.lastIndex]),
    [
      [8, 5],
      [9, 6],
    ],
  );
});

t.test('a failed compare-and-swap is remembered until the client has its response', async (t) => {
  const table = new SessionTable();
  table.record(first(7, 4), 10, null);
  t.equal(table.deduplicate(first(7, 4)), 'refused');
  t.equal(table.deduplicate(retry(7, 4)), 'refused');
  const again = SessionTable.load(table.rows(), table.forgottenIds());
  t.equal(again.deduplicate(retry(7, 4)), 'refused', 'a restarted replica remembers it too');
  table.record(first(7, 6, 5), 11, took);
  t.equal(table.deduplicate(first(7, 4)), 'expired');
});
