import { hasPrefix, noKey, partitioningHash } from '../../../model/encoded_key.js';
import { isIndexRow } from '../../../model/index_rows.js';
import { type Footprint, rangeContains } from '../../../model/footprint.js';
import { scanRowsDefault, scanRowsMax } from '../../../base/limits.js';
import type { Check } from '../../../net/wire/kv_codec.js';
import { decodeRow, type DecodedRow } from '../../../net/wire/row_codec.js';
import type { CountOptions, KeyLike, ReadOptions, ScanOptions, UserKeyRange } from '../arguments.js';
import * as check from '../arguments.js';
import { invalidArgument, type SkerryError } from '../../errors.js';
import { type ClientMutation, isNotification, toWireMutation } from '../mutations.js';
import type { BatchContext } from '../router/batch.js';
import { encodedRange, rangeAfterKey } from '../router/range_scan.js';
import type { Ticket } from '../router/ticket.js';
import type { PrefixedSpan } from './commit_plan.js';
import { CountedRange, type RangeRead, readPages, ScannedRange } from './range_reads.js';
import { ReadSet } from './read_set.js';
import {
  type BufferedKey,
  type BufferedMutation,
  combinedMutation,
  existsAfter,
  needsStoredRow,
  rowAfter,
  WriteBuffer,
} from './write_buffer.js';

export interface TransactionReadOptions {
  /**
   * If false, the commit does not validate this read. Use it only if a validated key changes whenever the
   * data does. Default: true.
   */
  readonly validate?: boolean | undefined;
}

export interface TransactionScanOptions
  extends
    TransactionReadOptions,
    UserKeyRange,
    Pick<ScanOptions, 'after' | 'limit' | 'reverse' | 'keysOnly' | 'pageSize'> {
  /** @internal See ScanOptions. */
  readonly hidesIndexRows?: boolean | undefined;
}

/** A condition that a retry cannot make true. */
export interface Requirement extends Check {
  readonly error: () => SkerryError;
}

/**
 * One attempt of a transaction of the byte-level client. Reads go to the stores and see the transaction's own
 * writes, which are buffered until the commit. An entry that the transaction has written has revision 0.
 */
export type RawTransaction = Pick<
  TransactionAttempt,
  | 'prefetch'
  | 'getEntry'
  | 'getEntries'
  | 'scan'
  | 'count'
  | 'add'
  | 'require'
  | 'checkOpen'
  | 'savepoint'
  | 'rollBackTo'
  | 'releaseSavepoints'
  | 'declareConsistent'
  | 'requireValidation'
  | 'dependOn'
  | 'abandon'
  | 'roundTrips'
  | 'bufferedBytes'
  | 'ticket'
>;

/** Implements RawTransaction, and gives the runner access to the read set and the buffered writes. */
export class TransactionAttempt {
  readonly reads: ReadSet;
  readonly requirements: Requirement[] = [];
  /** The ticket with which the attempt commits its writes. */
  ticket: Ticket | undefined;
  /** The calls that are reading. A scan counts only while it fetches its next entry. */
  readsInFlight = 0;
  readonly #context: BatchContext;
  readonly #writes = new WriteBuffer();
  #state: 'open' | 'ended' | 'abandoned' = 'open';

  constructor(context: BatchContext) {
    this.#context = context;
    this.reads = new ReadSet(context);
  }

  /** The number of reads and scanned pages that have gone to the stores. */
  get roundTrips(): number {
    return this.reads.roundTrips;
  }

  /** The memory that the buffered writes hold. */
  get bufferedBytes(): number {
    return this.#writes.heldBytes;
  }

  /** Fetches keys in one round trip. They join the read set only when the transaction reads them. */
  async prefetch(keys: readonly KeyLike[]): Promise<void> {
    this.checkOpen();
    await this.#track(this.reads.prefetch(keys.map((key) => check.validateKey(key))));
  }

