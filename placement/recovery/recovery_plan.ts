import { appendTo } from '../../src/base/maps.js';
import { ReplicaRole, type Shard } from '../../src/gen/skerry/v1/meta.js';
import { recoveryTermIncrement } from '../../src/base/limits.js';
import { rangesOverlap } from '../../src/model/encoded_key.js';
import type { ClusterState } from '../state/cluster_state.js';
import {
  epochIsNewer,
  mayChooseAgain,
  type RecoveryRecord,
  type ShardRecord,
  toShardRecord,
} from '../state/state_records.js';
import { type Copy, hasMajority, newestLogFirst, type SurvivingReplica, toCopy } from './shard_groups.js';

/**
 * Plans an unsafe recovery below cluster version 12, where stores can restart a shard only with the range
 * that it has (INV-47). From that version on, range_plan.ts takes its place. The plan lists the shards that
 * lost a majority of their voters with the dead stores, and the replica from which each is restored.
 *
 * The plan chooses the surviving replica with the most up-to-date log, by the term and index of its last
 * entry. That replica would win an election among the survivors (Raft §5.4.1), and has every committed entry
 * that any of them has. Writes that only the dead voters acknowledged are lost. Their number is unknown, but
 * the last leader's report gives a lower bound.
 *
 * A choice is final (INV-47). The one exception is a chosen replica that finds a split or merge in the tail
 * of its log: it is chosen again at its new version.
 *
 * The plan lists a shard as unrecoverable, and does not change it, in these cases:
 *
 * - No usable replica is left.
 * - The replica missed a split or merge that placement knows about, so its range overlaps another shard.
 * - The shard was being merged, and the other shard would never learn the outcome.
 * - Its range overlaps another shard's for any other reason.
 */
export interface RecoveryInput {
  readonly state: ClusterState;
  readonly deadStoreIds: ReadonlySet<number>;
  readonly replicas: readonly SurvivingReplica[];
  /** Whether the shard has a reachable leader. */
  readonly hasLiveLeader: (shardId: number) => boolean;
  /** The last term and index that a leader of the shard reported for itself, or 0 if none has reported. */
  readonly lastKnown: (shardId: number) => { readonly term: number; readonly index: number };
}

export interface ShardRecovery {
  readonly record: RecoveryRecord;
  /** The shard's descriptor as the chosen replica has applied it. */
  readonly shard: ShardRecord;
  /** The chosen replica or remnant, with all of its keys. */
  readonly kept: Copy;
  /** The copies that the step makes obsolete, and that no step keeps. */
  readonly deletes: readonly Copy[];
  readonly lastTerm: number;
  readonly lastIndex: number;
  readonly appliedIndex: number;
  readonly missingEntriesMin: number;
  readonly voters: number;
  readonly votersLeft: number;
}

export interface Unrecoverable {
  readonly shardId: number;
  readonly keyspaceId: number;
  readonly reason: string;
}

export interface RecoveryPlan {
  readonly recoveries: readonly ShardRecovery[];
  readonly unrecoverable: readonly Unrecoverable[];
}

/** Returns the plan in shard id order. It omits shards with a leader, a quorum or a recovery in progress. */
export function planRecovery(facts: RecoveryInput): RecoveryPlan {
  const { state, deadStoreIds } = facts;
  const surviving = groupByShard(facts);
  const ids = new Set(surviving.keys());
  for (const storeId of deadStoreIds) for (const shardId of state.shards.idsOn(storeId)) ids.add(shardId);
  const found = [...ids].sort((a, b) => a - b).flatMap((id) => planShard(facts, id, surviving.get(id) ?? []) ?? []);
  const chosen = new Map(found.flatMap((f) => ('record' in f ? [[f.shard.shardId, f]] : [])));
  const recoveries: ShardRecovery[] = [];
  const unrecoverable: Unrecoverable[] = [];
  for (const outcome of found) {
    if (!('record' in outcome)) {
      unrecoverable.push(outcome);
      continue;
    }
    const { shardId, keyspaceId } = outcome.shard;
    const other = findOverlappingShard(state, outcome.shard, chosen);
    if (other === null) recoveries.push(outcome);
    else unrecoverable.push({ shardId, keyspaceId, reason: `its key range overlaps that of shard ${other}` });
  }
  return { recoveries, unrecoverable: unrecoverable.sort((a, b) => a.shardId - b.shardId) };
}

function groupByShard({ replicas, deadStoreIds }: RecoveryInput): Map<number, SurvivingReplica[]> {
  const surviving = new Map<number, SurvivingReplica[]>();
  for (const one of replicas) {
    const shardId = one.replica.shard?.shardId ?? 0;
    if (shardId === 0 || deadStoreIds.has(one.storeId)) continue;
    appendTo(surviving, shardId, one);
  }
  return surviving;
}

