import type { Shard } from '../../src/gen/skerry/v1/meta.js';
import type { HeldReplica, RemnantQuery, ReplicaVerdicts } from '../../src/gen/skerry/v1/placement.js';
import { inRange } from '../../src/model/encoded_key.js';
import { replicaOn } from '../../src/model/shard_rules.js';
import { replicaQueriesMax } from '../limits.js';
import type { Steps } from '../paced_work.js';
import type { ClusterView } from '../view/cluster_view.js';

interface ReplicaJudgeOptions {
  readonly view: ClusterView;
  /** Whether a newer descriptor of the shard has been reported, but is not in the state yet. */
  readonly isOutdated: (shardId: number) => boolean;
  readonly send: (storeId: number, verdicts: ReplicaVerdicts) => void;
}

/**
 * Tells stores whether replicas are members of their shards, so that they can destroy empty replicas and
 * delete tombstones (store/replicas/tombstones.ts). A store repeats a query that gets no verdict.
 *
 * The state keeps nothing of a shard that was merged or dropped. An unknown id belongs either to such a shard
 * or to a split that is not reported yet. That split would show as a gap between the known shards, or as a
 * shard whose leader does not report. If there is neither, the id is known to be gone, however long ago.
 * An empty replica does not know its keyspace, so it stays until that holds for every keyspace.
 *
 * The ids of an unreported half can be below the watermark of a store whose vote it needs. A store that has the half
 * therefore sends its descriptor, and the judge confirms the members. No replica is declared removed while there is
 * a gap, so that few elections have to wait for that.
 */
export class ReplicaJudge {
  readonly #options: ReplicaJudgeOptions;
  /** The queries about unknown shards, by store. */
  #unknown = new Map<number, readonly HeldReplica[]>();

  constructor(options: ReplicaJudgeOptions) {
    this.#options = options;
  }

