import t from 'tap';
import { must } from '../../src/base/assert.js';
import { startWholeCluster } from './support/whole_cluster.js';

t.test('leaders are balanced only after the backlog of a failover has had time to drain', async (t) => {
  const keys = ['a', 'b', 'c', 'd', 'e', 'f'];
  const whole = await startWholeCluster(t, { stores: 3, placements: 1 }, { splitKeys: keys.slice(1) });
  const { clock } = whole;
  const client = await whole.connect();
  t.teardown(() => client.close());
  const read = () => clock.resolve(Promise.all(keys.map((key) => client.get(key))));
  for (let round = 0; round < 100; round++) {
    await read();
    await clock.advance(50);
  }
  const failed = whole.store(0);
  const countLeaders = () => failed.store?.multi.leaderCount ?? 0;
  t.equal(must(failed.store, 'a running store').multi.leaderCount, 2);
  failed.kill();
  await read();
  const servedMs = clock.nowMs;
  failed.boot();
  await clock.until(() => countLeaders() > 0, 'a leader on the restarted store');
  const pausedMs = clock.nowMs - servedMs;
  t.ok(pausedMs > 2_500 && pausedMs < 5_000, `the first leader returned after ${pausedMs} ms`);
});
