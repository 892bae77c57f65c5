import t from 'tap';
import { sessionIdFor } from '../../../src/access/session_owner.js';
import { sessionKeyWatermarksMax } from '../../../store/limits.js';
import { SessionTable } from '../../../store/shard/session_table.js';
import { judge, rulesOf } from '../../store/support/old_rules.js';
import { first, retry, sessionsIn, took } from '../../store/support/session_writes.js';

/** Sessions of one user. */
const of = (id: number): number => sessionIdFor(id, 0);

function merge(target: SessionTable, source: SessionTable): SessionTable {
  return rulesOf(4).mergeSessions(target, source, 20, { key: Buffer.of(1), isSourceLeft: false });
}

t.test('before version 5, sequences below the higher low watermark of the two shards are expired', async (t) => {
  const source = new SessionTable();
  const target = new SessionTable();
  source.record(first(5, 40, 40), 10, took, rulesOf(4));
  target.record(first(5, 60, 60), 10, took, rulesOf(4));
  for (const merged of [merge(target, source), merge(source, target)]) {
    t.strictSame([judge(merged, retry(5, 50)), judge(merged, retry(5, 40))], ['expired', 'expired']);
    t.strictSame([judge(merged, retry(5, 60)), judge(merged, retry(5, 61))], ['duplicate', 'apply']);
  }
});

t.test('before version 5, a session that either shard may have evicted counts as evicted', async (t) => {
  const target = new SessionTable({ sessions: 1, sequences: 4 });
  target.record(first(of(7), 1, 1), 10, took, rulesOf(4));
  target.record(first(of(8), 1, 1), 11, took, rulesOf(4));
  const source = new SessionTable();
  source.record(first(of(7), 2, 2), 10, took, rulesOf(4));
  const merged = merge(target, source);
  t.equal(judge(merged, retry(of(7), 1)), 'expired');
  t.equal(sessionsIn(merged), 1, 'session 8 is not known to the source, but that one dropped nothing');
});

t.test('after a merge, a session that was evicted and recreated still rejects unrecorded retries', async (t) => {
  const target = new SessionTable({ sessions: 1, sequences: 4 });
  target.record(first(of(7), 1, 1), 10, took, rulesOf(4));
  target.record(first(of(8), 1, 1), 11, took, rulesOf(4));
  target.record(first(of(7), 2, 1), 12, took, rulesOf(4));
  const source = new SessionTable();
  source.record(first(of(7), 3, 1), 10, took, rulesOf(4));
  source.record(first(of(9), 1, 1), 11, took, rulesOf(4));
  const merged = merge(target, source);
  t.equal(judge(merged, retry(of(7), 1)), 'expired', 'it was applied before the target dropped the session');
  t.strictSame([judge(merged, retry(of(7), 2)), judge(merged, retry(of(7), 3))], ['duplicate', 'duplicate']);
  t.equal(judge(merged, retry(of(9), 2)), 'apply', 'the target never dropped so young a session');
});

/** Merges at a key of one byte. The source is on the right. */
function mergeAt(key: number, target: SessionTable, source: SessionTable): SessionTable {
  return rulesOf(5).mergeSessions(target, source, 20, { key: Buffer.of(key), isSourceLeft: false });
}

function withWatermark(watermark: number): SessionTable {
  const table = new SessionTable();
  table.record(first(5, watermark, watermark), 10, took, rulesOf(4));
  return table;
}

function verdictAt(table: SessionTable, key: number, sequence: number): string {
  const span = { startKey: Buffer.of(key), endKey: Buffer.of(key, 0) };
  return judge(table, retry(5, sequence), { encodedSpans: () => [span] });
}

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

t.test('a session that one shard may have evicted keeps what the other has recorded', async (t) => {
  const target = new SessionTable({ sessions: 1, sequences: 4 });
  target.record(first(of(7), 1, 1), 10, took, rulesOf(4));
  target.record(first(of(8), 1, 1), 11, took, rulesOf(4));
  const source = new SessionTable();
  source.record(first(of(7), 2, 1), 10, took, rulesOf(4));
  const merged = mergeAt(9, target, source);
  t.strictSame([judge(merged, retry(of(7), 1)), judge(merged, retry(of(7), 2))], ['expired', 'duplicate']);
});
