import { scanRowsMax } from '../base/limits.js';
import {
  anyRevision,
  type CopyOp,
  type CopyPage,
  type Finding,
  type Mutation,
  type WriteResult,
} from '../wire/kv_codec.js';
import { decodeRow, type DecodedRow } from '../wire/row_codec.js';
import type {
  BatchWriteOptions,
  KeyLike,
  UserKeyRange,
  OperationOptions,
  ReadOptions,
  ScanOptions,
  SetOptions,
  ValueLike,
  WatchOptions,
} from './arguments.js';
import * as check from './arguments.js';
import { Signals } from './abort_signals.js';
import { atomicWrite, type BatchContext, batchGet, type BatchItem, batchWrite, itemOf } from './router/batch.js';
import { ClientCore, type ClientStats, type KnownShard } from './client_core.js';
import { invalidArgument } from './errors.js';
import * as limits from './limits.js';
import type { OwnStore } from '../rpc/own_store.js';
import { noKeys, type OperationInit, WriteOperation } from './router/operation.js';
import { copyOperation, existsOperation, getOperation } from './router/repeatable_operations.js';
import { deleteRange } from './delete_range.js';
import { bytesOfMutation, looks, wireMutation, type ClientMutation } from './mutations.js';
import { scanRows } from './router/range_scan.js';
import { subjectOf, Watch } from './watch/watch.js';
import { type KeyChange, nameOf } from './watch/watch_part.js';
import { checkedOptions, type ClusterOptions } from './connections/cluster_options.js';
import { createStoreDial, type StoreProtocol } from './connections/dialling.js';

export interface ConnectOptions extends ClusterOptions {
  /** The keyspace to work in; default: `default`. */
  readonly keyspace?: string | undefined;
  /** The time of connect() itself; default 10 s. */
  readonly connectTimeoutMs?: number | undefined;
  /** Operations that may be in flight; further ones wait. Default 4,096. */
  readonly inFlightOps?: number | undefined;
  /** Bytes of the operations in flight. Default 64 MiB. */
  readonly inFlightBytes?: number | undefined;
  /** Bytes that may wait, with 1 KiB for each operation. Beyond it: CLIENT_OVERLOADED. Default 256 MiB. */
  readonly waitingBytes?: number | undefined;
  /**
   * The number of operations that may wait. If it is given, `waitingBytes` has no default limit.
   * @deprecated Use `waitingBytes`, which bounds memory.
   */
  readonly waitingOps?: number | undefined;
  /**
   * `tcp` (the default): frames over a connection of their own. `grpc`: the same in an HTTP/2 stream, for
   * networks that let nothing else through.
   */
  readonly storeProtocol?: StoreProtocol | undefined;
  /** For clients that run in a store's process. */
  readonly ownStore?: OwnStore | undefined;
}

export const connectOptionNames: ReadonlySet<string> = new Set([
  'placement',
  'keyspace',
  'timeoutMs',
  'connectTimeoutMs',
  'token',
  'clusterId',
  'inFlightOps',
  'inFlightBytes',
  'waitingBytes',
  'waitingOps',
  'storeProtocol',
  'tls',
  'runtime',
  'dial',
  'ownStore',
]);

export interface KeyEntry extends DecodedRow {
  readonly key: Buffer;
}

export interface SwapResult {
  readonly swapped: boolean;
  /** The present value if it was not swapped; null: no value. */
  readonly current: Buffer | null;
}

const { noOptions } = check;
type Reject = OperationInit['reject'];

export interface WriteRequest {
  /** Revisions that the entries must have; 0: there must be no entry. */
  readonly checks?: readonly { readonly key: KeyLike; readonly revision: number }[];
  readonly mutations?: readonly ClientMutation[];
  /** Ask what each mutation found. */
  readonly report?: boolean;
  /** The revision of this write will be greater than this one, which may be of any key. Default: 0. */
  readonly after?: number;
}

/** What became of a write: see write(). */
export type WriteAnswer =
  | { readonly ok: true; readonly revision: number; readonly findings: readonly Finding[] }
  /** Nothing took effect. */
  | {
      readonly ok: false;
      /** The keys of the checks that failed. */
      readonly conflicts: readonly Buffer[];
    };

