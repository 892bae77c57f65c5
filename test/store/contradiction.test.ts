import t, { type Test } from 'tap';
import { placementGroupId } from '../../placement/group/placement_member.js';
import { ShardLayout } from '../../placement/planning/shard_layout.js';
import { must } from '../../src/base/assert.js';
import type { AnyPeer } from '../../src/consensus/host/replica/peer.js';
import { EntryType, type Message, MsgType, newMessage } from '../../src/raft/message.js';
import { MergingInto } from '../../src/gen/skerry/v1/meta.js';
import type { StoreMachine } from '../../src/testing/machines/store_machine.js';
import { startWholeCluster } from '../placement/support/whole_cluster.js';
import { assertMatch } from '../support/assertions.js';

/* A forked replica is simulated by the messages that it would send. */

async function start(t: Test, stores = 3) {
  const whole = await startWholeCluster(t, { stores, placements: 1 });
  const { clock, cluster } = whole;
  const client = await whole.connect();
  await clock.resolve(client.set('a', '1'));
  await clock.advance(2_000);
  const found: string[] = [];
  // The simulator fails on whatever arrives here, so these tests also show that it notices a contradiction.
  cluster.environment.unexpected = ({ message }) => void found.push(message);
  const machines = cluster.stores.flatMap(({ store }) => [...must(store, 'a store').replicas.machines()]);
  const { shardId } = must(
    machines.find(({ shard }) => shard.startKey.length === 0),
    'the first shard',
  );
  const peerOn = ({ store }: StoreMachine): AnyPeer | undefined => store?.multi.group(shardId) as AnyPeer | undefined;
  const withRole = (isLeader: boolean): StoreMachine =>
    must(
      cluster.stores.find((machine) => peerOn(machine)?.isLeader() === isLeader),
      'a replica with that role',
    );
  const send = (from: StoreMachine, to: StoreMachine, type: MsgType, fields: Partial<Message>): void => {
    const [sender, receiver] = [must(peerOn(from), 'the sender'), must(peerOn(to), 'the receiver')];
    const message = Object.assign(
      newMessage(type, sender.replicaId, receiver.replicaId),
      { term: receiver.term() },
      fields,
    );
    receiver.deliver(from.storeId, message);
  };
  const restart = async (machine: StoreMachine): Promise<void> => {
    machine.powerCut();
    machine.boot();
    await clock.advance(10_000);
  };
  const findings = async (): Promise<string> =>
    (await whole.admin((admin) => admin.clusterStatus())).findings.join('\n');
  const [leader, follower] = [withRole(true), withRole(false)];
  return { ...whole, client, found, shardId, peerOn, leader, follower, send, restart, findings };
}

t.test('a replica whose committed entry the leader lacks is kept until an administrator removes it', async (t) => {
  const { clock, admin, client, found, shardId, peerOn, leader, follower, send, restart, findings } = await start(t);
  const { replicaId, appliedIndex: index, appliedTerm: term } = must(peerOn(follower), 'a follower');
  const entries = [{ index, term: term + 1, type: EntryType.EntryNormal, data: Buffer.alloc(0) }];
  send(leader, follower, MsgType.MsgApp, { term: term + 1, index: index - 1, logTerm: term, entries });
  assertMatch(t, found, [/conflicts with the committed log/]);
  t.equal(follower.store?.multi.groupCount, 1, 'its other shard keeps running');
  await clock.resolve(Promise.all([client.set('a', '2'), client.set('z', '2')]));
  await clock.advance(10_000);
  await restart(follower);
  const kept = [...must(follower.store, 'the store').replicas.quarantined()];
  assertMatch(
    t,
    kept.map((one) => [one.replicaId, one.applied.index]),
    [[replicaId, index]],
  );
  t.match(await findings(), new RegExp(`store ${follower.storeId} has 1 replica with a contradicting history`));
  t.notMatch(await findings(), /lost data/);

  await admin((client) => client.removeReplica({ shardId, storeId: follower.storeId, wait: true }));
  await admin((client) => client.addReplica({ shardId, storeId: follower.storeId, learner: false, wait: true }));
  await clock.advance(5_000);
  t.ok(must(peerOn(follower), 'a new replica').replicaId > replicaId);
  t.notOk(follower.store?.replicas.quarantines.get(replicaId));
  t.equal(await findings(), '');
  t.equal(found.length, 1, 'no process has exited');
});

