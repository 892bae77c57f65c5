import type { RecoveryRecord, ShardRecord } from '../state/state_records.js';
import type { Copy } from './shard_groups.js';

/* The result of planning an unsafe recovery (range_plan.ts). */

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
