import type { Shard } from '../../src/gen/skerry/v1/meta.js';
import type { Group } from '../../src/consensus/host/host.js';
import type { LockConflict } from '../transactions/lock_table.js';
import type { MergeRejection } from './merge_rules.js';
import type { AppliedWrite } from './session_record.js';
import type { TransactionStatus } from '../../src/net/wire/transaction_status.js';

/** The Raft group of a shard. */
export type ShardGroup = Group<WriteOutcome>;

/** Why a shard of a mirrored keyspace rejects a write (../mirror/shard_mirror.ts). */
export type MirrorRejection = 'standby' | 'frozen' | 'incomplete' | 'fenced';

/** The `result` of an applied ProposalOutcome. The command had no effect unless its kind says otherwise. */
export type WriteOutcome =
  /** The write was applied, now or by an earlier attempt. `findings` has the result of each mutation. */
  | ({ readonly kind: 'written' } & AppliedWrite)
  /** Checks failed, or a compare-and-swap found the value `current` (null if the entry does not exist). */
  | {
      readonly kind: 'conflict';
      readonly failedChecks: readonly number[];
      readonly current: Buffer | null;
      readonly wasUnseen?: boolean;
      readonly isReason?: boolean;
    }
  /** A counter operation found a value that is not a counter, or overflowed. A fence does not get the key. */
  | {
      readonly kind: 'counterFailed';
      readonly key: Buffer | undefined;
      readonly reason: 'NOT_A_COUNTER' | 'COUNTER_OVERFLOW';
    }
  /** The shard's range no longer holds the key: a split came first. */
  | { readonly kind: 'keyNotInShard'; readonly key: Buffer }
  | { readonly kind: 'sessionExpired'; readonly sessionId: number }
  /** The keyspace is a standby or is frozen, or the write is from a mirror that has lost its claim. */
  | { readonly kind: 'mirrored'; readonly reason: MirrorRejection }
  /** The write would bypass the indexes of the collection with this prefix (../collections/guard_table.ts). */
  | { readonly kind: 'guarded'; readonly prefix: string; readonly key: Buffer }
  /** The key is locked by an unfinished transaction. */
  | ({ readonly kind: 'locked' } & LockConflict)
  /** The shard's only copy could not read the rows of this write, or of one that was applied with it. */
  | { readonly kind: 'damaged' }
  /** A transaction missed its commit deadline. */
  | { readonly kind: 'late'; readonly clock: number }
  /** The keys of `status` are shared with the commit record, because they can be megabytes. */
  | { readonly kind: 'status'; readonly status: TransactionStatus }
  /** A release step was applied. `resumeKey` is the encoded key at which its range continues, if it does. */
  | { readonly kind: 'released'; readonly revision: number; readonly resumeKey: Buffer | undefined }
  /** The shard was split. */
  | { readonly kind: 'split'; readonly left: Shard; readonly right: Shard }
  /** The checksum of the state as of this entry is being computed. */
  | { readonly kind: 'checksum' }
  /** An ExpireEntriesCommand has deleted this many of its entries. */
  | { readonly kind: 'expired'; readonly count: number }
  /** A RepairTimeCommand was applied, or had no effect. The shard's time epoch shows which. */
  | { readonly kind: 'repairTime' }
  /** An administrative command was meant for another epoch, or does not fit the shard. */
  | { readonly kind: 'refused'; readonly reason: 'epoch' | 'joint' | 'splitKey' | 'replicas' | MergeRejection }
  /** The shard's membership, merge state or history changed. */
  | { readonly kind: 'changed'; readonly shard: Shard }
  /** This replica was removed by an earlier entry. */
  | { readonly kind: 'removed' };
