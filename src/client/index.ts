/**
 * The Skerry client.
 *
 *     import { connect } from 'skerry';
 *     const kv = await connect({ placement: ['127.0.0.1:4000'] });
 *     await kv.set(['user', 7], { name: 'Ada' });
 *     (await kv.get(['user', 7])).value;   // { name: 'Ada' }
 *     await kv.close();
 *
 * The client sends each operation directly to the store that leads the key's shard. It keeps a route cache,
 * which is updated by changes that the placement service pushes and by the stores' error responses.
 *
 *     Kv ─────────────────┐
 *     SkerryClient ───────┼─▶ KeyspaceClient ─▶ commit ─▶ Router ─▶ StoreConnection ─▶ store
 *     frontends, backups ─┘                                 ▲       one per store, batched per tick
 *                             PlacementClient ── routes ────┘
 *
 * Modules:
 * - kv/: the typed API, which encodes keys and values. skerry_client.ts is the public byte-level API.
 * - core/: KeyspaceClient, the internal interface below both. It checks, traces and starts each call.
 * - router/: routing, retries and deadlines. It is a state machine without I/O, timers or promises.
 * - connections/: framed TCP connections to stores, and gRPC connections to the placement service.
 * - watch/: watches that span any number of shards.
 * - history/: consistent snapshots and the change feed.
 * - transactions/: optimistic transactions (runner.ts) and two-phase commit (commit_operation.ts).
 * - locks/: leases, locks and leader election, built on entries whose TTL the client keeps renewing.
 * - queue/: durable message queues, built on ordered keys and checked writes (queue_consumer.ts).
 * - collections/: documents with indexes, built on transactions (collection.ts).
 * - load/: the queues of the shards, the windows of the stores, and load shedding.
 *
 * client_core.ts provides the router with connections and timers.
 *
 * Guarantees:
 * - An operation settles exactly once, no later than its deadline (to within 10 ms).
 * - DEADLINE_EXCEEDED means that the operation had no effect. UNDETERMINED means that a write may have been
 *   applied. For ABORTED and CLIENT_CLOSED, details.maybeApplied distinguishes the two cases.
 * - Retries of a write are deduplicated by session id and sequence number, so it is applied at most once.
 * - An acknowledged write is durable on a majority of the replicas. A linearizable read (the default) sees
 *   every write that was acknowledged before the read began. A `follower` read gives the same guarantee from
 *   the nearest replica. A `stale` read returns whatever that replica has applied. With `maxStaleness`, it
 *   sees every write that was acknowledged more than that long before the read began.
 * - One client's writes to the same key (set, delete, compareAndSwap, batches) are applied in call order,
 *   whether or not they are awaited. A write that fails with UNDETERMINED is applied before the next one or
 *   not at all. Such writes are sent one at a time (router/key_queues.ts), except that queued writes to
 *   the same keys are sent together (router/write_run.ts). Each acknowledged write was applied and has its
 *   own revision, even if it shares a commit with other additions (transactions/commit_group.ts).
 * - A deleteRange is ordered like a write to every key of its range (router/range_write.ts).
 * - A write that keeps a lease may be sent twice, so later writes to its keys wait for it (kv/leased_write.ts).
 *   Those of `kv.raw`, which knows no leases, do not.
 * - There is no other ordering. A read or a write to another key may overtake a write that was not awaited,
 *   and the operations of different clients are not ordered.
 * - Each shard has its own queue, and its share of a window that follows the latency of its store. A dead
 *   shard or a hot key therefore holds up no other shard. inFlightOps, inFlightBytes and waitingBytes bound
 *   all shards together (load/flow_control.ts).
 * - A call is refused only at those bounds, for a backlog that is ahead of it, or while the whole client is
 *   saturated (load/saturation.ts). Once its first request has started, none of its later ones is refused.
 * - Retries go first, and new writes wait before they would evict an outcome that a retry needs from the
 *   shard. router/operation.ts has the diagram of a write's outcomes.
 */
