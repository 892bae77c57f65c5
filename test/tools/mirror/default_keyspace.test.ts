import t from 'tap';
import { VirtualClock } from '../../../src/testing/simulated/virtual_runtime.js';
import { runMirror } from '../../../src/tools/mirror/mirror.js';
import { forcePromotion } from '../../../src/tools/mirror/promote.js';
import { assertRejects } from '../../support/assertions.js';
import { ModelSite } from './support/model_sites.js';

t.test('a standby named default is created like any other, and only by a mirror', async (t) => {
  const clock = new VirtualClock();
  const [source, standby] = [await ModelSite.start(clock, 1), await ModelSite.start(clock, 2, 3)];
  t.teardown(() => [source, standby].forEach((site) => site.stop()));
  const { cluster } = standby;
  const options = { ...standby.options(source), cluster, name: 'default' };
  await assertRejects(t, clock.resolve(forcePromotion(options)), { code: 'KEYSPACE_NOT_FOUND' });
  const stopping = new AbortController();
  standby.runtime.after(5_000, () => stopping.abort());
  const findSourceClusterId = (): Promise<number> => Promise.resolve(source.cluster.admin.clusterId);
  await clock.resolve(runMirror({ ...options, replicas: 1, findSourceClusterId, signal: stopping.signal }));
  const replicas = (): number[] =>
    standby.machines
      .running()
      .flatMap(({ store }) =>
        [...store.replicas.machines()].flatMap(({ shard, state }) =>
          state.mirror === null ? [] : [shard.replicas.length],
        ),
      );
  t.strictSame(replicas(), [1, 1], "it has the source's two shards, with one replica each");
});