t.test('a contradicted replica is kept if placement replaces it without knowing of that', async (t) => {
  const { clock, cluster, admin, shardId, peerOn, leader, follower, send, restart, findings } = await start(t, 4);
  await admin((client) => client.setSettings({ 'pause.balancing': true }));
  const spare = must(
    cluster.stores.find((machine) => peerOn(machine) === undefined),
    'a store without the shard',
  );
  const { replicaId, appliedIndex: index, appliedTerm: term } = must(peerOn(follower), 'a follower');
  const entries = [{ index, term: term + 1, type: EntryType.EntryNormal, data: Buffer.alloc(0) }];
  const { storeId } = follower;
  await admin((client) => client.moveReplica({ shardId, fromStoreId: storeId, toStoreId: spare.storeId, wait: false }));
  send(leader, follower, MsgType.MsgApp, { term: term + 1, index: index - 1, logTerm: term, entries });
  await clock.advance(10_000);
  await restart(follower);
  const listKept = () => [...must(follower.store, 'the store').replicas.quarantined()].map((one) => one.replicaId);
  t.equal(spare.store?.replicas.machine(shardId)?.findHost(replicaId), 0, 'it is no member');
  t.strictSame(listKept(), [replicaId]);
  t.match(await findings(), /1 replica with a contradicting history/);
  const { planner, view } = must(cluster.placementLeader()?.leading, 'the placement leader');
  const layout = new ShardLayout(planner.context(), view.state.shards.find(shardId));
  t.equal(
    layout.findTarget({ role: 'voter', from: spare.storeId, purpose: 'repair' }),
    null,
    'repairs avoid its store',
  );

  await admin((client) => client.removeReplica({ shardId, storeId, wait: true }));
  t.strictSame(listKept(), []);
  t.notMatch(await findings(), /contradicting/);
});

t.test('a leader that a follower or another leader contradicts stops until an administrator ends that', async (t) => {
  const { clock, cluster, client, found, peerOn, send, restart, findings } = await start(t);
  for (const type of [MsgType.MsgAppResp, MsgType.MsgApp]) {
    await clock.resolve(client.set('a', 'before'));
    const leader = must(
      cluster.stores.find((machine) => peerOn(machine)?.isLeader()),
      'a leader',
    );
    const other = must(
      cluster.stores.find((machine) => machine !== leader),
      'a follower',
    );
    const { replicaId, core } = must(peerOn(leader), 'its peer');
    send(other, leader, type, { index: core.lastIndex + 100 });
    await clock.resolve(Promise.all([client.set('a', 'after'), client.set('z', 'after')]));
    await clock.advance(5_000);
    await restart(leader);
    t.equal(peerOn(leader), undefined);
    t.match(await findings(), /1 replica with a contradicting history/);
    leader.endQuarantine = [must(leader.store?.replicas.quarantines.get(replicaId), 'a quarantine').quarantineId];
    await restart(leader);
    t.equal(peerOn(leader)?.replicaId, replicaId);
  }
  assertMatch(t, found, [/has an entry that its leader lacks/, /both lead term/]);
});

t.test('a corrupt replica stays quarantined, and a setting that ended an earlier quarantine is inert', async (t) => {
  const { cluster, clock, shardId, peerOn, follower, restart } = await start(t);
  // Placement would replace the replica.
  for (const member of cluster.placements) member.pause();
  const { replicaId } = must(peerOn(follower), 'a follower');
  for (let round = 0; round < 2; round++) {
    must(follower.store, 'the store').replicas.reportCorruption(shardId, replicaId);
    await clock.advance(100);
    await restart(follower);
    t.equal(peerOn(follower), undefined);
    const { kind, quarantineId } = must(follower.store?.replicas.quarantines.get(replicaId), 'a quarantine');
    t.equal(kind, 'corrupt');
    follower.endQuarantine = [quarantineId];
    await restart(follower);
    t.equal(peerOn(follower)?.replicaId, replicaId);
  }
});

t.test('a target never absorbs a source that has passed the index of the merge without preparing it', async (t) => {
  const { leader, shardId } = await start(t);
  const { replicas } = must(leader.store, 'the store');
  const { shard, applied } = must(replicas.machine(shardId), 'the source');
  t.equal(replicas.merges.readiness(shard, MergingInto.create(applied)), 'never');
});

t.test('a placement member that is contradicted exits with the remedy', async (t) => {
  const { clock, cluster } = await startWholeCluster(t, { stores: 3, placements: 3 });
  const found: string[] = [];
  cluster.environment.unexpected = ({ message }) => void found.push(message);
  const groups: unknown[] = cluster.placements.map(({ member }) => member?.multi.group(placementGroupId));
  const peers = groups as AnyPeer[];
  const leader = must(
    peers.find((peer) => peer.isLeader()),
    'the leader',
  );
  const { replicaId } = must(
    peers.find((peer) => peer !== leader),
    'a follower',
  );
  leader.deliver(
    replicaId,
    Object.assign(newMessage(MsgType.MsgApp, replicaId, leader.replicaId), { term: leader.term() }),
  );
  await clock.until(() => found.length > 0, 'the member exits');
  assertMatch(t, found, [/both lead term.*skerry placement member remove/]);
});
