import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { KeyspaceClient } from '../../../src/client/core/keyspace_client.js';
import { MachineCluster } from '../../../src/testing/machines/machine_cluster.js';
import { VirtualClock, VirtualRuntime } from '../../../src/testing/simulated/virtual_runtime.js';
import { assertMatch } from '../../support/assertions.js';

t.test('a client in the store process reads directly from the shards that the store leads', async (t) => {
  const clock = new VirtualClock();
  const cluster = new MachineCluster(clock, { stores: 1, placements: 1, clockDrift: 0, syncMs: 1 }, 1, {
    log: () => undefined,
    unexpected: (error) => t.fail(error),
  });
  for (const machine of [...cluster.placements, ...cluster.stores]) {
    machine.boot();
    await clock.resolve(machine.booted());
  }
  await cluster.createKeyspace('default', { replicas: 1, splitKeys: ['m'] });
  const runtime = new VirtualRuntime(clock, 2);
  const { store } = must(cluster.running()[0], 'the store runs');
  const client = await clock.resolve(
    KeyspaceClient.connect({
      placement: cluster.environment.placementAddresses,
      runtime,
      dial: cluster.net.rpc.dial('client', runtime),
      ownStore: store.kv,
    }),
  );
  t.teardown(() => {
    client.close();
    for (const machine of [...cluster.stores, ...cluster.placements]) machine.kill();
  });

  t.test('a written value is readable synchronously', async (t) => {
    await clock.resolve(client.set('a', 'none'));
    await clock.advance(1_000);
    const revision = await clock.resolve(client.set('a', 'first'));
    assertMatch(t, client.getEntryNow(Buffer.from('a')), { value: Buffer.from('first'), revision, expiresAtMs: 0 });
    t.equal(client.getEntryNow(Buffer.from('z')), undefined, 'it is not known whether there is one');
    t.equal(await clock.resolve(client.get('z')), null);
    await clock.resolve(client.delete('a'));
    t.equal(client.getEntryNow(Buffer.from('a')), null);
  });

  t.test('an expired value is not shown', async (t) => {
    await clock.resolve(client.set('short', 'life', { expireInMs: 50 }));
    assertMatch(t, client.getEntryNow(Buffer.from('short')), { value: Buffer.from('life') });
    await clock.advance(100);
    t.equal(client.getEntryNow(Buffer.from('short')), undefined, "the shard's clock has yet to move");
    t.equal(await clock.resolve(client.get('short')), null);
  });
});
