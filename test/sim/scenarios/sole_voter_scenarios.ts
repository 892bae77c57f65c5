import { must } from '../../../src/base/assert.js';
import { ReplicaRole } from '../../../src/gen/skerry/v1/meta.js';
import type { StoreMachine } from '../../../src/testing/machines/store_machine.js';
import { LivenessError } from '../verdict.js';
import { catchMoment, expectRecovery, findLeader, keyspace, orNull, pauseBalancing, type Stage } from './stage.js';

/** Longer than placement takes to send a promotion again, and shorter than the wait for a stalled store. */
const stallMs = 5_000;

/** A shard shrinks to one voter and grows again. One new store stalls, then the other fails, and it must serve. */
export async function soleVoterGrows(stage: Stage): Promise<void> {
  const { cluster, admin } = stage;
  const voter = await shrink(stage);
  await cluster.clock.resolve(admin.setKeyspacePolicy(keyspace, { voters: 3 }));
  await catchMoment(cluster, () => listStores(stage, voter, ReplicaRole.LEARNER).length > 0, 'the growth begins');
  const first = must(listStores(stage, voter, ReplicaRole.LEARNER)[0], 'a learner');
  const others = cluster.stores.filter((machine) => machine !== voter && machine !== first);
  for (const machine of others) machine.pause();
  await cluster.clock.advance(stallMs);
  first.kill();
  await expectWrite(stage, 'a growing shard depends on a new store');
  first.boot();
  for (const machine of others) machine.resume();
  await expectRecovery(cluster, () => cluster.convergenceProblem(), 120_000);
}

/** The target of a move stalls just after it has caught up. Placement still takes it for current. */
export async function soleVoterMoves(stage: Stage): Promise<void> {
  const { cluster, admin, shard } = stage;
  const { shardId } = shard;
  const voter = await shrink(stage);
  const target = must(
    cluster.stores.find((machine) => machine !== voter),
    'another store',
  );
  await cluster.clock.resolve(admin.moveReplica({ shardId, fromStoreId: voter.storeId, toStoreId: target.storeId }));
  const findStep = (): number => cluster.placementLeader()?.leading?.planner.table.onShard(shardId)?.currentStep ?? 0;
  await catchMoment(cluster, () => findStep() > 0, 'placement asks for the promotion');
  target.pause();
  await cluster.clock.advance(stallMs);
  await expectWrite(stage, 'a move has made the shard depend on a stalled store');
  target.resume();
  await expectRecovery(cluster, () => (findLeader(cluster, shardId) === target ? null : 'the replica has not moved'));
  await cluster.clock.resolve(admin.setKeyspacePolicy(keyspace, { voters: 3 }));
  await expectRecovery(cluster, () => cluster.convergenceProblem(), 120_000);
}

/** Returns the store of the only replica. */
async function shrink(stage: Stage): Promise<StoreMachine> {
  const { cluster, admin, shard } = stage;
  await pauseBalancing(stage);
  await cluster.clock.resolve(admin.setKeyspacePolicy(keyspace, { voters: 1 }));
  await expectRecovery(cluster, () => {
    const holders = cluster.running().filter(({ store }) => store.replicas.machine(shard.shardId) !== undefined);
    return holders.length === 1 ? null : 'the shard has more than one replica';
  });
  return must(findLeader(cluster, shard.shardId), 'the only voter');
}

function listStores({ cluster, shard }: Stage, holder: StoreMachine, role: ReplicaRole): StoreMachine[] {
  const replicas = holder.store?.replicas.machine(shard.shardId)?.shard.replicas ?? [];
  return cluster.stores.filter(({ storeId }) => replicas.some((one) => one.storeId === storeId && one.role === role));
}

async function expectWrite({ cluster, kv }: Stage, problem: string): Promise<void> {
  if ((await cluster.clock.resolve(orNull(kv.set('first', 1)))) === null) throw new LivenessError(problem);
}
