import t from 'tap';
import { mergeSessions } from '../../../store/shard/session_merge.js';
import { SessionTable } from '../../../store/shard/session_table.js';
import { first, retry, took } from '../support/session_writes.js';

function merge(target: SessionTable, source: SessionTable): SessionTable {
  return mergeSessions(target, source, 20, { key: Buffer.of(1), isSourceLeft: false });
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

t.test('the watermarks that a split has copied do not apply to the keys of another shard', async (t) => {
  const left = mergeAt(5, withWatermark(10), withWatermark(60));
  const merged = mergeAt(3, left, withWatermark(20));
  t.strictSame(
    [verdictAt(merged, 2, 15), verdictAt(merged, 3, 15), verdictAt(merged, 6, 25)],
    ['apply', 'expired', 'apply'],
  );
});