  /** The caller must have confirmed its leadership, because an old state lists removed replicas. */
  judge(storeId: number, replicas: readonly HeldReplica[]): void {
    const { view } = this.#options;
    const verdicts: ReplicaVerdicts = { members: [], removed: [] };
    const unknown = [...(this.#unknown.get(storeId) ?? [])];
    for (const replica of replicas.slice(0, replicaQueriesMax)) {
      const shard = view.state.shards.get(replica.shardId);
      if (shard?.isUnconfirmed === true) continue;
      if (shard === undefined) (view.state.wasDropped(replica.keyspaceId) ? verdicts.removed : unknown).push(replica);
      else if (replicaOn(shard, storeId)?.replicaId === replica.replicaId) verdicts.members.push(replica);
      else if (this.#isCurrent(shard.shardId)) verdicts.removed.push(replica);
    }
    if (unknown.length > 0) this.#unknown.set(storeId, unknown.slice(-replicaQueriesMax));
    this.#send(storeId, verdicts);
  }

  /** Confirms the members of the new halves among these shards. The caller must have confirmed its leadership. */
  confirmUnreported(shards: readonly Shard[]): void {
    const members = new Map<number, HeldReplica[]>();
    for (const shard of shards.slice(0, replicaQueriesMax).filter((one) => this.#isUnreportedHalf(one))) {
      const { shardId, keyspaceId, epoch } = shard;
      for (const { storeId, replicaId } of shard.replicas)
        members.set(storeId, [...(members.get(storeId) ?? []), { shardId, replicaId, keyspaceId, epoch }]);
    }
    for (const [storeId, replicas] of members) this.#send(storeId, { members: replicas, removed: [] });
  }

  /**
   * Whether the shard's start key still has the version from before its split. Versions never go back (rule 2 of
   * shard_lifecycle.ts), so the shard has never had a record, and none of its replicas was declared removed.
   */
  #isUnreportedHalf(shard: Shard): boolean {
    const { state } = this.#options.view;
    const { shardId, keyspaceId, startKey, epoch } = shard;
    if (state.shards.get(shardId) !== undefined || state.wasMergedOrDropped(shard)) return false;
    const parent = state.shards.at(keyspaceId, startKey);
    if (parent?.isUnconfirmed === true) return false;
    const version = Math.max(parent?.epoch.version ?? 0, state.gaps.versionAt(keyspaceId, startKey));
    return version > 0 && epoch?.version === version + 1;
  }

  #send(storeId: number, { members, removed }: ReplicaVerdicts): void {
    const { view, send } = this.#options;
    const verdicts = { members, removed: view.state.gaps.size > 0 ? [] : removed };
    if (members.length + verdicts.removed.length > 0) send(storeId, verdicts);
  }

  /** Responds to the queries about unknown shards, with one pass over the shards for all stores. */
  *judgeUnknown(): Steps {
    const { view } = this.#options;
    const queries = this.#unknown;
    if (queries.size === 0) return;
    this.#unknown = new Map();
    const incomplete = new Set<number>();
    for (const { keyspaceId } of [...view.state.keyspaces.all()])
      if (!(yield* this.#isComplete(keyspaceId))) incomplete.add(keyspaceId);
    // A replica that has had no snapshot does not know its keyspace.
    const isRemoved = ({ shardId, keyspaceId }: HeldReplica): boolean =>
      view.state.shards.get(shardId) === undefined &&
      (keyspaceId === 0 ? incomplete.size === 0 : !incomplete.has(keyspaceId));
    for (const [storeId, replicas] of queries) {
      this.#send(storeId, { members: [], removed: replicas.filter(isRemoved) });
      yield replicas.length;
    }
  }

  /** Returns the ids of the remnants that a store may delete (store/replicas/remnants.ts). */
  judgeRemnants(remnants: readonly RemnantQuery[]): number[] {
    const { state } = this.#options.view;
    return remnants
      .slice(0, replicaQueriesMax)
      .filter((remnant) => state.wasDropped(remnant.keyspaceId) || this.#hasOtherCopies(remnant))
      .map(({ remnantId }) => remnantId);
  }

  #hasOtherCopies({ keyspaceId, startKey, endKey, ageMs }: RemnantQuery): boolean {
    const { view } = this.#options;
    let key = startKey;
    do {
      const shard = view.state.shards.at(keyspaceId, key);
      if (shard === undefined || !this.#isCurrent(shard.shardId)) return false;
      const leader = view.findLeader(shard.shardId);
      if (leader === undefined || view.isQuarantined(leader.leaderReplicaId)) return false;
      // After a restore, the leader can have fewer keys than the record.
      if (view.status(shard.shardId)?.version !== shard.epoch.version) return false;
      // A store that was lost a moment ago still looks healthy.
      if (view.heartbeatAgeMs(leader.leaderStoreId) >= ageMs) return false;
      key = shard.endKey;
    } while (key.length > 0 && inRange(key, startKey, endKey));
    return true;
  }

  /** Whether current descriptors cover every key of the keyspace exactly once. */
  *#isComplete(keyspaceId: number): Steps<boolean> {
    let nextKey: Uint8Array | null = null;
    for (const { shardId, startKey, endKey } of this.#options.view.state.shards.in(keyspaceId)) {
      const isAdjacent = nextKey === null ? startKey.length === 0 : Buffer.compare(startKey, nextKey) === 0;
      if (!isAdjacent || !this.#isCurrent(shardId)) return false;
      nextKey = endKey;
      yield 1;
    }
    return nextKey?.length === 0;
  }

  #isCurrent(shardId: number): boolean {
    const { view, isOutdated } = this.#options;
    if (view.state.shards.get(shardId)?.isUnconfirmed === true) return false;
    // A new placement leader inherits the leaders of the shards, but a status only comes from a report.
    const leader = view.status(shardId) === undefined ? undefined : view.findLeader(shardId);
    return leader !== undefined && view.hasRecentReport(leader.leaderStoreId) && !isOutdated(shardId);
  }
}
