import t from 'tap';
import { Consistency } from '../../../src/gen/skerry/v1/kv.js';
import { ReplicaRole } from '../../../src/gen/skerry/v1/meta.js';
import { OpKind } from '../../../src/net/wire/kv_codec.js';
import { assertMatch } from '../../support/assertions.js';
import { set } from '../support/machine_driver.js';
import { StoreWorld } from '../support/store_world.js';

/* These tests address one replica. test/client/core/bounded_staleness.test.ts has the rest. */

const bounded = { consistency: Consistency.FOLLOWER, maxStalenessMs: 1_000 };

t.test('a replica that has missed its removal stops serving at the bound', async (t) => {
  const world = await StoreWorld.withShard();
  await world.write(1, [set('a', 'old')]);
  t.strictSame(await world.get(3, 'a', bounded), { value: 'old' });
  world.placement.reachable = false;
  for (const other of [1, 2]) world.network.partition(3, other);
  await world.changeReplicas([{ role: ReplicaRole.UNSPECIFIED, replicaId: 13, storeId: 3 }]);
  await world.write(1, [set('a', 'new')]);
  t.strictSame(await world.get(3, 'a', bounded), { value: 'old' });
  await world.clock.advance(1_000);
  t.equal(world.store(1).store.replicas.machine(1)?.shard.replicas.length, 2);
  assertMatch(t, await world.get(3, 'a', bounded), { error: /^notLeader/ });
  world.network.healAll();
  assertMatch(t, await world.get(3, 'a', bounded), { error: /^(notLeader|shardNotFound)/ }, 'even in contact');
  await world.close();
});

t.test('a replica that is receiving its snapshot serves the value or nothing', async (t) => {
  const world = await StoreWorld.withShard(4);
  await world.write(1, [set('a', '1')]);
  await world.changeReplicas([{ role: ReplicaRole.LEARNER, replicaId: 14, storeId: 4 }]);
  const phases = new Set<string | undefined>();
  const reads = [];
  while (!phases.has('normal')) {
    phases.add(world.store(4).store.replicas.machine(1)?.phase);
    reads.push(world.submit(4, OpKind.get, Buffer.from('a'), bounded));
    await world.clock.advance(0.04);
  }
  t.ok(phases.has('installing'));
  const results = await world.clock.resolve(Promise.all(reads));
  t.strictSame(
    results.filter((result) => 'value' in result && result.value !== '1'),
    [],
  );
  t.strictSame(results.at(-1), { value: '1' });
  await world.close();
});

t.test('a staleness bound is rejected on a stale read, for which older stores would ignore it', async (t) => {
  const world = await StoreWorld.withShard();
  const result = await world.get(2, 'a', { ...bounded, consistency: Consistency.STALE });
  t.strictSame(result, { error: 'invalidArgument CONTRADICTORY' });
  await world.close();
});