/** The routing client: see the essay in index.ts. Every method throws or rejects with SkerryError only. */
export class SkerryClient {
  readonly #core: ClientCore;
  readonly #watches = new Signals<Watch>((watch, reason) => watch.abort(reason));

  private constructor(core: ClientCore) {
    this.#core = core;
  }

  /**
   * Finds the cluster and the keyspace. Then waits up to a second for the routes and a session, so that
   * operations no longer need placement.
   * @throws SkerryError PLACEMENT_UNAVAILABLE, KEYSPACE_NOT_FOUND, FAILED_PRECONDITION (no cluster yet),
   * INVALID_ARGUMENT
   */
  static async connect(options: ConnectOptions): Promise<SkerryClient> {
    check.checkOptionNames(options, connectOptionNames);
    const count = (value: number | undefined, field: string, fallback: number, max?: number): number =>
      value === undefined ? fallback : check.validatePositiveInteger(value, field, max);
    // eslint-disable-next-line @typescript-eslint/no-deprecated -- this implements the option
    const waitingOps = count(options.waitingOps, 'waitingOps', Infinity);
    const waitingBytesDefault = waitingOps === Infinity ? limits.waitingBytesMax : Infinity;
    const checked = checkedOptions(options);
    const core = await ClientCore.connect({
      ...checked,
      keyspace: options.keyspace ?? 'default',
      connectTimeoutMs: check.validateTimeoutMs(options.connectTimeoutMs ?? limits.timeoutMsDefault),
      limits: {
        inFlightOps: count(options.inFlightOps, 'inFlightOps', limits.inFlightOpsMax, limits.inFlightOpsLimit),
        inFlightBytes: count(options.inFlightBytes, 'inFlightBytes', limits.inFlightBytesMax),
        waitingBytes: count(options.waitingBytes, 'waitingBytes', waitingBytesDefault),
        waitingOps,
      },
      dialStore: createStoreDial(options, checked.runtime),
      ownStore: options.ownStore,
    });
    return new SkerryClient(core);
  }

  get clusterId(): number {
    return this.#core.clusterId;
  }

  /** A new keyspace of the same name has another one. */
  get keyspaceId(): number {
    return this.#core.keyspace.keyspaceId;
  }

  /** Counts since connect(); for benchmarks and tests. */
  stats(): ClientStats {
    return this.#core.stats();
  }

  /** Resolves with the revision once it is durable on a majority. Do not change key and value until then. */
  set(key: KeyLike, value: ValueLike, options: SetOptions = noOptions): Promise<number> {
    return new Promise((resolve, reject) => {
      check.checkOptionNames(options, check.setOptionNames);
      const { tag = 0, expireInMs = 0 } = options;
      const mutation = wireMutation({ type: 'set', key, value, tag, expireInMs });
      this.#write(mutation, options, ({ revision }) => resolve(revision), reject);
    });
  }

  /** Removes a key; succeeds whether or not it has a value. Resolves with the revision of the write. */
  delete(key: KeyLike, options: OperationOptions = noOptions): Promise<number> {
    return new Promise((resolve, reject) => {
      check.checkOptionNames(options, check.writeOptionNames);
      this.#write({ kind: 'delete', key: check.keyOf(key) }, options, ({ revision }) => resolve(revision), reject);
    });
  }

  /** Replaces a value if the present one is as expected; null stands for "no value" on either side. */
  compareAndSwap(
    key: KeyLike,
    expected: ValueLike | null,
    value: ValueLike | null,
    options: OperationOptions = noOptions,
  ): Promise<SwapResult> {
    return new Promise((resolve, reject) => {
      check.checkOptionNames(options, check.writeOptionNames);
      const mutation = wireMutation({ type: 'compareAndSwap', key, expected, value });
      this.#write(mutation, options, ({ applied, current }) => resolve({ swapped: applied, current }), reject);
    });
  }

