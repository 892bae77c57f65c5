import type { MemoryAccount } from '../../../base/memory_account.js';
import { endOfPrefix, toMapKey } from '../../../model/encoded_key.js';
import { keyBytesMax } from '../../../base/limits.js';
import type { KeyspaceClient } from '../../../client/core/keyspace_client.js';
import type { AbsenceWatch } from '../../../client/core/watch/absence_watch.js';
import type { ClientMutation, RawTransaction } from '../../../client/index.js';
import {
  argumentOverheadBytes,
  cachedRangeRowsMax,
  commandMemoryBytesMax,
  readAheadRowsMax,
  readAheadRowsMin,
  readAheadValueBytesMax,
  rowsInPlaceMax,
  scannedRowsMax,
} from '../limits.js';
import { RedisError, type Reply } from '../protocol/reply.js';
import { ElementCache, nameCollection } from './element_cache.js';
import { EmptyRanges, type NamedRange } from './empty_ranges.js';
import { MemoryBudget } from './memory_budget.js';
import type { RetainedElements } from './retained_elements.js';
import { isElementRow, type KeyedRow, type RedisRow } from './rows.js';
import { WriteAhead } from './write_ahead.js';

/**
 * The rows with a prefix, optionally limited to the range from `start` up to but excluding `end`. A scan of a
 * collection's elements must have a prefix.
 */
export interface RedisRowRange {
  readonly prefix?: Buffer | undefined;
  readonly start?: Buffer | undefined;
  readonly end?: Buffer | undefined;
  readonly reverse?: boolean | undefined;
  readonly keysOnly?: boolean | undefined;
  /** The expected number of rows needed. */
  readonly pageSize?: number | undefined;
}

export interface RowTransactionOptions {
  /** Receives the element prefixes of deleted collections. */
  readonly discard: (elements: Buffer) => void;
  /** Receives the sorted sets whose rank index a command found missing or incomplete. */
  readonly buildIndex?: ((key: Buffer, database: number) => void) | undefined;
  /** Counts what the commands retain from their reads. */
  readonly memory?: MemoryAccount | undefined;
  /** Supplies the elements that earlier batches have cached, and receives those of this one. */
  readonly retained?: RetainedElements | undefined;
  /**
   * Set for a command whose transaction was too large. The elements of new collections are then written
   * through this client, ahead of the commit.
   */
  readonly writeAheadClient?: KeyspaceClient | undefined;
}

/** Writes to a collection that are collected over several commands. */
export interface DeferredWrites {
  write(): Promise<void>;
}

/** A command that waits in a batch. */
export interface BatchedCommand {
  /** The arguments, if the command is a script. */
  readonly scriptArgs?: readonly Buffer[] | undefined;
}

type KeyRow = RedisRow & { readonly revision: number };

type ScannedRows = AsyncGenerator<KeyedRow, void, undefined>;

const unvalidated = { validate: false } as const;

/**
 * The view that a batch of commands has of one attempt of a client transaction.
 *
 * Every change to a collection also writes the row of its key. It is therefore enough to validate the key
 * rows, however many elements were read.
 */
export class RowTransaction {
  /** Tracks the memory of the elements that the current command retains. */
  memory: MemoryBudget;
  /** When the batch last resumed after Keys.pace(), on the monotonic clock. */
  resumedAtMs: number | null = null;
  /** If set, it is called with the key of each row that is about to be written. */
  beforeWrite: ((key: Buffer) => void) | null = null;
  /** If set, it collects the key rows that are written after they were read, as latin1 strings. */
  changedKeyRows: Set<string> | null = null;
  /** The commands of the batch that follow the current one. */
  laterCommands: readonly BatchedCommand[] = [];
  /** The value of the last pop that has read ahead, followed by the values of the next pops. */
  valuesAhead: readonly Buffer[] = [];
  /** The hash from which random pops take their elements, once there has been one. */
  popPoolStart: number | null = null;
  readonly #transaction: RawTransaction;
  readonly #batchMemory: MemoryAccount | undefined;
  readonly #discard: RowTransactionOptions['discard'];
  readonly #buildIndex: RowTransactionOptions['buildIndex'];
  readonly #writeAhead: WriteAhead | null;
  readonly #cache = new ElementCache();
  readonly #retained: RetainedElements | undefined;
  /** By element prefix, the revision of each collection's key row. It is 0 if this transaction has written to it. */
  readonly #revisions = new Map<string, number>();
  /** Caches the key rows that were read, including later writes. Most calls of a script use the same few. */
  readonly #keyRows = new Map<string, Promise<KeyRow | null>>();
  /** By element prefix. `writing` is set while the writes are in progress. */
  readonly #deferred = new Map<string, { readonly writes: DeferredWrites; writing: Promise<void> | null }>();
  /** Created by the first delete. */
  #emptyRanges: EmptyRanges | null = null;
  /** True if the transaction has popped an element, and the last one was small. */
  #readsAhead = false;
  /** The pops that the last read-ahead still covers. */
  #popsAhead = 0;
  /** The undo log of the state that the client's transaction does not hold. */
  readonly #undo: (() => void)[] = [];
  /** Callbacks that run after the commit. */
  readonly #effects: (() => void)[] = [];
  /** The memory of all rows written since the last savepoints were released, including overwritten ones. */
  #undoBytes = 0;
  #commands = 0;
  #hasWritten = false;
  /** The key that the commands have read last, the number of key reads, and whether an element was read. */
  #lastKey: string | null = null;
  #keyReads = 0;
  #hasReadElement = false;
  /** True if a command has read several rows, which must form a consistent snapshot. */
  #needsValidation = false;

