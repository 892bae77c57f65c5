import { must } from '../../../src/base/assert.js';
import { replicaOn } from '../../../src/model/shard_rules.js';
import { cacheOf } from '../../../src/storage/cached_engine.js';
import { replicaKey } from '../../../src/storage/keys.js';
import { decodeReplicaRecord } from '../../../store/shard/replica_records.js';
import { LivenessError, SafetyError } from '../verdict.js';
import {
  catchMoment,
  expectRecovery,
  findLeader,
  moveLeader,
  pauseBalancing,
  repeatUntilReached,
  type Stage,
  waitTimeoutMs,
} from './stage.js';

/** A power cut does not always tear an unsynced write. */
const powerCuts = 4;
/** The simulated disk tears a write only at a sector boundary, so this spans many sectors. */
const valueBytes = 12_000;
/** Long enough for a write to reach every replica before its sync completes. */
const syncMs = 40;
/** Slow, but below the age at which a disk counts as stalled. */
const slowSyncMs = 900;
/** The crashes must meet a leader that is ahead with different parts of its engine's writes lost. */
const aheadCrashes = 6;
const writesAhead = 5;
/** The first cold value makes a store read ahead for the following ones. */
const coldKeys = 5;

/** All stores lose power while they sync a large write. The write must survive its retries intact. */
export async function writesAreTorn(stage: Stage): Promise<void> {
  const { cluster, kv } = stage;
  const { clock, stores } = cluster;
  for (const machine of stores) machine.slowSyncMs = syncMs;
  let cuts = 0;
  const cutDuringWrite = async (): Promise<void> => {
    // A disk that is still busy with an earlier sync would not have begun the write.
    await clock.advance(10 * syncMs);
    const value = String(cuts++ % 10).repeat(valueBytes);
    const write = kv.set('large', value);
    await clock.advance(syncMs / 2);
    for (const machine of stores) machine.powerCut();
    for (const machine of stores) machine.boot();
    await clock.resolve(write);
    if ((await clock.resolve(kv.get('large'))).value !== value) throw new SafetyError('a torn write was lost');
  };
  while (cuts < powerCuts) await cutDuringWrite();
  await repeatUntilReached(stage, 'torn-write-truncated', cutDuringWrite);
}

/** Increments must wait for values that are not cached, on slow disks. Each must count once. */
export async function valuesAreCold({ cluster, kv }: Stage): Promise<void> {
  for (const machine of cluster.stores) machine.slowReadMs = syncMs;
  for (let at = 0; at < coldKeys; at++) {
    const key = `cold-${at}`;
    const counts = await cluster.clock.resolve(Promise.all([kv.increment(key), kv.increment(key)]));
    if (counts.sort().join() !== '1,2') throw new SafetyError(`two increments of ${key} returned ${counts.join()}`);
  }
}

/**
 * An administrator has a store destroy a replica that is still a member. The store is then
 * killed while it installs the snapshot for the replacement.
 */
export async function memberIsDestroyed({ cluster, kv, shard, leader }: Stage): Promise<void> {
  const { storeId, replicaId } = must(
    shard.replicas.find((one) => one.storeId !== leader.storeId),
    'a follower',
  );
  const { machine, store } = must(
    cluster.running().find((one) => one.machine.storeId === storeId),
    'its store',
  );
  const held = { shardId: shard.shardId, replicaId, keyspaceId: shard.keyspaceId, epoch: shard.epoch };
  must(cluster.placementLeader()?.leading, 'a placement leader').discardReplica(storeId, held);
  await catchMoment(cluster, () => store.replicas.held(shard.shardId)?.kind === 'tombstone', 'it is destroyed');
  await cluster.clock.resolve(kv.set('first', 1));
  const isInstalling = (): boolean => {
    const record = machine.engine.contents.get(replicaKey(shard.shardId));
    return record !== null && decodeReplicaRecord(record).stagedFile !== '';
  };
  await catchMoment(cluster, isInstalling, 'the destroyed replica is being replaced');
  machine.kill();
  machine.boot();
  await expectRecovery(cluster, () => cluster.convergenceProblem());
}