  // Called within a promise's executor, so that an exception becomes a rejection.
  #write(mutation: Mutation, options: OperationOptions, resolve: (result: WriteResult) => void, reject: Reject): void {
    const init = this.#init(mutation.key, bytesOfMutation(mutation), options, reject);
    this.#core.submit(new WriteOperation(init, noKeys, [mutation], resolve), options.signal);
  }

  /** The value of a key, or null. */
  get(key: KeyLike, options: ReadOptions = noOptions): Promise<Buffer | null> {
    return new Promise((resolve, reject) => {
      this.#getRow(key, options, (row) => resolve(row === null ? null : decodeRow(row).value), reject);
    });
  }

  /** The value of a key with its revision and expiry, or null. */
  getEntry(key: KeyLike, options: ReadOptions = noOptions): Promise<DecodedRow | null> {
    return new Promise((resolve, reject) => {
      this.#getRow(key, options, (row) => resolve(row === null ? null : decodeRow(row)), reject);
    });
  }

  /** At once, in the process of a store that can tell; else undefined. Valid until something else happens. */
  getEntryNow(key: Buffer): DecodedRow | null | undefined {
    const row = this.#core.getNow(key);
    return row === null || row === undefined ? row : decodeRow(row);
  }

  #getRow(key: KeyLike, options: ReadOptions, resolve: (row: Buffer | null) => void, reject: Reject): void {
    check.checkOptionNames(options, check.readOptionNames);
    const userKey = check.keyOf(key);
    const init = this.#init(userKey, userKey.length, options, reject);
    this.#core.submit(getOperation(init, userKey, resolve), options.signal);
  }

  /** Whether a key has a value. */
  exists(key: KeyLike, options: ReadOptions = noOptions): Promise<boolean> {
    return new Promise((resolve, reject) => {
      check.checkOptionNames(options, check.readOptionNames);
      const userKey = check.keyOf(key);
      const init = this.#init(userKey, userKey.length, options, reject);
      this.#core.submit(existsOperation(init, userKey, resolve), options.signal);
    });
  }

  #init(userKey: Buffer, bytes: number, options: ReadOptions, reject: Reject): OperationInit {
    return {
      key: this.#core.encodedKey(userKey),
      consistency: check.consistencyOf(options.consistency),
      deadlineMs: this.#deadlineMs(options),
      bytes,
      reject,
    };
  }

  #deadlineMs(options: OperationOptions): number {
    return check.computeDeadlineMs(this.#timeLimits(options), this.#core.runtime);
  }

  #timeLimits(options: OperationOptions): check.TimeLimits {
    return check.resolveTimeLimits(options, this.#core.timeoutMs, this.#core.runtime);
  }

  /** In the order of the keys; null: no value. Those of one shard are of one point in time, up to 16 MiB. */
  async batchGet(keys: readonly KeyLike[], options: ReadOptions = noOptions): Promise<(Buffer | null)[]> {
    return (await this.getEntries(keys, options)).map((entry) => entry?.value ?? null);
  }

  /** As batchGet, with revisions and expiries. */
  async getEntries(keys: readonly KeyLike[], options: ReadOptions = noOptions): Promise<(DecodedRow | null)[]> {
    check.checkOptionNames(options, check.readOptionNames);
    checkBatchSize(keys.length, 'keys');
    const userKeys = keys.map((key) => check.keyOf(key));
    const context = this.#batchContext(options);
    const distinct = new Map(userKeys.map((userKey) => [nameOf(userKey), userKey]));
    const items = [...distinct.values()].map((userKey) => itemOf(this.#core, userKey, userKey));
    const found = new Map<string, DecodedRow>();
    for (const { key, row } of await batchGet(context, items)) found.set(nameOf(key), decodeRow(Buffer.from(row)));
    return userKeys.map((userKey) => found.get(nameOf(userKey)) ?? null);
  }

  /** As getEntries(), of one moment over all shards. It keeps writers away for three round trips. */
  async getLocked(keys: readonly KeyLike[], options: OperationOptions = noOptions): Promise<(DecodedRow | null)[]> {
    check.checkOptionNames(options, check.writeOptionNames);
    checkBatchSize(keys.length, 'keys', true);
    const userKeys = keys.map((key) => check.keyOf(key));
    const items = userKeys.map((key) => itemOf(this.#core, key, null));
    const checks = userKeys.map((key) => ({ key, revision: anyRevision }));
    const context = this.#batchContext(options);
    const areTogether = (): boolean => this.#core.areTogether(items.map(({ encodedKey }) => encodedKey));
    for (;;) {
      const found: (DecodedRow | null)[][] = [];
      const read = async (): Promise<void> => void found.push(await this.getEntries(keys, options));
      await atomicWrite(context, items, { checks }, read);
      const last = found.at(-1);
      if (last !== undefined && !areTogether()) return last;
      // One shard reads them together, unless it has just been split.
      const entries = await this.getEntries(keys, options);
      if (areTogether()) return entries;
    }
  }

  /**
   * Writes several keys. Without `atomic`, each shard's part takes effect as a whole, and of several writes
   * to one key the last one counts. With `atomic`, everything takes effect or nothing does; `applied` is
   * false if a compareAndSwap failed.
   */
  async batchWrite(
    mutations: readonly ClientMutation[],
    options: BatchWriteOptions = noOptions,
  ): Promise<{ applied: boolean }> {
    check.checkOptionNames(options, check.batchWriteOptionNames);
    const atomic = options.atomic ?? false;
    checkBatchSize(mutations.length, 'mutations', atomic);
    const all = mutations.map((mutation) => this.#batchItem(mutation, atomic));
    if (atomic) check.checkCommandBytes(all);
    const items = atomic ? all : [...new Map(all.map((item) => [nameOf(item.encodedKey), item])).values()];
    if (items.length === 0) return { applied: true };
    const context = this.#batchContext(options);
    const { applied } = await (atomic ? atomicWrite(context, items, {}) : batchWrite(context, items));
    return { applied };
  }

  /**
   * Writes if all checks hold, as a whole, at one moment and once. Keys of one shard take one round trip,
   * keys of several take two. Without mutations it says whether these entries were all there at one moment:
   * together with getEntries() that is a consistent read. `findings`, with `report`, has one item for each
   * mutation.
   * @throws SkerryError FAILED_PRECONDITION NOT_A_COUNTER, COUNTER_OVERFLOW: nothing took effect
   */
  async write(request: WriteRequest, options: OperationOptions = noOptions): Promise<WriteAnswer> {
    check.checkOptionNames(options, check.writeOptionNames);
    const { report = false } = request;
    const after = check.validateRevision(request.after ?? 0);
    const mutations = (request.mutations ?? []).map((mutation) => this.#batchItem(mutation, true));
    const checks = (request.checks ?? []).map(({ key, revision }) => ({
      key: check.keyOf(key),
      revision: check.validateRevision(revision),
    }));
    checkBatchSize(mutations.length + checks.length, 'mutations', true);
    const items = [...mutations, ...checks.map(({ key }) => itemOf(this.#core, key, null))];
    check.checkCommandBytes(items);
    if (items.length === 0) throw invalidArgument('mutations', 'BATCH_EMPTY', 'a write needs a mutation or a check');
    const context = this.#batchContext(options);
    const { applied, revision, findings, failedChecks } = await atomicWrite(context, items, { checks, report, after });
    if (applied) return { ok: true, revision, findings };
    return { ok: false, conflicts: failedChecks.flatMap((at) => checks[at]?.key ?? []) };
  }

  #batchItem(mutation: ClientMutation, atomic: boolean): BatchItem<Mutation> {
    if (!atomic && looks(mutation)) {
      throw invalidArgument('mutations', 'NEEDS_ATOMIC', `${mutation.type} in a batch needs { atomic: true }`);
    }
    const content = wireMutation(mutation);
    return itemOf(this.#core, content.key, content, bytesOfMutation(content));
  }

  #batchContext(options: ReadOptions): BatchContext {
    return {
      core: this.#core,
      consistency: check.consistencyOf(options.consistency),
      deadlineMs: this.#deadlineMs(options),
      signal: options.signal,
    };
  }

  /**
   * All rows, or those with a prefix or between bounds. In a range keyspace they come in the order of the
   * keys, in a hash keyspace in the order of the slots. There a prefix without a {hash tag} reads the whole
   * keyspace, unless `fullScan: false` forbids it.
   *
   * timeoutMs applies to each page, deadline to the whole scan.
   */
  async *scan(options: ScanOptions = noOptions): AsyncGenerator<KeyEntry, void, undefined> {
    check.checkOptionNames(options, check.scanOptionNames);
    const rows = scanRows(this.#core, {
      ...check.boundsOf(options),
      fullScan: options.fullScan ?? true,
      after: options.after === undefined ? undefined : check.keyBytesOf(options.after, 'after'),
      limit: options.limit === undefined ? Infinity : check.validatePositiveInteger(options.limit, 'limit'),
      reverse: options.reverse ?? false,
      keysOnly: options.keysOnly ?? false,
      pageSize: check.validatePositiveInteger(options.pageSize ?? limits.scanPageRowsDefault, 'pageSize', scanRowsMax),
      consistency: check.consistencyOf(options.consistency),
      time: this.#timeLimits(options),
      signal: options.signal,
    });
    for await (const { key, row } of rows) yield { key, ...decodeRow(row) };
  }

  /** The shards of the keyspace in their order, as far as this client knows. */
  shards(): readonly KnownShard[] {
    return this.#core.shards();
  }

  /** The id of the shard that has a key, as far as this client knows; 0: it does not. */
  shardOf(key: KeyLike): number {
    return this.#core.shardOf(check.keyOf(key))?.shardId ?? 0;
  }

  /** The store that leads the shard of a key, as far as this client knows; 0: it does not. */
  leaderOf(key: KeyLike): number {
    return this.#core.shardOf(check.keyOf(key))?.leaderStoreId ?? 0;
  }

  /**
   * A page of all entries of a shard as of one moment, for backups (src/backup). Bounds are encoded keys; the
   * shard is the one that holds the start.
   * @throws SkerryError FAILED_PRECONDITION VIEW_GONE: begin the shard anew
   */
  copyPage(request: CopyOp, options: OperationOptions = noOptions): Promise<CopyPage> {
    return new Promise((resolve, reject) => {
      check.checkOptionNames(options, check.writeOptionNames);
      const init = {
        key: request.startKey,
        consistency: check.consistencyOf(undefined),
        deadlineMs: this.#deadlineMs(options),
        bytes: 0,
        reject,
      };
      this.#core.submit(copyOperation(init, request, resolve), options.signal);
    });
  }

  /**
   * Tells the present state of a key, of several keys or of a range, then every change. See docs/client.md.
   * Nothing happens before the first next().
   * @throws SkerryError INVALID_ARGUMENT. The iteration itself ends with ABORTED, CLIENT_CLOSED,
   * KEYSPACE_NOT_FOUND, or once `timeoutMs` has passed with the last failure.
   */
  watch(
    what: KeyLike | readonly KeyLike[] | UserKeyRange,
    options: WatchOptions = noOptions,
  ): AsyncIterableIterator<readonly KeyChange[], undefined, undefined> {
    check.checkOptionNames(options, check.watchOptionNames);
    const waitTimeoutMs = options.timeoutMs === undefined ? Infinity : check.validateTimeoutMs(options.timeoutMs);
    const subject = subjectOf(what, options.sinceRevision, this.#core.keyspace.partitioning);
    const watch = new Watch(this.#core, subject, waitTimeoutMs);
    if (options.signal !== undefined) watch.follow(options.signal, this.#watches);
    return watch;
  }

  /**
   * Deletes all keys with a prefix, or between bounds. timeoutMs applies to the whole call.
   *
   * - The cost does not grow with the number of keys. Each shard's part takes effect as a whole and once, but
   *   one shard after the other. After an error some keys may be gone: call it again.
   * - It has no order with other writes to these keys: await earlier writes first, and this call before later
   *   ones.
   * - In a hash keyspace only a prefix with a whole {hash tag} is a range. Other prefixes need `fullScan`:
   *   then the whole keyspace is read, and the keys are deleted one by one.
   */
  async deleteRange(range: UserKeyRange, options: OperationOptions = noOptions): Promise<void> {
    const bounds = check.deletionBoundsOf(range);
    check.checkOptionNames(options, check.writeOptionNames);
    await deleteRange(this.#batchContext(options), bounds);
  }

  /** Resolves when writes over several shards have ended. For close(): else others wait for these keys. */
  settled(): Promise<void> {
    return this.#core.locks.settled();
  }

  /** settled() waits for this work, too. */
  track<T>(work: Promise<T>): Promise<T> {
    return this.#core.locks.track(work);
  }

  /** Closes all connections. Outstanding operations fail with CLIENT_CLOSED. Idempotent. */
  close(): void {
    this.#core.close();
  }
}

function checkBatchSize(size: number, field: string, atomic = false): void {
  const max = atomic ? limits.atomicBatchKeysMax : limits.batchKeysMax;
  if (size > max) throw invalidArgument(field, 'BATCH_TOO_LARGE', `${size} ${field}; at most ${max} are allowed`);
}