  constructor(transaction: RawTransaction, options: RowTransactionOptions) {
    const { discard, buildIndex, writeAheadClient } = options;
    this.#buildIndex = buildIndex;
    this.#transaction = transaction;
    this.#batchMemory = options.memory;
    this.memory = new MemoryBudget(options.memory);
    this.#discard = discard;
    this.#retained = options.retained;
    this.#writeAhead = writeAheadClient === undefined ? null : new WriteAhead(writeAheadClient, transaction);
  }

  /** True if an earlier attempt of the command has exceeded a limit of transactions. */
  get isOversized(): boolean {
    return this.#writeAhead !== null;
  }

  /** The number of reads that have gone to the stores. */
  get roundTrips(): number {
    return this.#transaction.roundTrips;
  }

  /** Starts the next command. A MULTI transaction or a script counts as one command. */
  begin(laterCommands: readonly BatchedCommand[] = []): void {
    this.laterCommands = laterCommands;
    this.#commands++;
    this.memory = new MemoryBudget(this.#batchMemory);
    this.releaseSavepoints();
  }

  /** Runs a command. If it throws a RedisError, its changes are rolled back and the error is its reply. */
  async runAtomically(command: () => Reply | Promise<Reply>): Promise<Reply> {
    const savepoint = this.#transaction.savepoint();
    const effects = this.#effects.length;
    const undoSteps = this.#undo.length;
    const undoBytes = this.#undoBytes;
    try {
      return await command();
    } catch (error) {
      if (!(error instanceof RedisError)) throw error;
      this.#cache.clear();
      this.#keyRows.clear();
      for (const undo of this.#undo.splice(undoSteps).reverse()) undo();
      this.#emptyRanges?.clear();
      this.#transaction.rollBackTo(savepoint);
      this.#effects.length = effects;
      this.#undoBytes = Math.min(this.#undoBytes, undoBytes);
      return error;
    }
  }

  /** Frees the undo log. The changes made so far can no longer be rolled back. */
  releaseSavepoints(): void {
    this.#transaction.releaseSavepoints();
    this.#undo.length = 0;
    this.#undoBytes = 0;
  }

  /** Runs `undo` if the current command is rolled back. */
  onRollback(undo: () => void): void {
    this.#undo.push(undo);
  }

  /** Returns the deferred writes of the collection with this element prefix, and creates them if needed. */
  defer(elements: Buffer, create: () => DeferredWrites): DeferredWrites {
    const name = toMapKey(elements);
    const existing = this.#deferred.get(name);
    if (existing !== undefined) return existing.writes;
    const writes = create();
    this.#deferred.set(name, { writes, writing: null });
    this.onRollback(() => this.#deferred.delete(name));
    return writes;
  }

  /** Carries out the deferred writes of a collection. Call it before reading the rows that they change. */
  async writeDeferred(elements: Buffer): Promise<void> {
    const name = toMapKey(elements);
    const deferred = this.#deferred.get(name);
    if (deferred === undefined) return;
    deferred.writing ??= deferred.writes
      .write()
      .then(() => this.#removeDeferred(name))
      .finally(() => (deferred.writing = null));
    await deferred.writing;
  }

  #removeDeferred(name: string): void {
    const deferred = this.#deferred.get(name);
    if (deferred === undefined) return;
    this.#deferred.delete(name);
    this.onRollback(() => this.#deferred.set(name, deferred));
  }

  /** Call it after the last command, to carry out the deferred writes and those ahead of the commit. */
  async flush(): Promise<void> {
    if (this.#deferred.size > 0) {
      this.releaseSavepoints();
      await Promise.all(Array.from(this.#deferred.keys(), (name) => this.writeDeferred(Buffer.from(name, 'latin1'))));
    }
    if (this.#writeAhead !== null) await this.#writeAhead.flush();
  }

  /** Call it after flush(). It skips validation if there was only a single read, which is consistent. */
  end(): void {
    if (this.#commands === 1 && !this.#needsValidation) this.#transaction.declareConsistent();
  }

  /** Call it once the transaction has committed. `revision` is that of its writes, or 0 if there were none. */
  finish(revision: number): void {
    for (const [collection, read] of this.#revisions) {
      const cached = this.#cache.collections.get(collection);
      if (cached !== undefined && (read || revision) > 0) this.#retained?.put(collection, read || revision, cached);
    }
    for (const effect of this.#effects) effect();
  }

  /** Makes the transaction conflict unless the keys have stayed missing up to the commit. */
  requireAbsence(absence: AbsenceWatch): void {
    for (const read of absence.toReads()) this.#transaction.dependOn(read);
  }

  /** Prefetches key rows in one read. */
  load(keys: readonly Buffer[]): Promise<void> {
    return this.#transaction.prefetch(keys);
  }

  /** Reads a key row and adds it to the read set. Its revision is 0 if this transaction has written it. */
  read(key: Buffer): Promise<KeyRow | null> {
    const name = toMapKey(key);
    this.#needsValidation ||= this.#hasReadElement || (this.#lastKey !== null && this.#lastKey !== name);
    this.#lastKey = name;
    this.#keyReads++;
    const row = this.#keyRows.get(name) ?? this.#transaction.getEntry(key);
    this.#keyRows.set(name, row);
    return row;
  }

  /** Call it after reading the key row of a collection, with its element prefix and the revision of that row. */
  open(elements: Buffer, revision: number): void {
    if (this.#retained === undefined) return;
    const collection = toMapKey(elements);
    if (this.#revisions.has(collection)) return;
    this.#revisions.set(collection, revision);
    const cached = this.#retained.take(collection, revision);
    if (cached !== null) this.#cache.adopt(collection, cached);
  }

  /** Reads element rows. They are not added to the read set. */
  async elements(keys: readonly Buffer[]): Promise<(RedisRow | null)[]> {
    this.#needsValidation = true;
    return this.#readCached(keys);
  }

  async #readCached(keys: readonly Buffer[]): Promise<(RedisRow | null)[]> {
    if (keys.length > cachedRangeRowsMax) return this.#readStored(keys);
    const cache = this.#cache;
    const { version } = cache;
    const known = keys.map((key) => cache.get(key));
    const missing = keys.filter((_key, at) => known[at] === undefined);
    const found = missing.length === 0 ? [] : await this.#readStored(missing);
    for (const [at, key] of missing.entries()) cache.add(key, found[at] ?? null, version);
    let next = 0;
    return known.map((row) => (row === undefined ? (found[next++] ?? null) : row));
  }

  async #readStored(keys: readonly Buffer[]): Promise<(RedisRow | null)[]> {
    const writeAhead = this.#writeAhead;
    if (writeAhead === null) return this.#transaction.getEntries(keys, unvalidated);
    const others = keys.filter((key) => !writeAhead.has(key));
    const found = (await this.#transaction.getEntries(others, unvalidated)).reverse();
    return keys.map((key) => (writeAhead.has(key) ? writeAhead.get(key) : (found.pop() ?? null)));
  }

  /**
   * Reads an element that is about to be popped. From the second pop on, the same round trip also reads the
   * `following` elements, because a batch or script that pops twice usually continues.
   */
  async elementToPop(key: Buffer, following: (count: number) => readonly Buffer[]): Promise<RedisRow | null> {
    const readsAhead = this.#readsAhead && (this.#popsAhead-- <= 0 || this.#cache.get(key) === undefined);
    const count = Math.min(Math.max(this.laterCommands.length, readAheadRowsMin), readAheadRowsMax);
    const rows = await this.elements(readsAhead ? [key, ...following(count)] : [key]);
    const [row = null] = rows;
    this.#readsAhead = (row?.value.length ?? 0) <= readAheadValueBytesMax;
    if (!readsAhead) return row;
    this.valuesAhead = rows.flatMap((one) => one?.value ?? []);
    this.#popsAhead = count;
    return row;
  }

  /**
   * Reads the row of an element that is addressed by name. If a command reads nothing else and finds the
   * element, the key needs no validation: the element was present for as long as its collection existed. A
   * missing element does need it, because it may have been collected with a deleted collection. So does a
   * transaction in which another command reads the key.
   */
  async element(key: Buffer): Promise<RedisRow | null> {
    if (this.#writeAhead?.has(key) === true) return this.#writeAhead.get(key);
    const [found = null] = await this.#readCached([key]);
    this.#needsValidation ||= this.#hasReadElement || this.#keyReads > 1 || found === null;
    this.#hasReadElement = true;
    return found;
  }

  /**
   * Like scan(), through the cache. `collection` is the element prefix of the collection. The caller must not
   * write to the part of the range that the scan has yet to reach. `area` contains the range and limits the
   * read-ahead, which keeps it out of deleted rows that the storage engine would have to skip.
   */
  scanElements(
    collection: Buffer,
    range: RedisRowRange & { readonly prefix: Buffer },
    area: Pick<RedisRowRange, 'start' | 'end'> = {},
  ): ScannedRows {
    this.#needsValidation = true;
    const { prefix, reverse = false, keysOnly = false, pageSize = scannedRowsMax } = range;
    const bounds = { range: toNamedRange(prefix, range), area: toNamedRange(prefix, area) };
    return this.#cache.scan(
      { collection: toMapKey(collection), ...bounds, reverse, keysOnly, pageSize },
      (part, rows) => this.scan({ ...range, ...toBounds(part), pageSize: rows }),
    );
  }

  /** Scans rows in order, including the transaction's own writes. They are not added to the read set. */
  scan(range: RedisRowRange): ScannedRows {
    this.#needsValidation = true;
    const { prefix } = range;
    const isPlain = this.#deferred.size === 0 && this.#writeAhead === null && this.#emptyRanges === null;
    if (isPlain || prefix === undefined) return this.#scanStored(range);
    return this.#scanCollection(prefix, range);
  }

  /** Counts element rows. The store counts them, unless the result must include the transaction's writes. */
  countElements(range: Pick<RedisRowRange, 'start' | 'end'> & { readonly prefix: Buffer }): Promise<number> {
    if (this.#hasWritten) return countUpTo(Infinity, this.scan({ ...range, keysOnly: true, pageSize: scannedRowsMax }));
    this.#needsValidation = true;
    const { prefix, start, end } = range;
    return this.#transaction.count({ prefix, start: shorten(start), end: shorten(end), ...unvalidated });
  }

  #scanStored(range: RedisRowRange): ScannedRows {
    return this.#transaction.scan({ ...range, start: shorten(range.start), end: shorten(range.end), ...unvalidated });
  }

  async *#scanCollection(prefix: Buffer, range: RedisRowRange): ScannedRows {
    // A scan of the bare element prefix, as in COPY, includes the rows that deferred writes change.
    await this.writeDeferred(prefix);
    const { reverse = false } = range;
    const whole = toNamedRange(prefix, range);
    if (this.#writeAhead?.has(prefix) === true) {
      yield* this.#writeAhead.scan(prefix, whole, reverse);
      return;
    }
    const empty = this.#emptyRanges;
    const { start, end } = empty?.narrow(whole, reverse) ?? whole;
    if (start >= end) return;
    const version = empty?.version ?? 0;
    let isFirst = true;
    for await (const row of this.#scanStored({ ...range, ...toBounds({ start, end }) })) {
      if (isFirst) {
        const name = toMapKey(row.key);
        empty?.add(reverse ? { ...whole, start: `${name}\0` } : { ...whole, end: name }, version);
      }
      isFirst = false;
      yield row;
    }
    if (isFirst) empty?.add(whole, version);
  }

  /**
   * Scans rows in order. The transaction conflicts with any change to the scanned range. It must precede all
   * writes, because it does not see those that are deferred or written ahead.
   */
  scanValidated(range: RedisRowRange): ScannedRows {
    this.#needsValidation = true;
    return this.#transaction.scan(range);
  }

  /**
   * Buffers a write. A null row is a delete. For an element of a collection that the current command has
   * created, `newCollection` is the prefix of its elements.
   * @throws RedisError if the command's writes exceed the memory limit
   */
  set(key: Buffer, row: RedisRow | null, newCollection?: Buffer): void {
    this.#undoBytes += argumentOverheadBytes + key.length + (row?.value.length ?? 0);
    if (Math.max(this.#undoBytes, this.#writeAhead?.bytes ?? 0) > commandMemoryBytesMax) {
      throw new RedisError(
        `ERR the operation needs more than ${commandMemoryBytesMax} bytes of memory; split it into parts`,
      );
    }
    this.#hasWritten = true;
    this.beforeWrite?.(key);
    if (row === null) this.#emptyRanges ??= new EmptyRanges();
    else this.#emptyRanges?.fill(key);
    const writeAhead = this.#writeAhead;
    if (newCollection !== undefined) writeAhead?.addCollection(newCollection);
    if (writeAhead?.has(key) === true) {
      const previous = writeAhead.set(
        key,
        row && { key, value: row.value, tag: row.tag, expiresAtMs: row.expiresAtMs },
      );
      this.onRollback(() => writeAhead.set(key, previous));
    } else this.#transaction.add(toMutation(key, row));
    if (isElementRow(key)) this.#rememberElement(key, row, newCollection);
    else this.#rememberKeyRow(key, row);
  }

  #rememberElement(key: Buffer, row: RedisRow | null, newCollection: Buffer | undefined): void {
    const collection = nameCollection(key);
    if (this.#retained !== undefined) {
      if (newCollection !== undefined && !this.#revisions.has(collection))
        this.#cache.addEmpty(collection, toNamedRange(newCollection, {}));
      this.#revisions.set(collection, 0);
    }
    this.#cache.write(collection, key, row);
  }

  #rememberKeyRow(key: Buffer, row: RedisRow | null): void {
    const name = toMapKey(key);
    if (!this.#keyRows.has(name)) return;
    this.changedKeyRows?.add(name);
    const written = row && { value: row.value, tag: row.tag, expiresAtMs: row.expiresAtMs, revision: 0 };
    this.#keyRows.set(name, Promise.resolve(written));
  }

  delete(key: Buffer): void {
    this.set(key, null);
  }

  /** Returns whether to copy `copiedRows` to a new collection instead of changing `changedRows` in place. */
  prefersCopy(changedRows: number, copiedRows: number): boolean {
    return changedRows > rowsInPlaceMax && (copiedRows < changedRows || this.#writeAhead !== null);
  }

  /** Schedules the elements with this prefix for garbage collection after the commit. */
  discard(elements: Buffer): void {
    this.#removeDeferred(toMapKey(elements));
    this.afterCommit(() => this.#discard(elements));
  }

  /** Schedules the build of a sorted set's rank index after the commit. */
  requestIndex(key: Buffer, database: number): void {
    this.afterCommit(() => this.#buildIndex?.(key, database));
  }

  /** Runs `effect` after a successful commit, and never otherwise. */
  afterCommit(effect: () => void): void {
    this.#effects.push(effect);
  }
}

/** Returns an equivalent bound that the client accepts. No row is longer than keyBytesMax. */
function shorten(bound: Buffer | undefined): Buffer | undefined {
  return bound === undefined || bound.length <= keyBytesMax ? bound : endOfPrefix(bound.subarray(0, keyBytesMax));
}

function toNamedRange(prefix: Buffer, { start, end }: RedisRowRange): NamedRange {
  const prefixEnd = endOfPrefix(prefix);
  return {
    start: toMapKey(start !== undefined && start.compare(prefix) > 0 ? start : prefix),
    end: toMapKey(end !== undefined && end.compare(prefixEnd) < 0 ? end : prefixEnd),
  };
}

function toBounds({ start, end }: NamedRange): Pick<RedisRowRange, 'start' | 'end'> {
  return { start: Buffer.from(start, 'latin1'), end: Buffer.from(end, 'latin1') };
}

function toMutation(key: Buffer, row: RedisRow | null): ClientMutation & { readonly key: Buffer } {
  if (row === null) return { type: 'delete', key };
  const { value, tag, expiresAtMs } = row;
  return { type: 'set', key, value, tag, expiresAtMs };
}

/** Counts the items of an iterator, stopping at `limit`. */
export async function countUpTo(limit: number, found: AsyncIterator<unknown>): Promise<number> {
  let count = 0;
  while (count < limit && (await found.next()).done !== true) count++;
  return count;
}
