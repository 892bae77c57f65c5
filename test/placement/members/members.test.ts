import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { AdminService } from '../../../src/gen/skerry/v1/admin.js';
import { KeyspaceState, Partitioning } from '../../../src/gen/skerry/v1/meta.js';
import { PlacementService } from '../../../src/gen/skerry/v1/placement.js';
import { assertMatch } from '../../support/assertions.js';
import { ScriptedCluster, reasonOf, withoutBalance } from '../support/scripted_cluster.js';

const reconnects = { times: { storeDisconnectMs: 2_000, storeDownMs: 600_000 } };

t.test('three members agree on one cluster, and each of them serves requests', async (t) => {
  const cluster = await ScriptedCluster.start(3, {}, 3);
  const { group, clusterId } = cluster;
  const { leader } = group;
  await cluster.until('all know the cluster', () => {
    return group.machines.every((machine) => group.memberOf(machine).state.clusterId === clusterId);
  });
  const [one, two] = group.others;
  if (one === undefined || two === undefined) throw new Error('three members');
  for (const store of cluster.stores) store.connect(cluster.channel(one));
  await cluster.until('the sessions are sent to the leader', () => cluster.stores.every((s) => s.ended));
  const addresses = new Set(cluster.stores.map((s) => s.responses.at(-1)?.leaderAddress));
  t.strictSame([...addresses], [leader.name], 'by its address');
  for (const store of cluster.stores) store.connect(cluster.channel(leader));

  const request = { name: 'through-another', partitioning: Partitioning.HASH, shards: 8, wait: true };
  const created = await cluster.call(AdminService.createKeyspace, request, one);
  t.equal(created.error, undefined, 'a write through another member is passed on');
  t.equal(created.keyspace?.state, KeyspaceState.READY);
  const found = await cluster.call(PlacementService.getKeyspace, { name: request.name }, two);
  t.equal(found.keyspace?.name, request.name, 'a member that may lag catches up before it reports a miss');
  const { keyspaceId } = must(found.keyspace, 'the keyspace');
  for (const member of [one, two]) {
    await cluster.until('it knows every leader by its mirror', async () => {
      const { routes } = await cluster.call(PlacementService.listRoutes, { keyspaceId }, member);
      return routes.length === 8 && routes.every((r) => r.leaderStoreId !== 0);
    });
  }
  const status = await cluster.call(AdminService.getClusterStatus, {}, two);
  t.equal(status.leaderId, leader.memberId);
  t.strictSame(status.findings, []);
  const missing = await cluster.call(PlacementService.getKeyspace, { name: 'none' }, two);
  t.equal(reasonOf(missing.error), 'keyspaceNotFound');

  const asked = group.machines.map((m) => cluster.begin(PlacementService.getKeyspace, { name: 'default' }, m));
  const answers = await group.clock.resolve(Promise.all(asked));
  t.strictSame(new Set(answers.map((a) => a.error)), new Set([undefined]), 'the first request creates it');
  t.strictSame(
    new Set(answers.map((a) => a.keyspace?.keyspaceId)).size,
    1,
    'it is created once, whichever member gets the request',
  );
});

t.test('when the leader stops another takes over, and nothing is lost', async (t) => {
  const cluster = await ScriptedCluster.start(3, { ...withoutBalance, ...reconnects }, 3);
  const { group, world } = cluster;
  await cluster.createKeyspace('before');
  group.leader.powerCut();
  await group.untilLed();
  const found = await cluster.call(PlacementService.getKeyspace, { name: 'before' });
  t.equal(found.error, undefined);
  await cluster.until('the sessions with the old leader have ended', () => cluster.stores.every((s) => s.ended));
  for (const store of cluster.stores) store.connect(cluster.channel());
  t.equal((await cluster.createKeyspace('after')).keyspace?.state, KeyspaceState.READY);
  const { firstId } = await cluster.call(PlacementService.allocateIds, { count: 1 });
  const ids = [...world.shards.values()].flatMap((s) => s.shard.replicas.map((r) => r.replicaId));
  t.equal(new Set(ids).size, ids.length, 'no id was used twice');
  t.ok(firstId > Math.max(...ids));
});

t.test('a member that is down is a health issue until it is back', async (t) => {
  const cluster = await ScriptedCluster.start(1, {}, 3);
  const { group } = cluster;
  const disconnected = must(group.others[0], 'a follower');
  const problems = async (): Promise<readonly string[]> => {
    const { findings, cures } = await cluster.call(AdminService.getClusterStatus, {});
    return findings.map((finding, i) => `${finding}; ${cures[i] ?? ''}`);
  };
  await cluster.until('all is well', async () => (await problems()).length === 0);
  disconnected.powerCut();
  await cluster.until('it is missed', async () => (await problems()).length > 0);
  assertMatch(t, await problems(), [
    `placement member ${disconnected.memberId} at ${disconnected.name} does not respond: ` +
      'start it again, or check the network; skerry-placement --config placement.yaml',
  ]);
  disconnected.boot();
  await cluster.until('all is well again', async () => (await problems()).length === 0);
});

t.test('a member without a quorum fails writes within the deadline, and still serves lookups', async (t) => {
  const cluster = await ScriptedCluster.start(1, withoutBalance, 3);
  const { group } = cluster;
  await cluster.createKeyspace('alone', { replicaCount: 1 });
  const survivor = must(group.others[0], 'a follower');
  const lookUp = () => cluster.call(PlacementService.getKeyspace, { name: 'alone' }, survivor);
  await cluster.until('the survivor has it', async () => (await lookUp()).error === undefined);
  for (const machine of group.machines) if (machine !== survivor) machine.powerCut();
  const refused = await cluster.call(PlacementService.allocateIds, { count: 1 }, survivor);
  t.equal(reasonOf(refused.error), 'placementUnavailable');
  t.equal((await lookUp()).keyspace?.name, 'alone');
  const status = await cluster.call(AdminService.getClusterStatus, {}, survivor);
  t.equal(status.error, undefined, 'the status is available without a leader too');
  t.ok(
    status.findings.some((f) => f.includes('no placement leader')),
    status.findings.join('\n'),
  );
});

t.test('a member that was down catches up from the log', async () => {
  const cluster = await ScriptedCluster.start(0, {}, 3);
  const { group } = cluster;
  const disconnected = must(group.others[0], 'a follower');
  disconnected.powerCut();
  await cluster.addStore('x');
  disconnected.boot();
  await cluster.until('it runs again', () => disconnected.state === 'running');
  await cluster.until(
    'it knows the store',
    () => group.memberOf(disconnected).state.stores.atAddress('x:1') !== undefined,
  );
});
