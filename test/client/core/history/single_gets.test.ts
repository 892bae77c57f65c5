import { setImmediate as nextTurn } from 'node:timers/promises';
import t from 'tap';
import { SnapshotGets } from '../../../../src/client/core/history/snapshot_gets.js';

t.test('a store that returns one row at a time gets concurrent requests', async (t) => {
  let [running, runningMax] = [0, 0];
  const gets = new SnapshotGets(async ([value = Buffer.alloc(0)]) => {
    runningMax = Math.max(runningMax, ++running);
    await nextTurn();
    running--;
    return [{ value, tag: 0, revision: 1, expiresAtMs: 0 }];
  });
  const limits = { time: { timeoutMs: 1_000, endMs: Infinity }, signal: undefined };
  const keys = Array.from({ length: 100 }, (_, at) => `key ${at}`);
  const rows = await Promise.all(keys.map((key) => gets.get(Buffer.from(key), 1, limits)));
  t.strictSame(
    rows.map((row) => String(row?.value)),
    keys,
  );
  t.equal(runningMax, 32);
});
