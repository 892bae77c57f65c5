import { toConfState, getEpoch } from '../../../store/shard/descriptor.js';
import { appendTo } from '../../base/maps.js';
import type { Shard } from '../../gen/skerry/v1/meta.js';
import { type CommitPoint, findCommitPoint } from './commit_point.js';
import type { StoppedReplica, StoppedStore } from './stopped_store.js';

/** A replica that has applied as much of its log as possible. */
export interface ReplayedReplica extends StoppedReplica {
  /** Why it may lack acknowledged writes, or null if it has them all. */
  readonly lag: string | null;
  /** True for the rows that a replica has left behind (stopped_remnants.ts). */
  readonly isRemnant?: true;
}

/** Orders the replicas of a shard by what they have applied, the most advanced first. */
function byProgress({ machine: a }: StoppedReplica, { machine: b }: StoppedReplica): number {
  const [first, second] = [getEpoch(a.shard), getEpoch(b.shard)];
  const byEpoch = second.version - first.version || second.confVer - first.confVer;
  return byEpoch || b.applied.term - a.applied.term || b.applied.index - a.applied.index;
}

/**
 * Applies the committed entries of every replica. This takes several rounds, because splits create replicas,
 * merges wait for their sources, and membership changes alter which entries count as committed.
 */
export async function replayShards(
  stores: readonly StoppedStore[],
  unwritable: ReadonlySet<StoppedStore>,
): Promise<ReplayedReplica[]> {
  for (;;) {
    const points = findCommitPoints(stores.flatMap((store) => store.replicas()));
    const advanced = await Promise.all(
      stores
        .filter((store) => !unwritable.has(store))
        .map(async (store) => {
          let hasAdvanced = false;
          for (const [replica, point] of points) {
            if (replica.store === store && (await store.replay(replica, point.indexIn(replica.log))))
              hasAdvanced = true;
          }
          return hasAdvanced;
        }),
    );
    if (advanced.includes(true)) continue;
    const lags = new Map([...points].map(([replica, point]) => [replica.machine, describeLag(replica, point)]));
    return [...points.keys()].map((replica) => {
      const { machine, store } = replica;
      const into = machine.shard.merge?.into;
      if (into === undefined) return { ...replica, lag: lags.get(machine) ?? null };
      // Once a merge is committed, the writes to the source's keys are in the log of its target.
      const target = store.host.machine(into.shardId);
      const isTargetCurrent = target !== undefined && lags.get(target) === null;
      const merged = isTargetCurrent ? null : `it may have been merged into shard ${into.shardId}`;
      return { ...replica, lag: lags.get(machine) ?? merged };
    });
  }
}

function findCommitPoints(replicas: readonly StoppedReplica[]): Map<StoppedReplica, CommitPoint> {
  const shards = new Map<number, StoppedReplica[]>();
  for (const replica of replicas) {
    const { shardId } = replica.machine;
    shards.set(shardId, [...(shards.get(shardId) ?? []), replica]);
  }
  const byStore = new Map<number, StoppedReplica[]>();
  for (const replica of replicas) appendTo(byStore, replica.store.source.id, replica);
  const points = new Map<StoppedReplica, CommitPoint>();
  for (const group of shards.values()) {
    const latest = group.reduce((a, b) => (byProgress(a, b) <= 0 ? a : b));
    const logs = new Map(group.map(({ machine, log }) => [machine.replicaId, log]));
    const { shard } = latest.machine;
    const neverRan = (replicaId: number): boolean =>
      missedSplit(byStore.get(latest.machine.findHost(replicaId)) ?? [], shard);
    const point = findCommitPoint(logs, toConfState(shard), neverRan);
    for (const replica of group) points.set(replica, point);
  }
  return points;
}

/**
 * Whether the store with these replicas stopped before the split that created a shard. It then still has
 * an older shard with all its keys, and no entry left to apply to it. Such a store has acknowledged nothing.
 */
function missedSplit(replicas: readonly StoppedReplica[], shard: Shard): boolean {
  return replicas.some(({ machine, log, corruption }) => {
    const older = machine.shard;
    return (
      older.keyspaceId === shard.keyspaceId &&
      getEpoch(older).version < getEpoch(shard).version &&
      hasAllKeys(older, shard) &&
      corruption === null &&
      log.isIntact &&
      machine.applied.index >= log.last.index
    );
  });
}

function hasAllKeys(outer: Shard, inner: Shard): boolean {
  const endsWithin =
    outer.endKey.length === 0 || (inner.endKey.length > 0 && Buffer.compare(inner.endKey, outer.endKey) <= 0);
  return Buffer.compare(outer.startKey, inner.startKey) <= 0 && endsWithin;
}

function describeLag({ machine, blocker }: StoppedReplica, point: CommitPoint): string | null {
  const { index } = machine.applied;
  if (index < point.index) {
    const lag = `it has applied the log up to entry ${index} of ${point.index}`;
    return blocker === null ? lag : `${lag}: ${blocker}`;
  }
  if (!point.mayBeBehind) return null;
  const storeIds = machine.shard.replicas.map(({ storeId }) => storeId).sort((a, b) => a - b);
  return `the Raft logs of a majority of its stores (${storeIds.join(', ')}) are absent or corrupt`;
}
