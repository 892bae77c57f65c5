import type { Shard } from '../../src/gen/skerry/v1/meta.js';
import { ReplicaRole } from '../../src/gen/skerry/v1/meta.js';
import { EntryType } from '../../src/raft/message.js';
import { epochIsNewer } from '../../placement/state/state_records.js';
import { getEpoch } from '../../store/shard/descriptor.js';
import type { SimCluster } from './cluster.js';
import type { StoreMachine } from '../../src/testing/machines/store_machine.js';

/** The bytes of unapplied entries to inspect. A log with more is assumed to contain a configuration change. */
const scanBytes = 1024 * 1024;

/**
 * Returns whether another disk can fail without any shard losing its majority. That requires that all earlier
 * failures are repaired and that every shard has all voters of its newest possible configuration.
 *
 * That configuration may not be in any running store's memory: a committed change is in the logs of a
 * majority of the previous voters, but the stores that applied it may be down. No disk may therefore fail
 * while a log contains an unapplied change, or while placement knows an epoch that no running store has.
 */
export function mayLoseOne(cluster: SimCluster): boolean {
  for (const { expectedFaults, store } of cluster.stores) {
    if (!expectedFaults.has('corruption')) continue;
    if (store === null || store.replicas.quarantinedCount > 0) return false;
    expectedFaults.delete('corruption');
  }
  const shards = newestDescriptors(cluster);
  const isNewer = (descriptor: Shard): boolean => {
    const known = shards.get(descriptor.shardId);
    return known === undefined || epochIsNewer(getEpoch(descriptor), getEpoch(known));
  };
  if (shards.size === 0 || cluster.shards().some(isNewer)) return false;
  if (cluster.stores.some(holdsUnappliedChange)) return false;
  return [...shards.values()].every((shard) => isWhole(cluster, shard));
}

/** Returns the descriptor with the newest epoch for each shard, across all running stores. */
function newestDescriptors(cluster: SimCluster): Map<number, Shard> {
  const newest = new Map<number, Shard>();
  for (const { store } of cluster.running()) {
    for (const { shard, shardId, phase } of store.replicas.machines()) {
      if (phase !== 'normal') continue;
      const known = newest.get(shardId);
      if (known === undefined || epochIsNewer(getEpoch(shard), getEpoch(known))) newest.set(shardId, shard);
    }
  }
  return newest;
}

function holdsUnappliedChange({ store, raftLog }: StoreMachine): boolean {
  if (store === null || raftLog === null) return false;
  for (const group of store.multi.groups()) {
    const log = raftLog.group(group.groupId);
    if (log === undefined) continue;
    const from = Math.max(group.status().applied + 1, log.firstIndex());
    const to = log.lastIndex() + 1;
    if (from >= to) continue;
    const entries = log.entries(from, to, scanBytes);
    if (typeof entries === 'string' || from + entries.length < to) return true;
    if (entries.some((entry) => entry.type !== EntryType.EntryNormal)) return true;
  }
  return false;
}

function isWhole(cluster: SimCluster, shard: Shard): boolean {
  if (shard.replicas.length < 3 || shard.replicas.some((r) => r.role !== ReplicaRole.VOTER)) return false;
  return shard.replicas.every(({ storeId, replicaId }) => {
    const machine = cluster.stores.find((m) => m.storeId === storeId);
    const running = machine?.store?.replicas.machine(shard.shardId);
    return running?.replicaId === replicaId && running.phase === 'normal';
  });
}
