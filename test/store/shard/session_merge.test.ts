import t from 'tap';
import { sessionIdFor } from '../../../src/access/session_owner.js';
import { sessionKeyWatermarksMax } from '../../../store/limits.js';
import { mergeSessions } from '../../../store/shard/session_merge.js';
import { SessionTable } from '../../../store/shard/session_table.js';
import { first, retry, sessionsIn, took } from '../support/session_writes.js';

/** Sessions of one user. */
const of = (id: number): number => sessionIdFor(id, 0);

function merge(target: SessionTable, source: SessionTable): SessionTable {
  return mergeSessions(target, source, 20);
}

t.test('each part of a write that a split separated is applied once, even after a merge', async (t) => {
  for (const tookEffect of [false, true]) {
    const parent = new SessionTable();
    parent.record(first(5, tookEffect ? 2 : 1), 10, took);
    const child = parent.copyFor(5);
    const [left, right] = [retry(5, 3, [2]), retry(5, 4, [2])];
    t.equal(parent.deduplicate(left), tookEffect ? 'duplicate' : 'apply');
    if (!tookEffect) parent.record(left, 12, took);
    for (const table of [child, merge(parent, child), merge(child, parent), merge(parent, child).copyFor(5)]) {
      t.equal(table.deduplicate(right), tookEffect ? 'duplicate' : 'apply');
      if (tookEffect) continue;
      table.record(right, 21, took);
      t.equal(table.deduplicate(right), 'duplicate');
      t.equal(table.deduplicate(retry(5, 2)), 'refused', 'the original write is now rejected');
      t.equal(table.deduplicate(retry(5, 6, [2, 4])), 'duplicate', 'a part of the part');
    }
  }
});

t.test('before version 5, sequences below the higher low watermark of the two shards are expired', async (t) => {
  const source = new SessionTable();
  const target = new SessionTable();
  source.record(first(5, 40, 40), 10, took);
  target.record(first(5, 60, 60), 10, took);
  for (const merged of [merge(target, source), merge(source, target)]) {
    t.strictSame([merged.deduplicate(retry(5, 50)), merged.deduplicate(retry(5, 40))], ['expired', 'expired']);
    t.strictSame([merged.deduplicate(retry(5, 60)), merged.deduplicate(retry(5, 61))], ['duplicate', 'apply']);
  }
});

t.test('before version 5, a session that either shard may have evicted counts as evicted', async (t) => {
  const target = new SessionTable({ sessions: 1, sequences: 4 });
  target.record(first(of(7), 1, 1), 10, took);
  target.record(first(of(8), 1, 1), 11, took);
  const source = new SessionTable();
  source.record(first(of(7), 2, 2), 10, took);
  const merged = merge(target, source);
  t.equal(merged.deduplicate(retry(of(7), 1)), 'expired');
  t.equal(sessionsIn(merged), 1, 'session 8 is not known to the source, but that one dropped nothing');
});

t.test('after a merge, a session that was evicted and recreated still rejects unrecorded retries', async (t) => {
  const target = new SessionTable({ sessions: 1, sequences: 4 });
  target.record(first(of(7), 1, 1), 10, took);
  target.record(first(of(8), 1, 1), 11, took);
  target.record(first(of(7), 2, 1), 12, took);
  const source = new SessionTable();
  source.record(first(of(7), 3, 1), 10, took);
  source.record(first(of(9), 1, 1), 11, took);
  const merged = merge(target, source);
  t.equal(merged.deduplicate(retry(of(7), 1)), 'expired', 'it was applied before the target dropped the session');
  t.strictSame([merged.deduplicate(retry(of(7), 2)), merged.deduplicate(retry(of(7), 3))], ['duplicate', 'duplicate']);
  t.equal(merged.deduplicate(retry(of(9), 2)), 'apply', 'the target never dropped so young a session');
});

t.test('the results of a write are kept once, whichever shards had them', async (t) => {
  const findings = [{ found: true, counter: Buffer.alloc(8) }];
  const parent = new SessionTable();
  parent.record(first(5, 1), 10, { ...took, findings });
  const reportsOf = (table: SessionTable): number => new Map(table.rows()).get(5)?.reports.length ?? 0;
  t.equal(reportsOf(parent), 1);
  t.equal(reportsOf(merge(parent, parent.copyFor(5))), 1, 'both, from before a split');
  t.equal(reportsOf(merge(new SessionTable(), parent)), 1, 'the source alone');
});

/** Merges at a key of one byte. The source is on the right. */
function mergeAt(key: number, target: SessionTable, source: SessionTable): SessionTable {
  return mergeSessions(target, source, 20, { key: Buffer.of(key), isSourceLeft: false });
}

function withWatermark(watermark: number): SessionTable {
  const table = new SessionTable();
  table.record(first(5, watermark, watermark), 10, took);
  return table;
}

function verdictAt(table: SessionTable, key: number, sequence: number): string {
  const span = { startKey: Buffer.of(key), endKey: Buffer.of(key, 0) };
  return table.deduplicate(retry(5, sequence), { encodedSpans: () => [span] });
}

t.test('a retry to a shard that never saw its session is applied after a merge', async (t) => {
  const merged = mergeAt(9, withWatermark(60), new SessionTable());
  t.strictSame([verdictAt(merged, 8, 50), verdictAt(merged, 9, 50)], ['expired', 'apply']);
});

t.test('the watermarks of several merges are kept up to a limit, and then the highest applies', async (t) => {
  let merged = withWatermark(10);
  for (let key = 1; key < sessionKeyWatermarksMax; key++) merged = mergeAt(key, merged, withWatermark(10 + 10 * key));
  t.strictSame(
    [verdictAt(merged, 0, 15), verdictAt(merged, 1, 15), verdictAt(merged, 1, 25)],
    ['apply', 'expired', 'apply'],
  );
  t.equal(verdictAt(merge(merged, new SessionTable()), 1, 25), 'expired', 'a leader that is still at version 4');
  merged = mergeAt(sessionKeyWatermarksMax, merged, withWatermark(1_000));
  t.strictSame([verdictAt(merged, 0, 999), verdictAt(merged, 0, 1_000)], ['expired', 'duplicate']);
});

t.test('the watermarks that a split has copied do not apply to the keys of another shard', async (t) => {
  const left = mergeAt(5, withWatermark(10), withWatermark(60));
  const merged = mergeAt(3, left, withWatermark(20));
  t.strictSame(
    [verdictAt(merged, 2, 15), verdictAt(merged, 3, 15), verdictAt(merged, 6, 25)],
    ['apply', 'expired', 'apply'],
  );
});

t.test('a session that one shard may have evicted keeps what the other has recorded', async (t) => {
  const target = new SessionTable({ sessions: 1, sequences: 4 });
  target.record(first(of(7), 1, 1), 10, took);
  target.record(first(of(8), 1, 1), 11, took);
  const source = new SessionTable();
  source.record(first(of(7), 2, 1), 10, took);
  const merged = mergeAt(9, target, source);
  t.strictSame([merged.deduplicate(retry(of(7), 1)), merged.deduplicate(retry(of(7), 2))], ['expired', 'duplicate']);
});
