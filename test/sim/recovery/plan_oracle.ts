import { assert } from '../../../src/base/assert.js';
import type { Shard } from '../../../src/gen/skerry/v1/meta.js';
import { inRange, rangesOverlap } from '../../../src/model/encoded_key.js';
import { toKeySpan } from '../../../placement/state/hex_spans.js';
import type { Plan, RecoveryCluster } from './recovery_cluster.js';

/** The rows that a store has of a range of keys. */
export interface Held {
  readonly storeId: number;
  readonly replicaId: number;
  readonly shard: Shard;
  readonly isRemnant: boolean;
  readonly isUsable: boolean;
}

export function hasKey({ startKey, endKey }: Shard, key: string): boolean {
  return inRange(Buffer.from(key), startKey, endKey);
}

/** Returns the replicas with rows and the remnants, according to the running stores themselves. */
export function listHeld(cluster: RecoveryCluster): Held[] {
  return cluster.running().flatMap(({ store: { replicas } }) => {
    const describe = (copies: readonly Pick<Held, 'replicaId' | 'shard'>[], isRemnant: boolean, isUsable: boolean) =>
      copies.map(({ replicaId, shard }) => ({ storeId: replicas.storeId, replicaId, shard, isRemnant, isUsable }));
    return [
      ...describe(
        [...replicas.machines()].filter(({ hasRows }) => hasRows),
        false,
        true,
      ),
      // A replica can be quarantined before its first snapshot, and its empty descriptor then seems to have all keys.
      ...describe(
        [...replicas.quarantined()].filter(({ shard }) => (shard.epoch?.version ?? 0) > 0),
        false,
        false,
      ),
      ...describe(replicas.remnants.list(), true, true),
    ];
  });
}

/**
 * Checks the steps that placement carries out against the plan as the administrator saw it (INV-47). `before`
 * is what the stores had then. A step may restart only keys that the plan restarts. The replicas that it
 * restarts, discards or makes obsolete must be in the plan, or be new on a store that has one of those.
 */
export function checkGivenUp(cluster: RecoveryCluster, plan: Plan, before: readonly Held[]): void {
  const restarts = plan.shards.filter(({ keepsReplicas }) => keepsReplicas !== true);
  const named = [...restarts, ...plan.shards.flatMap(({ deletes }) => deletes)];
  const isNamed = ({ storeId, replicaId }: Pick<Held, 'storeId' | 'replicaId'>): boolean => {
    const isNew = before.every((one) => one.replicaId !== replicaId);
    return named.some((one) => one.storeId === storeId && (isNew || one.replicaId === replicaId));
  };
  const confirmedKeys = restarts.flatMap(({ keys }) => keys);
  const isConfirmed = (key: string): boolean =>
    confirmedKeys.some(({ startKey, endKey }) => startKey <= key && (endKey === '' || key < endKey));

  for (const { storeId, range } of cluster.placement.member?.state.recoveries.all() ?? []) {
    if (range === undefined) continue;
    const givenUp: Pick<Held, 'storeId' | 'replicaId'>[] = [...range.discards];
    if (range.action.kind === 'restart') {
      const keys = range.parts.map(toKeySpan);
      const isLost = ({ shard }: Held): boolean =>
        keys.some(({ startKey, endKey }) => rangesOverlap(startKey, endKey, shard.startKey, shard.endKey));
      // A lagging member of another shard loses the keys when it catches up, with or without a recovery.
      const obsolete = before.filter((one) => one.shard.shardId === range.from.shardId && isLost(one));
      givenUp.push({ storeId, replicaId: range.from.replicaId }, ...obsolete);
      assert(
        range.parts.every(({ start }) => isConfirmed(start)),
        () => `the confirmed plan restarts the keys of shard ${range.from.shardId}`,
      );
    }
    for (const one of givenUp)
      assert(isNamed(one), () => `the confirmed plan names replica ${one.replicaId} on store ${one.storeId}`);
  }
}
