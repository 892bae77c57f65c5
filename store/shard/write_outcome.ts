import type { Shard } from '../../src/gen/skerry/v1/meta.js';
import type { LockConflict } from '../transactions/lock_table.js';
import type { MergeRefusal } from './merge_rules.js';
import type { AppliedWrite } from './session_table.js';

/** The `result` of an applied ProposalOutcome. Unless a kind says so, nothing took effect. */
export type WriteOutcome =
  /** Took effect, now or at an earlier attempt. */
  | ({ readonly kind: 'written' } & AppliedWrite)
  /** These checks failed, or a compare-and-swap found another value. null: there is none. */
  | { readonly kind: 'conflict'; readonly failedChecks: readonly number[]; readonly current: Buffer | null }
  /** A fold found an entry that is no counter, or its sum does not fit one. */
  | { readonly kind: 'notFoldable'; readonly key: Buffer; readonly reason: 'NOT_A_COUNTER' | 'COUNTER_OVERFLOW' }
  /** The shard's range no longer holds the key: a split came first. */
  | { readonly kind: 'keyNotInShard'; readonly key: Buffer }
  | { readonly kind: 'sessionExpired'; readonly sessionId: number }
  /** An unfinished transaction has the key. */
  | ({ readonly kind: 'locked' } & LockConflict)
  /** A transaction's commit came too late. */
  | { readonly kind: 'late'; readonly clock: number }
  /** What became of a transaction, and what it has locked in other shards. */
  | {
      readonly kind: 'fate';
      readonly fate: 'committed' | 'undone' | 'open';
      readonly revision: number;
      /** Those of the record: they may have megabytes, and many may ask at a time. */
      readonly keys: readonly Uint8Array[];
    }
  /** The shard was split. */
  | { readonly kind: 'split'; readonly left: Shard; readonly right: Shard }
  /** The checksum of the state as of this entry is being computed. */
  | { readonly kind: 'checksum' }
  /** A RepairTimeCommand was applied, or had no effect. The shard's time epoch shows which. */
  | { readonly kind: 'repairTime' }
  /** An administrative command was meant for another epoch, or does not fit the shard. */
  | { readonly kind: 'refused'; readonly reason: 'epoch' | 'joint' | 'splitKey' | 'replicas' | MergeRefusal }
  /** The membership changed, or the shard's part in a merge. */
  | { readonly kind: 'changed'; readonly shard: Shard }
  /** This replica was removed by an earlier entry. */
  | { readonly kind: 'removed' };
