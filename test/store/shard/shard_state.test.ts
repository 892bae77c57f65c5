import t from 'tap';
import { ShardHistory } from '../../../src/gen/skerry/v1/history.js';
import { plainStamp } from '../../../src/net/wire/entry_codec.js';
import type { RowChange } from '../../../store/shard/session_table.js';
import { headerRowId, historyRowId, ShardState } from '../../../store/shard/shard_state.js';
import { first, retry, took } from '../support/session_writes.js';

const ids = (changes: readonly RowChange[]): number[] => changes.map(([rowId]) => rowId).sort((a, b) => a - b);

/** A state with one write of a session, at a time in milliseconds. */
function written(sessionId: number, timeMs: number): ShardState {
  const state = new ShardState();
  state.clock.tick(plainStamp(timeMs));
  state.sessions.record(first(sessionId, 1), 10, took);
  return state;
}

t.test('only the rows that changed are written, and each only once', async (t) => {
  const state = written(7, 1_000);
  t.strictSame(ids(state.takeChanges()), [headerRowId, 7]);
  t.strictSame(state.takeChanges(), []);
  state.noteExpiry();
  t.strictSame(ids(state.takeChanges()), [headerRowId]);
  state.noteExpiry();
  state.setHistory(ShardHistory.fromPartial({ retainMs: 5 }));
  t.strictSame(ids(state.takeChanges()), [historyRowId]);
  state.setHistory(null);
  t.strictSame(state.takeChanges(), [[historyRowId, null]]);
  t.strictSame(new ShardState(state.rows()).takeChanges(), [], 'loading changes nothing');
});

t.test('the new shard of a split has its own copy of the clock and the sessions', async (t) => {
  const left = written(7, 1_000);
  left.noteExpiry();
  const { right } = left.split(1, Buffer.from('m'));
  left.clock.tick(plainStamp(2_000));
  left.sessions.record(first(7, 2), 11, took);
  t.strictSame([right.clock.timeMs, right.mayExpire], [1_000, true]);
  t.strictSame(
    [right.sessions.deduplicate(retry(7, 1)), right.sessions.deduplicate(retry(7, 2))],
    ['duplicate', 'apply'],
  );
});

t.test('a merge returns every row of the merged state, and deletes rows with unwritten changes', async (t) => {
  const [target, source] = [written(7, 1_000), written(8, 2_000)];
  target.sessions.expire(10);
  source.noteExpiry();
  const changes = new Map(target.merge(1, source, 2, 20, { key: Buffer.of(1), isSourceLeft: false }));
  t.equal(changes.get(7), null, 'the expired session');
  changes.delete(7);
  t.strictSame(changes, new Map(target.rows()));
  t.strictSame([target.clock.timeMs, target.mayExpire], [2_000, true]);
  t.equal(target.sessions.deduplicate(retry(8, 1)), 'duplicate');
  t.strictSame(target.takeChanges(), []);
});
