import type { Epoch } from '../../src/gen/skerry/v1/meta.js';

/**
 * Why a store may give up the rows, the log or the vote of a replica (INV-75). Replicas.giveUp() requires one,
 * and nothing else stops a replica permanently or lets it be overwritten.
 *
 * Two steps look similar but give up no replica. A start finishes the destructions and installations that had
 * their proofs before a crash. A split whose new half was already given up leaves its rows as a remnant.
 */
export type ReplicaProof =
  /**
   * Placement's record at this epoch does not list the replica. A shard's leader has confirmed that record, and
   * does so only when a majority of the voters durably knows of it.
   */
  | { readonly kind: 'removed'; readonly epoch: Epoch }
  /** Its group addresses a later replica on this store, which it can have added only after the removal. */
  | { readonly kind: 'succeeded'; readonly byReplicaId: number }
  /** Placement's confirmed record of another shard has its keys, and no local neighbour can still absorb it. */
  | { readonly kind: 'mergedAway'; readonly intoShardId: number; readonly version: number }
  /** A local neighbour applies the committed entry that merges the two shards, and takes over the rows. */
  | { readonly kind: 'absorbed'; readonly intoShardId: number }
  /** A local neighbour installs a snapshot from after that merge (rule 3 of shard_lifecycle.ts). */
  | { readonly kind: 'covered'; readonly intoShardId: number; readonly version: number }
  /** Its leader has sent the committed state at a later index. The replica keeps its vote, and continues. */
  | { readonly kind: 'snapshot'; readonly index: number }
  /**
   * A later shard with some of its keys has committed an entry (rule 6 of shard_lifecycle.ts). The replica keeps its
   * log and its vote, and its rows become a remnant.
   */
  | { readonly kind: 'displaced'; readonly byShardId: number; readonly version: number }
  /** It is empty, and gets its first rows from a split or a creation. It keeps its log and its vote. */
  | { readonly kind: 'initialized' }
  /** It is empty, and placement does not list it. Placement may be behind (rule 5 of shard_lifecycle.ts). */
  | { readonly kind: 'unlisted' }
  /** Placement has committed the drop of its keyspace. */
  | { readonly kind: 'dropped' }
  /** An administrator has named it, in a request to remove it or in a confirmed recovery plan. */
  | { readonly kind: 'discarded' }
  /** A confirmed recovery plan restarts it as these shards. */
  | { readonly kind: 'recovered'; readonly shardIds: readonly number[] };

/** Whether an administrator has decided it. No other proof holds for a replica whose history has forked. */
export function isAdministrative({ kind }: ReplicaProof): boolean {
  return kind === 'dropped' || kind === 'discarded' || kind === 'recovered';
}