  async #track<T>(read: Promise<T>): Promise<T> {
    this.readsInFlight++;
    try {
      return await read;
    } finally {
      this.readsInFlight--;
    }
  }

  async getEntry(key: KeyLike, options?: TransactionReadOptions): Promise<DecodedRow | null> {
    return (await this.getEntries([key], options))[0] ?? null;
  }

  async getEntries(keys: readonly KeyLike[], options: TransactionReadOptions = {}): Promise<(DecodedRow | null)[]> {
    this.checkOpen();
    check.rejectMaxStaleness(options);
    const { validate = true } = options;
    const requested = keys.map((one) => {
      const key = check.validateKey(one);
      const name = this.reads.toMapKey(key);
      return { key, name, buffered: this.#writes.keys.get(name) };
    });
    const stored = requested.filter(({ buffered }) => needsStoredRow(buffered));
    const storedKeys = stored.map(({ key }) => key);
    let rows: readonly (DecodedRow | null)[] = [];
    if (validate) {
      await this.#track(this.reads.prefetch(storedKeys));
      rows = stored.map(({ name }) => this.reads.use(name));
    } else if (stored.length > 0) rows = (await this.#track(this.reads.fetch(storedKeys))).rows;
    let next = 0;
    return requested.map(({ buffered }) => {
      const row = needsStoredRow(buffered) ? (rows[next++] ?? null) : null;
      const seen = buffered === undefined ? row : rowAfter(buffered, row, this.#context.core.clusterTimeMs());
      return seen === null ? null : copyRow(seen);
    });
  }

  /** Scans like SkerryClient.scan(). Only the part of the range that the caller consumes is validated. */
  async *scan(options: TransactionScanOptions = {}): AsyncGenerator<DecodedRow & { key: Buffer }, void, undefined> {
    this.checkOpen();
    check.rejectMaxStaleness(options);
    const { reverse = false, keysOnly = false, validate = true } = options;
    let left = options.limit === undefined ? Infinity : check.validatePositiveInteger(options.limit, 'limit');
    const pageSize = check.validatePositiveInteger(options.pageSize ?? scanRowsDefault, 'pageSize', scanRowsMax);
    const span = this.#toSpan(options);
    if (span === null) return;
    const buffered = reverse ? this.#bufferedKeysInRange(span) : this.#bufferedKeysInRange(span).reverse();
    const pages = { reverse, keysOnly, pageSize: Math.min(pageSize, left + buffered.length) };
    const range = new ScannedRange(this.#context.core.keyspace.partitioning, span, reverse);
    if (validate) this.reads.addRange(range);
    for await (const [key, stored, own] of this.#merge(range, buffered, pages, validate)) {
      const row = own === undefined ? stored : this.#visibleRow(own, stored, keysOnly);
      // The pages grow while the scan skips deleted rows, or each of them could cost a round trip.
      if (row === null && stored !== null) pages.pageSize = Math.min(pages.pageSize + 1, scanRowsMax);
      if (row === null) continue;
      yield { ...(own === undefined ? row : copyRow(row)), key: Buffer.from(key) };
      if (--left === 0) return;
      this.checkOpen();
    }
  }

  /** Merges the stored rows with `buffered`, which is sorted against the direction of the scan. */
  async *#merge(
    range: ScannedRange,
    buffered: BufferedKey[],
    options: Parameters<typeof readPages>[2],
    validate: boolean,
  ): AsyncGenerator<[key: Buffer, stored: DecodedRow | null, own: BufferedKey | undefined], void, undefined> {
    const pages = readPages(this.#context, range.requested, options);
    for (;;) {
      const { done, value: page } = await this.#track(pages.next());
      if (done === true) break;
      this.reads.roundTrips++;
      // A page that is filtered by a prefix is read in several steps.
      this.reads.responses += range.requested.prefix.length > 0 ? Infinity : 1;
      for (const view of page.rows) {
        // A view would keep the whole page in memory.
        const found = { key: Buffer.from(view.key), row: Buffer.from(view.row) };
        if (validate) range.add(found);
        const name = buffered.length === 0 ? '' : this.reads.toMapKey(found.key);
        let own = buffered.at(-1);
        for (; own !== undefined && own.name !== name && own.name < name !== options.reverse; own = buffered.at(-1)) {
          yield [own.key, null, buffered.pop()];
        }
        yield [found.key, decodeRow(found.row), own?.name === name ? buffered.pop() : undefined];
      }
    }
    range.isComplete = true;
    for (const own of buffered.reverse()) yield [own.key, null, own];
  }

  #visibleRow(own: BufferedKey, stored: DecodedRow | null, keysOnly: boolean): DecodedRow | null {
    const timeMs = this.#context.core.clusterTimeMs();
    if (!keysOnly) return rowAfter(own, stored, timeMs);
    // The stored value was not read, so a counter operation cannot be applied to it.
    return existsAfter(own, stored !== null) ? (rowAfter(own, null, timeMs) ?? stored) : null;
  }

  /** Counts like SkerryClient.count(). */
  async count(options: TransactionReadOptions & Omit<CountOptions, keyof ReadOptions> = {}): Promise<number> {
    this.checkOpen();
    check.rejectMaxStaleness(options);
    const below = check.toKeyBytes(options.below ?? '', 'below');
    const span = this.#toSpan(options);
    if (span === null) return 0;
    const buffered = this.#bufferedKeysInRange(span).filter(({ key }) => below.length === 0 || key.compare(below) < 0);
    const { validate = true } = options;
    // A count of an earlier attempt may be reused only if it is validated.
    const counting = validate ? this.reads.count(span, below) : CountedRange.read(this.#context, span, below);
    const [range] = await this.#track(Promise.all([counting, this.reads.prefetch(buffered.map(({ key }) => key))]));
    if (validate) this.reads.addRange(range);
    this.reads.roundTrips++;
    this.reads.responses = Infinity;
    return buffered.reduce((count, own) => {
      const isStored = this.reads.use(own.name) !== null;
      return count + Number(existsAfter(own, isStored)) - Number(isStored);
    }, range.entries);
  }

  /** Buffers a mutation. */
  add(mutation: ClientMutation): void {
    this.checkOpen();
    const wire = toWireMutation(mutation);
    if (wire.kind === 'swap' || wire.kind === 'deleteRange') {
      const message = 'a transaction does not support compareAndSwap: read the key, and then set it';
      throw invalidArgument('mutations', 'UNKNOWN_VALUE', message);
    }
    this.#writes.add(this.reads.toMapKey(wire.key), wire);
  }

  /** Makes the transaction fail with `error()`, without a retry, unless the key has this revision at commit. */
  require(key: KeyLike, revision: number, error: () => SkerryError): void {
    this.checkOpen();
    this.requirements.push({ key: check.validateKey(key), revision: check.validateRevision(revision), error });
  }

  /** Returns a point to which rollBackTo() can undo the writes. Reads stay in the read set. */
  savepoint(): number {
    return this.#writes.savepoint();
  }

  rollBackTo(savepoint: number): void {
    this.#writes.rollBackTo(savepoint);
  }

  /** Invalidates all savepoints, and frees the overwritten values that they retain. */
  releaseSavepoints(): void {
    this.#writes.releaseSavepoints();
  }

  /**
   * Declares that the reads so far are consistent because of how the caller's data is written. A
   * transaction that writes nothing then needs no validation.
   */
  declareConsistent(): void {
    if (!this.reads.hasAssumedRows) this.reads.responses = Math.min(this.reads.responses, 1);
  }

  /** Makes a transaction that writes nothing validate even the reads of a single response. */
  requireValidation(): void {
    this.reads.responses = Infinity;
  }

  /** Adds a read that was made outside the transaction to those that the commit validates. */
  dependOn(read: RangeRead): void {
    this.reads.addRange(read);
  }

  /** Rejects further calls. A call that was not awaited would otherwise be lost silently. */
  end(): void {
    if (this.#state === 'open') this.#state = 'ended';
  }

  /**
   * Marks an attempt that will not commit because functions that were not awaited still use it.
   * Their calls stay allowed, because an exception in one of them would end the process.
   */
  abandon(): void {
    this.#state = 'abandoned';
  }

  /** Returns one mutation for each written key. */
  async mutations(): Promise<BufferedMutation[]> {
    const all = [...this.#writes.keys.values()];
    const ranges = this.reads.footprintRanges(false);
    // A range lock does not keep an entry from expiring before a mutation that depends on it is applied. Such
    // an entry gets a check of its own, which is evaluated together with the mutation.
    const isInRange = ({ name }: BufferedKey): boolean => ranges.some((range) => rangeContains(range, name));
    const unknown = all.filter((own) => needsStoredRow(own) && (own.mutations.length > 1 || isInRange(own)));
    if (unknown.length > 0) await this.reads.prefetch(unknown.map(({ key }) => key));
    for (const { name } of unknown) this.reads.use(name);
    return all.map((own) => {
      const [first, second] = own.mutations;
      if (first !== undefined && second === undefined) return first;
      const stored = needsStoredRow(own) ? this.reads.use(own.name) : null;
      return combinedMutation(own, stored, this.#context.core.clusterTimeMs());
    });
  }

  /** See ReadSet.footprintRanges() for `wholeRanges`. */
  footprint(wholeRanges: boolean): Footprint {
    const ranges = this.reads.footprintRanges(wholeRanges);
    const writes = new Set<string>();
    // The reservation of a notification key would delay the other enqueues that share it.
    for (const { name, last } of this.#writes.keys.values()) if (!isNotification(last)) writes.add(name);
    return { reads: new Set(this.reads.keys.keys()), ranges, writes };
  }

  #toSpan(options: TransactionScanOptions): PrefixedSpan | null {
    const { core } = this.#context;
    const { partitioning } = core.keyspace;
    const bounds = { ...check.parseBounds(options), fullScan: options.fullScan ?? true };
    let span = encodedRange(partitioning, bounds);
    if (span !== null && options.after !== undefined) {
      span = rangeAfterKey(span, core.encodedKey(check.toKeyBytes(options.after, 'after')), options.reverse ?? false);
    }
    // In an ordered keyspace, the span already excludes the keys without the prefix.
    const prefix = partitioning === partitioningHash ? bounds.prefix : noKey;
    return span === null ? null : { ...span, prefix, hidesIndexRows: options.hidesIndexRows };
  }

  #bufferedKeysInRange({ startKey, endKey, prefix, hidesIndexRows = false }: PrefixedSpan): BufferedKey[] {
    const found = this.#writes.inRange(startKey.toString('latin1'), endKey.toString('latin1'));
    const shown = hidesIndexRows ? found.filter(({ key }) => !isIndexRow(key)) : found;
    return prefix.length === 0 ? shown : shown.filter(({ key }) => hasPrefix(key, prefix));
  }

  /** @throws SkerryError INVALID_ARGUMENT if the attempt has ended */
  checkOpen(): void {
    if (this.#state !== 'ended') return;
    const message = 'the transaction has ended: await all of its calls before the callback returns';
    throw invalidArgument('transaction', 'TRANSACTION_ENDED', message);
  }
}

/** The caller may modify what it reads, and the attempt still needs the original. */
function copyRow(row: DecodedRow): DecodedRow {
  return { ...row, value: Buffer.from(row.value) };
}
