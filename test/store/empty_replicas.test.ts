import t from 'tap';
import { must } from '../../src/base/assert.js';
import { MsgType, newMessage } from '../../src/raft/message.js';
import type { AnyPeer } from '../../src/consensus/host/replica/peer.js';
import { staleReplicaMs } from '../../store/limits.js';
import { StoreWorld } from './support/store_world.js';

const [shardId, replicaId] = [7, 71];
const { MsgVote, MsgPreVote, MsgHeartbeat } = MsgType;

const cases = [
  { name: 'has granted only a pre-vote', received: [MsgPreVote], returns: true },
  { name: 'has only followed a leader', received: [MsgHeartbeat], returns: true },
  { name: 'has voted', received: [MsgVote], returns: false },
  { name: 'has voted in an earlier term', received: [MsgVote, MsgHeartbeat], returns: false },
  { name: 'has voted before a restart', received: [MsgVote, MsgHeartbeat], restarts: true, returns: false },
];

for (const { name, received, restarts = false, returns } of cases) {
  t.test(`an empty replica that ${name} ${returns ? 'returns' : 'stays destroyed'} after a verdict`, async (t) => {
    const world = await StoreWorld.start(2);
    const replicas = () => world.store(1).store.replicas;
    const contact = async (): Promise<void> => {
      replicas().arrivals.unknownGroup(2, shardId, newMessage(MsgPreVote, 72, replicaId));
      await world.clock.advance(2_000);
    };
    const judge = async (): Promise<void> => {
      const removed = [{ shardId, replicaId, keyspaceId: 0, epoch: undefined }];
      world.placement.command(1, { $case: 'replicaVerdicts', value: { members: [], removed } });
      await world.clock.advance(100);
    };
    const restart = async (): Promise<void> => {
      await world.crashStore(1);
      await world.startStore(1);
    };
    await contact();
    const peer = must(replicas().group(shardId), 'a peer') as unknown as AnyPeer;
    for (const [at, type] of received.entries()) {
      peer.deliver(2, Object.assign(newMessage(type, 72, replicaId), { term: 6 + at }));
      await world.clock.advance(100);
    }
    await judge();
    t.ok(replicas().machine(shardId), 'a replica that may have promised a lease is kept');
    if (restarts) await restart();
    await world.clock.advance(2 * staleReplicaMs);
    await judge();
    t.equal(replicas().machine(shardId), undefined);
    await restart();
    await contact();
    t.equal(replicas().machine(shardId) !== undefined, returns);
    await world.close();
  });
}

t.test('a record that may be older than an empty replica does not destroy it', async (t) => {
  for (const { received, restarts = false } of [...cases, { received: [MsgHeartbeat], restarts: true }]) {
    const world = await StoreWorld.start(2);
    const replicas = () => world.store(1).store.replicas;
    world.placement.truth.set(shardId, world.shard(shardId, [2]));
    replicas().arrivals.unknownGroup(2, shardId, newMessage(MsgPreVote, 72, replicaId));
    await world.clock.advance(2_000);
    const peer = must(replicas().group(shardId), 'a peer') as unknown as AnyPeer;
    for (const [at, type] of received.entries()) {
      peer.deliver(2, Object.assign(newMessage(type, 72, replicaId), { term: 6 + at }));
      await world.clock.advance(100);
    }
    if (restarts) {
      await world.crashStore(1);
      await world.startStore(1);
    }
    await world.clock.advance(3 * staleReplicaMs);
    t.equal(replicas().machine(shardId)?.phase, 'uninitialized', JSON.stringify({ received, restarts }));
    await world.close();
  }
});
