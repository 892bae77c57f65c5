import { must } from '../../../src/base/assert.js';
import { replicaKey } from '../../../src/storage/keys.js';
import { decodeReplicaRecord } from '../../../store/shard/replica_records.js';
import { SafetyError } from '../verdict.js';
import { catchMoment, expectRecovery, findLeader, type Stage, waitTimeoutMs } from './stage.js';

/** A power cut does not always tear an unsynced write. */
const powerCuts = 4;
/** The simulated disk tears a write only at a sector boundary, so this spans many sectors. */
const valueBytes = 12_000;
/** Long enough for a write to reach every replica before its sync completes. */
const syncMs = 40;

/** All stores lose power while they sync a large write. The write must survive its retries intact. */
export async function writesAreTorn({ cluster, kv }: Stage): Promise<void> {
  const { clock, stores } = cluster;
  for (const machine of stores) machine.slowSyncMs = syncMs;
  for (let cut = 0; cut < powerCuts; cut++) {
    const value = String(cut).repeat(valueBytes);
    const write = kv.set('large', value);
    await clock.advance(syncMs / 2);
    for (const machine of stores) machine.powerCut();
    for (const machine of stores) machine.boot();
    await clock.resolve(write);
    if ((await clock.resolve(kv.get('large'))).value !== value) throw new SafetyError('a torn write was lost');
  }
}

/**
 * A store destroys a replica that is still a member, as an outdated configuration can make it do. It is then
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
  await cluster.clock.resolve(store.replicas.destroy(shard.shardId, replicaId));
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