/** The leader's syncs take longer than a write may. Another store must take over. */
export async function leaderDiskStalls({ cluster, kv, shard, leader }: Stage): Promise<void> {
  leader.slowSyncMs = 2 * waitTimeoutMs;
  await cluster.clock.resolve(kv.set('first', 1));
  await expectRecovery(cluster, () =>
    (findLeader(cluster, shard.shardId) ?? leader) === leader ? `no store has taken over from ${leader.name}` : null,
  );
}

/**
 * A leader with a slow disk responds before its own sync, and crashes with its engine ahead of its log. It
 * must return with a usable replica, also if the power fails again directly after its restart (INV-28).
 */
export async function leaderRunsAhead(stage: Stage): Promise<void> {
  const { cluster, kv, shard, leader } = stage;
  const { clock } = cluster;
  await pauseBalancing(stage);
  let count = 0n;
  for (let crash = 0; crash < aheadCrashes; crash++) {
    await moveLeader(cluster, shard, leader);
    await clock.resolve(kv.set('first', crash));
    // The leader needs both followers, and one may not have reconnected since the previous crash.
    await expectRecovery(cluster, () => cluster.convergenceProblem());
    leader.slowSyncMs = slowSyncMs;
    const startMs = clock.nowMs;
    for (let write = 0; write < writesAhead; write++) {
      if ((await clock.resolve(kv.increment('count'))) !== ++count) throw new SafetyError('an increment was lost');
      // As a scan does, this moves the write from the cache to the engine.
      if (leader.store !== null) cacheOf(leader.store.replicas.engine).writeHeld();
      if ((await clock.resolve(kv.get('count'))).value !== count) throw new SafetyError('a read missed a write');
    }
    if (clock.nowMs - startMs >= slowSyncMs) throw new LivenessError('requests waited for the sync of their leader');
    leader.slowSyncMs = 0;
    if (crash % 2 === 1) {
      leader.kill();
      leader.boot();
      await catchMoment(cluster, () => leader.state === 'running', 'the leader restarts');
    }
    leader.powerCut();
    leader.boot();
    await clock.until(() => leader.state === 'running', 'the leader has power again');
    if (leader.store?.replicas.quarantinedCount !== 0) throw new SafetyError('a power cut made a replica unusable');
    await expectRecovery(cluster, () => cluster.convergenceProblem());
  }
}

/**
 * Only one follower has a fast disk, so it alone has synced a write when the other stores lose power. They
 * then form a majority without it, and must have the write if it was acknowledged (INV-28).
 */
export async function majorityRunsBehind(stage: Stage): Promise<void> {
  const { cluster, kv, shard, leader } = stage;
  const { clock } = cluster;
  await pauseBalancing(stage);
  const followers = cluster.stores.filter((one) => one !== leader && replicaOn(shard, one.storeId) !== undefined);
  const fast = must(followers[0], 'a follower');
  const slow = [leader, ...followers.slice(1)];
  for (let cut = 1; cut <= powerCuts; cut++) {
    await moveLeader(cluster, shard, leader);
    await clock.resolve(kv.set('first', 0));
    for (const machine of slow) machine.slowSyncMs = slowSyncMs;
    // The slow disks are busy with the first write, so the second has not even reached their files.
    const earlier = kv.set('earlier', cut);
    await clock.advance(syncMs);
    await clock.resolve(Promise.all([earlier, kv.set('first', cut)]));
    for (const machine of [fast, ...slow]) machine.powerCut();
    for (const machine of slow) machine.slowSyncMs = 0;
    for (const machine of slow) machine.boot();
    if ((await clock.resolve(kv.get('first'))).value !== cut) throw new SafetyError('an acknowledged write was lost');
    fast.boot();
    await expectRecovery(cluster, () => cluster.convergenceProblem());
  }
}