/** Returns null if the shard needs no recovery. */
function planShard(
  facts: RecoveryInput,
  shardId: number,
  surviving: readonly SurvivingReplica[],
): ShardRecovery | Unrecoverable | null {
  const { state, deadStoreIds } = facts;
  const record = state.shards.get(shardId);
  if (facts.hasLiveLeader(shardId) || (record === undefined && state.shards.findMergeTarget(shardId) !== undefined))
    return null;
  const before = state.recoveries.get(shardId);
  const chosen = before === undefined || deadStoreIds.has(before.storeId) ? null : before;
  const usable = surviving.filter(({ replica: { unusable, shard, replicaId } }) => {
    const version = shard?.epoch?.version ?? 0;
    return !unusable && version > 0 && (chosen === null || mayChooseAgain(chosen, replicaId, version));
  });
  if (chosen !== null && usable.length === 0) return null;
  const latest = findLatestDescriptor(record, usable);
  if (latest === null) return null;
  const unusable = new Set(surviving.flatMap(({ replica }) => (replica.unusable ? [replica.replicaId] : [])));
  const isSurviving = (r: Shard['replicas'][number]): boolean =>
    !deadStoreIds.has(r.storeId) && !unusable.has(r.replicaId) && state.stores.get(r.storeId)?.state !== 'tombstone';
  if (hasMajority(latest, isSurviving)) return null;
  const best = [...usable].sort(newestLogFirst)[0];
  const unrecoverableShard = (reason: string): Unrecoverable => ({ shardId, keyspaceId: latest.keyspaceId, reason });
  const shard = best?.replica.shard === undefined ? null : toShardRecord(best.replica.shard);
  if (best === undefined || shard === null) return unrecoverableShard('no usable replica is left');
  if (record !== undefined && record.epoch.version > shard.epoch.version) {
    return unrecoverableShard(`the replica on store ${best.storeId} missed a split or a merge of the shard`);
  }
  if ((shard.merge ?? record?.merge)?.into !== undefined)
    return unrecoverableShard('a merge of the shard was in progress');
  return buildRecovery(facts, shard, best, latest, isSurviving, surviving);
}

function buildRecovery(
  { state, lastKnown }: RecoveryInput,
  shard: ShardRecord,
  { storeId, replica }: SurvivingReplica,
  latest: ShardRecord,
  isSurviving: (r: Shard['replicas'][number]) => boolean,
  surviving: readonly SurvivingReplica[],
): ShardRecovery {
  const { shardId } = shard;
  const { replicaId, lastTerm, lastIndex, appliedIndex } = replica;
  const known = lastKnown(shardId);
  const before = state.recoveries.get(shardId);
  const confVer = Math.max(latest.epoch.confVer, before?.epoch.confVer ?? 0) + recoveryTermIncrement;
  const term = Math.max(known.term, before?.term ?? 0, ...surviving.map((h) => h.replica.term)) + recoveryTermIncrement;
  const voters = latest.replicas.filter((r) => r.role !== ReplicaRole.LEARNER);
  return {
    record: { shardId, replicaId, storeId, epoch: { confVer, version: shard.epoch.version }, term },
    shard,
    kept: { storeId, replica, shard },
    deletes: surviving.filter((one) => one.storeId !== storeId).flatMap(toCopy),
    lastTerm,
    lastIndex,
    appliedIndex,
    missingEntriesMin: Math.max(0, known.index - lastIndex),
    voters: voters.length,
    votersLeft: voters.filter(isSurviving).length,
  };
}

/** The newest descriptor that placement or any of the replicas has. */
function findLatestDescriptor(
  record: ShardRecord | undefined,
  usable: readonly SurvivingReplica[],
): ShardRecord | null {
  let latest = record ?? null;
  for (const { replica } of usable) {
    const shard = replica.shard === undefined ? null : toShardRecord(replica.shard);
    if (shard !== null && (latest === null || epochIsNewer(shard.epoch, latest.epoch))) latest = shard;
  }
  return latest;
}

/** Returns the id of another shard whose range would overlap this one after the recovery, or null. */
function findOverlappingShard(
  state: ClusterState,
  { shardId, keyspaceId, startKey, endKey }: ShardRecord,
  chosen: ReadonlyMap<number, ShardRecovery>,
): number | null {
  const overlaps = (other: ShardRecord): boolean =>
    other.shardId !== shardId &&
    other.keyspaceId === keyspaceId &&
    rangesOverlap(startKey, endKey, other.startKey, other.endKey);
  for (const known of state.shards.in(keyspaceId, startKey, endKey)) {
    if (overlaps(chosen.get(known.shardId)?.shard ?? known)) return known.shardId;
  }
  for (const { shard } of chosen.values()) {
    // Shards that placement knows were checked above.
    if (state.shards.get(shard.shardId) === undefined && overlaps(shard)) return shard.shardId;
  }
  return null;
}
