/**
 * The routing client of Skerry.
 *
 *     import { connect } from 'skerry';
 *     const kv = await connect({ placement: ['127.0.0.1:4000'] });
 *     await kv.set(['user', 7], { name: 'Ada' });
 *     (await kv.get(['user', 7])).value;   // { name: 'Ada' }
 *     await kv.close();
 *
 * Each operation goes straight to the store that leads the key's shard. The client learns who that is from
 * the placement service, which pushes changes, and from the stores' typed errors.
 *
 *     caller ─▶ Kv ─▶ SkerryClient (checks arguments) ─▶ Router ─▶ StoreConnection ─▶ store
 *               keys, values, entries                     ▲   └ pause, retry, look up    one connection each,
 *                          PlacementClient ── routes ─────┘                              one frame a turn
 *
 * The folders:
 * - kv/: keys and values as users write them, over the byte-level client.
 * - router/: decides everything about an operation. A state machine without I/O, timers or promises.
 * - lines/: connections, by frames over TCP to stores and by gRPC to placement.
 * - watch/: follows changes, over all shards concerned.
 * - transactions/: writes that take effect as a whole in several shards (transaction.ts).
 * - locks/: entries that live as long as a process keeps them: leases, locks, terms of office.
 * - load/: bounds what is in flight and refuses early what would be answered late.
 *
 * client_core.ts is the shell that gives the router its connections and its time.
 *
 * What holds:
 * - An operation settles once, at its deadline at the latest (to within 10 ms).
 * - DEADLINE_EXCEEDED means that it had no effect, UNDETERMINED that a write may have had one. For ABORTED
 *   and CLIENT_CLOSED, details.maybeApplied says which of the two it is.
 * - A write has one session and one sequence over all of its attempts, so it takes effect at most once.
 * - Acknowledged writes are on the disks of a majority. A linearizable read (the default) sees every write
 *   that was acknowledged before the read began. `follower` promises the same and asks any voter; `stale`
 *   returns what the asked replica has applied.
 * - Writes of one client to one key (set, delete, compareAndSwap, batches) take effect in the order of the
 *   calls, awaited or not. One that ended as UNDETERMINED took effect before the next one, or never will.
 *   They are sent one after the other (router/key_queues.ts), waiting sets and deletes together
 *   (router/write_run.ts). Each acknowledged write was applied and has its own revision.
 * - Nothing else has an order: a read, a deleteRange or a write to another key may overtake a write that was
 *   not awaited. Two clients have no common order.
 * - At most inFlightOps and inFlightBytes are outstanding; fewer at first, and while stores are slow. Others
 *   wait, and are refused past waitingBytes or when they would be answered late (load/load_control.ts).
 *
 * Not here yet: a bound on the age of stale reads; preferring a near follower; the case that a merge brings
 * two parts of a divided batch into one shard while their outcome is unknown.
 */
export { AdminClient, type AdminOptions, type CreateKeyspaceOptions } from './admin_client.js';
export type {
  BatchWriteOptions,
  ConsistencyName,
  KeyLike,
  UserKeyRange,
  OperationOptions,
  ReadOptions,
  ScanOptions,
  SetOptions,
  ValueLike,
  WatchOptions,
} from './arguments.js';
export type { ClientStats, KnownShard } from './client_core.js';
// eslint-disable-next-line @typescript-eslint/no-deprecated -- released programs import these names
export type { BatchMutation, KeyValue } from './deprecated_types.js';
export { SkerryError, type SkerryErrorCode } from './errors.js';
export type { Atomic, CommitResult, Expiry, Held } from './kv/atomic.js';
export { type Codec, codecs } from './kv/codecs.js';
export type { Entry, MaybeEntry, NoEntry, Revision } from './kv/entry.js';
export type { Key, KeyPart, KeyRange } from './kv/key_codec.js';
export { connect, type Kv, type KvOptions, type WriteOptions } from './kv/kv.js';
export type { List, ListOptions } from './kv/list.js';
export type { Schema } from './kv/value_codec.js';
export type { Change, Changes, KeyList, KvWatchOptions } from './kv/watch.js';
export type { ClientTls } from './connections/dialling.js';
export type { Lease } from './locks/lease.js';
export type { Lock, LockOptions, LockRecord, Term, TermOptions } from './locks/lock.js';
export { MetaClient } from './meta_client.js';
export type { MetaEntry, MetaOptions, MetaReadOptions, MetaWriteOptions } from './meta_client.js';
export { SkerryClient } from './skerry_client.js';
export type { ClientMutation } from './mutations.js';
export type { KeyChange } from './watch/watch_part.js';
export type { ConnectOptions, KeyEntry, SwapResult, WriteAnswer, WriteRequest } from './skerry_client.js';
