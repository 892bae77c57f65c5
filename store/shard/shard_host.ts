import type { Row } from '../../src/storage/engine.js';
import type { MergingInto, Shard } from '../../src/gen/skerry/v1/meta.js';
import type { Readiness } from '../../src/consensus/host/host.js';
import type { TimeSource } from '../clock/leader_clock.js';
import type { SnapshotHost } from '../snapshots/install_snapshot.js';
import type { ShardMigration } from './apply_rules.js';
import type { ChecksumRequest } from './checksums.js';
import type { ReplicaProof } from './replica_proof.js';
import type { ShardState } from './shard_state.js';

/**
 * The interface through which a shard calls its store. `Machine` is the state machine, whose module imports
 * this one.
 */
export interface ShardHost<Machine> extends SnapshotHost {
  readonly storeId: number;
  /** Without it, the first old entry stops the store. */
  readonly migration: ShardMigration | undefined;
  /**
   * Reserves the right-hand replica of a split until splitDone(). Returns false if this store has or had a
   * later replica of that shard, in which case the caller gives up the rows.
   */
  reserveChild(shard: Shard, replicaId: number): boolean;
  /** The batch with the child's record was handed to the engine. Starts the child's peer. */
  splitDone(child: SplitChild): void;
  /** Must precede every step that destroys or overwrites a replica. */
  giveUp(replica: Machine, proof: ReplicaProof): void;
  readonly merges: MergeHost<Machine>;
  readonly repairs: RepairHost<Machine>;
  readonly time: TimeSource;
  readonly leaderRanks: { rank(keyspaceId: number, storeId: number, startKey: Uint8Array): number };
  /** The shard has a new descriptor, and perhaps a new range. */
  descriptorChanged(replica: Machine): void;
  leaderChanged(replica: Machine, leaderId: number): void;
  /** The shard's lock table has changed. */
  locksChanged(shardId: number): void;
  /** The shard's history has changed through a HistoryCommand. */
  historyChanged(shardId: number): void;
  /** Requests a checksum as of this entry. Called before the current batch is handed to the engine. */
  takeChecksum(request: ChecksumRequest): void;
}

/** The store's support for merges (merge_rules.ts). */
export interface MergeHost<Machine> {
  /** Whether the local replica of the source has applied enough of its log for the merge. */
  readiness(source: Shard, into: MergingInto): Readiness;
  /** Gives up the replica of a source that is ready, and transfers its keys to the caller. */
  takeSource(source: Shard, into: MergingInto): Machine;
  /** Called when the batch with the merged shard and the source's tombstone is in the engine. */
  done(targetShardId: number, source: Machine): void;
  /** Gives up and returns the local replicas that an accepted snapshot of `shard` overlaps. */
  takeMerged(shard: Shard): readonly Machine[];
  /** The snapshot is installed, and with it the tombstones of these replicas. */
  installed(taken: readonly Machine[]): void;
}

/** The store's support for time repairs (store/clock/repair_preparation.ts). */
export interface RepairHost<Machine> {
  /** Whether the replica's expired rows are deleted. If not, this starts the work, and the entry is retried. */
  isPrepared(machine: Machine, timeMs: number): boolean;
  /** Returns the rows whose expiry must move back; null if the replica is not prepared. */
  takeRows(machine: Machine): readonly Row[] | null;
}

export interface SplitChild {
  readonly replicaId: number;
  readonly shard: Shard;
  readonly state: ShardState;
  readonly parentShardId: number;
}
