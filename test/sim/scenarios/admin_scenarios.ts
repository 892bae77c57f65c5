import { must } from '../../../src/base/assert.js';
import { Prng } from '../../../src/base/prng.js';
import { ReplicaRole } from '../../../src/gen/skerry/v1/meta.js';
import { SafetyError } from '../verdict.js';
import { expectRecovery, findFollowers, keyspace, orNull, type Stage } from './stage.js';

const rounds = 6;
const requestsPerRound = 4;
/** Longer than placement takes to notice a killed store, or to remove a replica. */
const settleMs = 4_000;

/** While one voter is down, an administrator removes another. Placement must refuse to take the quorum. */
export async function liveVoterIsRemoved(stage: Stage): Promise<void> {
  const { cluster, admin, kv, shard } = stage;
  const { clock } = cluster;
  const [down, live] = findFollowers(stage);
  down.kill();
  await clock.advance(settleMs);
  await clock.resolve(orNull(admin.removeReplica({ shardId: shard.shardId, storeId: live.storeId, wait: false })));
  await clock.advance(settleMs);
  if ((await clock.resolve(orNull(kv.set('first', 1)))) === null) {
    throw new SafetyError(`the removal of a live voter took the quorum of shard ${shard.shardId}`);
  }
  down.boot();
  await expectRecovery(cluster, () => cluster.convergenceProblem());
}

/**
 * Sends random admin requests, harmful ones too, while as many stores are down as the shard tolerates. No
 * request that placement accepts may take the shard's quorum.
 */
export async function randomAdminRequests({ cluster, admin, kv, shard, seed }: Stage): Promise<void> {
  const { clock, stores } = cluster;
  const { shardId } = shard;
  const prng = new Prng(seed);
  const pick = <T>(choices: readonly T[]): T => must(choices[prng.int(0, choices.length - 1)], 'a choice');
  const anyStore = (): number => pick(stores).storeId;
  const voters = (): number[] =>
    must(
      cluster.shards().find((one) => one.shardId === shardId),
      'the shard',
    )
      .replicas.filter(({ role }) => role === ReplicaRole.VOTER)
      .map(({ storeId }) => storeId);
  const wait = false;
  const requests: readonly (() => Promise<unknown>)[] = [
    () => admin.removeReplica({ shardId, storeId: pick(voters()), wait }),
    () => admin.removeReplica({ shardId, storeId: anyStore(), wait }),
    () => admin.addReplica({ shardId, storeId: anyStore(), learner: prng.chance(0.3), wait }),
    () => admin.promoteLearner({ shardId, storeId: anyStore(), wait }),
    () => admin.moveReplica({ shardId, fromStoreId: pick(voters()), toStoreId: anyStore(), wait }),
    () => admin.transferLeader({ shardId, storeId: anyStore(), wait }),
    () => admin.drainStore(anyStore()),
    () => admin.removeStore(pick(voters())),
  ];
  for (let round = 0; round < rounds; round++) {
    const victims = new Set(Array.from({ length: Math.floor((voters().length - 1) / 2) }, () => pick(voters())));
    const down = stores.filter(({ storeId }) => victims.has(storeId));
    for (const machine of down) machine.kill();
    await clock.advance(prng.int(100, 4_000));
    for (let sent = 0; sent < requestsPerRound; sent++) {
      await clock.resolve(orNull(pick(requests)()));
      await clock.advance(prng.int(0, 1_500));
    }
    if ((await clock.resolve(orNull(kv.set('round', round)))) === null) {
      throw new SafetyError(
        `admin requests took the quorum of shard ${shardId}, whose voters are on ${voters().join(', ')}`,
      );
    }
    for (const machine of down) machine.boot();
    for (const { storeId } of stores) await clock.resolve(orNull(admin.drainStore(storeId, { cancel: true })));
    await expectRecovery(
      cluster,
      () => (cluster.placementLeader()?.leading?.planner.table.onShard(shardId) ? 'an operator runs' : null),
      120_000,
    );
    // The next round needs a shard that tolerates a failure.
    for (const { storeId } of stores) {
      if (voters().length >= 3 || voters().includes(storeId)) continue;
      await clock.resolve(orNull(admin.promoteLearner({ shardId, storeId, wait: true })));
      await clock.resolve(orNull(admin.addReplica({ shardId, storeId, learner: false, wait: true })));
    }
    await clock.advance(3_000);
  }
  // The checks at the end of a run expect the replica count of each keyspace.
  await clock.resolve(admin.dropKeyspace(keyspace));
}
