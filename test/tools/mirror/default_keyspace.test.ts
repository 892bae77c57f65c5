import t from 'tap';
import { VirtualClock } from '../../../src/testing/simulated/virtual_runtime.js';
import { runMirror } from '../../../src/tools/mirror/mirror.js';
import { forcePromotion } from '../../../src/tools/mirror/promote.js';
import { openStandby } from '../../../src/tools/mirror/standby.js';
import { MirrorSource } from '../../../src/tools/mirror/source.js';
import { assertMatch, assertRejects } from '../../support/assertions.js';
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

t.test('a mirror replaces a keyspace default that a client has created, unless it is in use', async (t) => {
  const clock = new VirtualClock();
  const [source, standby] = [await ModelSite.start(clock, 1), await ModelSite.start(clock, 2, 3)];
  t.teardown(() => [source, standby].forEach((site) => site.stop()));
  const { cluster } = standby;
  const { admin } = cluster;
  const options = { ...standby.options(source), cluster, name: 'default' };
  const run = async (): Promise<void> => {
    const early = await cluster.connect('default');
    const opened = await MirrorSource.open(options);
    t.teardown(() => [early, opened].forEach((one) => one.close()));
    const isKept = async (replicas = 1): Promise<boolean> => {
      const client = await openStandby(options, opened, replicas);
      client.close();
      return client.keyspaceId === early.keyspaceId;
    };
    await admin.setKeyspaceLimits('default', { requestsPerSecond: 1000 });
    t.ok(await isKept(), 'it has limits');
    await admin.setKeyspaceLimits('default', { requestsPerSecond: 0 });
    await admin.setKeyspacePolicy('default', { voters: 3, spread: { over: 'host' } });
    t.ok(await isKept(), 'it has a policy');
    await admin.setKeyspacePolicy('default', { voters: 3 });
    t.ok(await isKept(5), 'there are too few stores for the new one');
    const planKeyspace = admin.planKeyspace.bind(admin);
    admin.planKeyspace = async (...args) => early.set('late', 'write').then(() => planKeyspace(...args));
    t.ok(await isKept(), 'it got an entry at the last moment');
    admin.planKeyspace = planKeyspace;
    t.ok(await isKept(), 'it has an entry');
    await early.delete('late');
    t.notOk(await isKept());
    await assertRejects(t, admin.dropKeyspace('default', { keyspaceId: early.keyspaceId }), {
      code: 'KEYSPACE_NOT_FOUND',
    });
    const created = (await admin.listKeyspaces()).find(({ name }) => name === 'default');
    assertMatch(t, created, { replicaCount: 1, initialShards: 2 });
  };
  await clock.resolve(run());
});
