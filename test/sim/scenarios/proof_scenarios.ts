import { must } from '../../../src/base/assert.js';
import type { AnyPeer } from '../../../src/consensus/host/replica/peer.js';
import type { Shard } from '../../../src/gen/skerry/v1/meta.js';
import { replicaOn } from '../../../src/model/shard_rules.js';
import { MsgType, newMessage } from '../../../src/raft/message.js';
import type { StoreMachine } from '../../../src/testing/machines/store_machine.js';
import { staleReplicaMs } from '../../../store/limits.js';
import { PlacementLoss } from '../placement_loss.js';
import { LivenessError, SafetyError } from '../verdict.js';
import { catchMoment, expectRecovery, findFollowers, moveLeader, orNull, pauseBalancing, type Stage } from './stage.js';

/** Long enough for a leaderless replica to ask placement, and for the engine to sync. */
const cleanupMs = 2 * staleReplicaMs;
const recoveryMs = 60_000;

interface InterruptedMove {
  readonly removed: StoreMachine;
  /** The follower that stays a member. */
  readonly kept: StoreMachine;
}

/** Cuts the power of all other stores when only the leader has applied the end of a move. It needs four stores. */
async function interruptMove(stage: Stage): Promise<InterruptedMove> {
  const { cluster, admin, shard, leader } = stage;
  const { shardId } = shard;
  await pauseBalancing(stage);
  await moveLeader(cluster, shard, leader);
  const [removed, kept] = findFollowers(stage);
  const { storeId: toStoreId } = must(
    cluster.stores.find(({ storeId }) => replicaOn(shard, storeId) === undefined),
    'a store without a replica',
  );
  await cluster.clock.resolve(admin.moveReplica({ shardId, fromStoreId: removed.storeId, toStoreId, wait: false }));
  await catchMoment(cluster, () => lacks(leader.store?.replicas.machine(shardId)?.shard, removed), 'the move ends');
  for (const machine of cluster.stores) if (machine !== leader) machine.powerCut();
  return { removed, kept };
}

function lacks(shard: Shard | undefined, { storeId }: StoreMachine): boolean {
  return shard !== undefined && replicaOn(shard, storeId) === undefined;
}

/** The removed replica has time to be cleaned up, and the shard must then serve without its former leader. */
async function expectService({ cluster, kv, leader }: Stage, removed: StoreMachine): Promise<void> {
  removed.boot();
  await cluster.clock.advance(cleanupMs);
  for (const machine of cluster.stores) if (machine !== leader) machine.boot();
  if ((await cluster.clock.resolve(orNull(kv.get('first')))) === null)
    throw new LivenessError('the shard does not serve with three of four stores');
  leader.boot();
  await expectRecovery(cluster, () => cluster.convergenceProblem(), recoveryMs);
}

/** Placement is rebuilt from the only store that knows of a removal, and its leader then changes. */
export async function rebuildDuringMove(stage: Stage): Promise<void> {
  const { cluster, leader, seed } = stage;
  const { removed } = await interruptMove(stage);
  const loss = new PlacementLoss(cluster, { placementLosses: 0, placementSeed: seed, steps: 0 });
  loss.lose({ acceptsGaps: true });
  await expectRecovery(cluster, () => loss.pending(), recoveryMs);
  await cluster.clock.advance(cleanupMs);
  leader.powerCut();
  for (const machine of cluster.placementMachines()) {
    machine.powerCut();
    machine.boot();
  }
  await expectService(stage, removed);
}

/** The only store that knows of a removal restarts, and is elected by a follower that syncs slowly. */
export async function restartDuringMove(stage: Stage): Promise<void> {
  const { cluster, leader, shard } = stage;
  const { removed, kept } = await interruptMove(stage);
  await cluster.clock.advance(cleanupMs);
  leader.kill();
  leader.boot();
  kept.boot();
  await cluster.clock.resolve(kept.booted());
  kept.slowSyncMs = 200;
  const findRecord = (): Shard | undefined => cluster.placementLeader()?.state.shards.get(shard.shardId);
  await catchMoment(cluster, () => lacks(findRecord(), removed), 'placement records the removal');
  for (const machine of [leader, kept]) machine.powerCut();
  kept.slowSyncMs = 0;
  await expectService(stage, removed);
}

/** A leader hears from another leader of its term, and its store restarts. */
export async function contradictedReplicaRestarts(stage: Stage): Promise<void> {
  const { cluster, admin, kv, shard, leader } = stage;
  const { clock, environment } = cluster;
  const { shardId } = shard;
  await pauseBalancing(stage);
  await moveLeader(cluster, shard, leader);
  const [{ storeId: otherStoreId }] = findFollowers(stage);
  const other = must(replicaOn(shard, otherStoreId), 'a follower');
  const peer = must(leader.store?.multi.group(shardId) as AnyPeer | undefined, 'the leader');
  // The forged message excuses one contradiction, and the quarantine.
  cluster.corruptedStoreIds.add(leader.storeId);
  const unexpected = environment.unexpected.bind(environment);
  environment.unexpected = (): void => void (environment.unexpected = unexpected);
  const append = newMessage(MsgType.MsgApp, other.replicaId, peer.replicaId);
  peer.deliver(otherStoreId, Object.assign(append, { term: peer.term() }));
  await clock.resolve(kv.set('first', 1));
  leader.powerCut();
  leader.boot();
  await clock.advance(cleanupMs);
  const { findings } = await clock.resolve(admin.clusterStatus());
  if (!findings.some((finding) => finding.includes('contradicting history')))
    throw new SafetyError('a restart has ended the quarantine of a contradicted replica');
  const request = { shardId, storeId: leader.storeId, wait: true };
  await clock.resolve(admin.removeReplica(request));
  await clock.resolve(admin.addReplica({ ...request, learner: false }));
  await expectRecovery(cluster, () => cluster.convergenceProblem(), recoveryMs);
}
