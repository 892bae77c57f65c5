import t from 'tap';
import { HeldReplica } from '../../../src/gen/skerry/v1/placement.js';
import { tombstoneRetentionMs } from '../../../store/limits.js';
import { StoreWorld } from '../support/store_world.js';

// Placement confirms the members of an unreported half unasked, so a confirmation can stay unused for long.
t.test('a confirmation does not outlive the tombstone of the same or a later replica', async (t) => {
  const world = await StoreWorld.start(1);
  const { tombstones } = world.store(1).store.replicas;
  const judge = (members: HeldReplica[], removed: HeldReplica[]): Promise<void> =>
    world.clock.resolve(tombstones.applyVerdicts({ members, removed }));
  const replica = (shardId: number, replicaId: number): HeldReplica => HeldReplica.create({ shardId, replicaId });
  tombstones.add(9, 100, 1);
  await world.clock.advance(tombstoneRetentionMs + 2_000);
  await judge([], [replica(9, 100)]);
  await judge([replica(1, 15), replica(2, 25), replica(3, 35)], []);
  await judge([], [replica(1, 14), replica(2, 25), replica(3, 36)]);
  t.strictSame(
    [1, 2, 3].map((shardId) => tombstones.admit(shardId, shardId * 10 + 5)),
    [true, false, false],
  );
  t.notOk(tombstones.admit(1, 15), 'it creates the replica once');
  await judge([replica(4, 45), replica(5, 55)], []);
  await world.clock.advance(tombstoneRetentionMs / 2);
  t.ok(tombstones.admit(4, 45), 'it waits for the replica');
  await world.clock.advance(tombstoneRetentionMs);
  t.notOk(tombstones.admit(5, 55), 'it expires if it stays unused');
  await world.close();
});