export { AdminClient } from './admin_client.js';
export type {
  AdminOptions,
  ChangeOptions,
  CreateKeyspaceOptions,
  DrainOptions,
  DrainPlan,
  DryRun,
  KeyspaceInput,
  KeyspaceLimitsOptions,
  OperatorFilter,
  OverrideSelection,
  PolicyEntry,
  PolicyOptions,
  PolicyResult,
  ReplicaAddition,
  ReplicaChange,
  ReplicaMove,
  ReplicaPlan,
  ShardChange,
  ShardFilter,
} from './admin/options.js';
export type {
  AdminKey,
  KeyspacePolicy,
  LabelsInput,
  PolicyInput,
  PolicyRange,
  RangeInput,
  RangeKeys,
  RulesInput,
} from './keyspace_policy.js';
export type {
  AccessChangeResult,
  BalanceStatus,
  ClusterActivity,
  ClusterStatus,
  CopyInfo,
  CopyStateName,
  CreatedToken,
  DrainStart,
  DrainStatus,
  EventPage,
  KeyLocation,
  KeyspaceInfo,
  KeyspaceStateName,
  MemberInfo,
  MemberRoleName,
  MirrorInfo,
  MirrorRoleName,
  OperatorInfo,
  OperatorStateName,
  PartitioningName,
  PolicyStateName,
  PolicyStatus,
  RangeInfo,
  RecoveryPlanInfo,
  RecoveryResult,
  ReplicaCheckInfo,
  ReplicaCheckStateName,
  ReplicaInfo,
  ReplicaRoleName,
  RouteInfo,
  RoutedShard,
  ServerInspection,
  ShardInfo,
  ShardVerification,
  SlowRequestList,
  StoreInfo,
  StoreStateName,
  TimeRepairResult,
  VerifyOutcomeName,
} from './admin/results.js';
export type { ShardList } from './admin/shard_list.js';
export { Permission } from '../gen/skerry/v1/access.js';
export type {
  AccessRules,
  Grant,
  HashOwners,
  HashedOwners,
  Role,
  SessionEra,
  SessionOwnership,
  Token,
  User,
} from '../gen/skerry/v1/access.js';
export type {
  KeyRates,
  RequestPhases,
  RequestRates,
  ShardRates,
  SlowRequest,
  StoreRates,
} from '../gen/skerry/v1/activity.js';
export type {
  ClusterEvent,
  ClusterSetting,
  Decision,
  HealthWarning,
  KeyspaceLimitsStatus,
  LabelKeys,
  LabelRule,
  LearnerRule,
  LocationRules,
  PlacementPolicy,
  ReplicaOverride,
  Schedule,
  StopCheck,
  StopObstacle,
  StoreSelector,
  StoreSelectors,
  Texts,
} from '../gen/skerry/v1/admin.js';
export type {
  BoundMarks,
  ClusterVersion,
  DiskSpace,
  Epoch,
  KeyspaceLimits,
  Label,
  MergeState,
  MergedShard,
  MergingInto,
} from '../gen/skerry/v1/meta.js';
export type { MirrorPeer } from '../gen/skerry/v1/mirror.js';
export type { PlacementMember, ReplicaProgress, SnapshotProgress } from '../gen/skerry/v1/placement.js';
export type {
  DeletedCopy,
  RecoveredKeys,
  ShardRecovery,
  ShardRecoveryStatus,
  UnrecoverableShard,
} from '../gen/skerry/v1/recover.js';
export type {
  AbortOptions,
  BatchWriteOptions,
  ConsistencyName,
  CountOptions,
  KeyLike,
  UserKeyRange,
  OperationOptions,
  ReadOptions,
  ScanOptions,
  SetOptions,
  ValueLike,
  WatchOptions,
} from './core/arguments.js';
export type { Duration, PointInTime } from './core/time_values.js';
export type { ClientStats, KnownShard } from './core/client_core.js';
export { SkerryError, type SkerryErrorCode } from './errors.js';
export type { SkerryErrorDetails } from './error_details.js';
export type { CloseOptions } from './kv/close.js';
export type { Atomic, CommitResult, CounterExpiry, Expiry, Held } from './kv/atomic.js';
export type { LogBatch, LoggedChange } from './core/history/change_reader.js';
export type {
  HistoryHold,
  HistoryStatus,
  KeyspaceHistory,
  LogOptions,
  LogRequest,
} from './core/history/keyspace_history.js';
export type { ChangeBatch, ChangesOptions, Feed, FeedChange, RangeDeletion, TransactionBatch } from './kv/changes.js';
export type { Snapshot, SnapshotListOptions, SnapshotOptions } from './kv/snapshot.js';
export { type Codec, codecs } from './kv/codecs.js';
export type { Entry, MaybeEntry, NoEntry, Revision } from './kv/entry.js';
export type { Key, KeyPart, KeyRange } from './kv/key_codec.js';
export { connect, type IncrementOptions, type Kv, type KvOptions, type WriteOptions } from './kv/kv.js';
export type { List, ListOptions } from './kv/list.js';
export type { UnreadableOptions } from './kv/unreadable.js';
export type { Schema } from './kv/value_codec.js';
export type { Change, Changes, KeyList, KvWatchOptions } from './kv/watch.js';
export type { ClientTls } from './core/connections/dialling.js';
export type { Collection, CollectionTransaction } from './recipes/collections/collection.js';
export type { DocumentId, WatchedDocuments } from './recipes/collections/ids.js';
export type { CollectionIndex } from './recipes/collections/index_reader.js';
export type {
  BuildOptions,
  CollectionOptions,
  IndexDefinition,
  IndexProgress,
  IndexRange,
  IndexStatus,
  IndexValue,
  IndexViolation,
  VerifyOptions,
  VerifyResult,
} from './recipes/collections/types.js';
export type { Lease } from './recipes/locks/lease.js';
export type { Lock, LockOptions, LockRecord, Term, TermOptions } from './recipes/locks/lock.js';
export { MetaClient } from './meta_client.js';
export type { MetaEntry, MetaOptions, MetaReadOptions, MetaWriteOptions } from './meta_client.js';
export type { Queue } from './recipes/queue/queue.js';
export type {
  ConsumeOptions,
  Consumer,
  Delivery,
  EnqueueOptions,
  ListedMessage,
  MessageHandler,
  QueueMessage,
} from './recipes/queue/types.js';
export { SkerryClient } from './skerry_client.js';
export type { ClientMutation } from './core/mutations.js';
export type { KeyChange } from './core/watch/watch_part.js';
export type { ConnectOptions } from './core/connect_options.js';
export type { Locality } from './core/connections/locality.js';
export type { KeyEntry, SwapResult, WriteAnswer, WriteRequest } from './core/raw_types.js';
export type { RawTransactionOptions } from './core/raw_types.js';
export type {
  RawTransaction,
  TransactionReadOptions,
  TransactionScanOptions,
} from './core/transactions/raw_transaction.js';
export type { Committed } from './core/transactions/runner.js';
export type { ReadOnlyTransaction, Transaction, TransactionListOptions, TransactionOptions } from './kv/transaction.js';
export { type TracedOperation, type TracedOperationName, tracingChannelName } from './core/tracing.js';
