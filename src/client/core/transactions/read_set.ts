import type { FootprintRange } from '../../../model/footprint.js';
import { confirmReads, type UnconfirmedRead } from '../../../net/rpc/own_store.js';
import { commandOpsMax, scanBytesMax } from '../../../base/limits.js';
import { isIdempotencyKey } from '../../../net/wire/client_rows.js';
import { type ReadStamps, type Check, decodeReadStamps } from '../../../net/wire/kv_codec.js';
import { decodeRow, type DecodedRow } from '../../../net/wire/row_codec.js';
import { invalidArgument, type SkerryError } from '../../errors.js';
import { transactionKeysMax, transactionRangesMax, transactionReadBytesMax } from '../../limits.js';
import { type BatchContext, batchGet, toBatchItem } from '../router/batch.js';
import type { Lane } from '../router/operation.js';
import { getOperation } from '../router/repeatable_operations.js';
import { type PrefixedSpan, toFootprintRange } from './commit_plan.js';
import { CountedRange, type RangeRead } from './range_reads.js';

interface FetchedKey {
  readonly key: Buffer;
  readonly row: DecodedRow | null;
  readonly stamps?: ReadStamps | undefined;
}

interface FetchedRows {
  readonly rows: (DecodedRow | null)[];
  /** The stamps of the response that had each key. They are meaningful only for a missing key. */
  readonly stamps?: readonly (ReadStamps | undefined)[] | undefined;
}

/** The read set of a transaction. Keys are indexed by their encoded form as latin1 strings. */
export class ReadSet {
  /** The keys that the commit validates. */
  readonly keys = new Map<string, FetchedKey>();
  readonly ranges: RangeRead[] = [];
  /** The number of store responses that the reads came from. A single response is a consistent snapshot. */
  responses = 0;
  roundTrips = 0;
  hasAssumedRows = false;
  /**
   * After this many responses, the leaders need not confirm the reads of keys, because the transaction will
   * validate those anyway.
   */
  provisionalAfter: number | null = null;
  #hasProvisionalRows = false;
  /** The reads from this process's store. They are confirmed only if the transaction commits no write. */
  readonly #unconfirmed: UnconfirmedRead[] = [];
  readonly #context: BatchContext;
  /** Also contains prefetched keys that the transaction has not used. */
  readonly #fetched = new Map<string, FetchedKey>();
  #assumedCounts: readonly CountedRange[] = [];
  #bytes = 0;
  /** The keys in `#fetched` that count towards the limit. */
  #keyCount = 0;

  constructor(context: BatchContext) {
    this.#context = context;
  }

  toMapKey(key: Buffer): string {
    return this.#context.core.encodedKey(key).toString('latin1');
  }

  /** Supplies a row that the client already knows. It may be out of date, so it is always validated. */
  assume(key: Buffer, row: DecodedRow | null): void {
    this.#fetched.set(this.toMapKey(key), { key, row });
    this.responses = Infinity;
    this.hasAssumedRows = true;
  }

  /** Supplies the counts of an earlier attempt. Like all counts, they are validated if they are used. */
  assumeCounts(counts: readonly CountedRange[]): void {
    this.#assumedCounts = counts;
  }

  /** Counts the entries of a span. The caller adds the result to the read set. */
  async count(span: PrefixedSpan, below: Buffer): Promise<CountedRange> {
    const assumed = this.#assumedCounts.find((count) => count.matches(span, below));
    if (assumed === undefined) return CountedRange.read(this.#context, span, below);
    this.hasAssumedRows = true;
    return assumed;
  }

  async prefetch(keys: readonly Buffer[]): Promise<void> {
    const missing = keys.filter((key) => !this.#fetched.has(this.toMapKey(key)));
    if (missing.length === 0) return;
    const count = this.#keyCount + missing.filter((key) => !isIdempotencyKey(key)).length;
    if (count > transactionKeysMax) throw tooManyReads(`${transactionKeysMax} keys`);
    const { rows, stamps } = await this.fetch(missing, true);
    for (const [at, key] of missing.entries()) {
      const name = this.toMapKey(key);
      // If two reads of a key overlap, the first result stands, so that reads are repeatable.
      if (this.#fetched.has(name)) continue;
      // The check above does not see the reads that were in flight.
      if (!isIdempotencyKey(key) && ++this.#keyCount > transactionKeysMax)
        throw tooManyReads(`${transactionKeysMax} keys`);
      const row = rows[at] ?? null;
      this.#bytes += key.length + (row?.value.length ?? 0);
      if (this.#bytes > transactionReadBytesMax) throw tooManyReads(`${transactionReadBytesMax} bytes by key`);
      this.#fetched.set(name, { key, row, stamps: stamps?.[at] });
    }
  }

  /** Adds a prefetched key to the read set and returns its row. */
  use(name: string): DecodedRow | null {
    const fetched = this.#fetched.get(name);
    if (fetched !== undefined) this.keys.set(name, fetched);
    return fetched?.row ?? null;
  }

  /** Reads rows from the stores without remembering them. */
  async fetch(keys: readonly Buffer[], isValidated = false): Promise<FetchedRows> {
    this.roundTrips++;
    const turn = this.#waitForTurn(keys);
    if (turn !== null) await turn;
    const fetched = await this.#fetchRows(keys, isValidated);
    this.responses += fetched.isSnapshot ? 1 : Infinity;
    return fetched;
  }

  /**
   * The lane of the transaction's next request. After its first response it goes ahead of new calls, or many
   * concurrent transactions would all read and none would commit. The writes that the client made before the
   * transaction have left the queue by then, so they are not overtaken.
   */
  get lane(): Lane {
    const { lane } = this.#context;
    const hasReadRange = this.ranges.length > 0 && this.roundTrips > 0 && !this.hasAssumedRows;
    return lane === 'queued' && hasReadRange ? 'continued' : lane;
  }

  /**
   * Removes the keys of `checks` from the read set if all of `failed` can never pass again, because their
   * keys have had later revisions. That result holds whatever happens to the keys, so it needs no validation.
   */
  forgetFailedChecks(checks: readonly Check[], failed: readonly number[]): void {
    const isFinal = (check: Check | undefined): boolean =>
      check !== undefined &&
      check.revision !== 0 &&
      (this.keys.get(this.toMapKey(check.key))?.row?.revision ?? 0) > check.revision;
    if (failed.length === 0 || !failed.every((at) => isFinal(checks[at]))) return;
    for (const { key } of checks) this.keys.delete(this.toMapKey(key));
  }

  addRange(range: RangeRead): void {
    if (this.ranges.length === transactionRangesMax) throw tooManyReads(`${transactionRangesMax} ranges`);
    this.ranges.push(range);
  }

  checks(): Check[] {
    return Array.from(this.keys.values(), ({ key, row }) => ({ key, revision: row?.revision ?? 0 }));
  }

  /** With `whole`, the result includes the parts of ranges that a scan has not reached. */
  footprintRanges(whole: boolean): FootprintRange[] {
    return this.ranges.flatMap(({ requested, covered }) => (whole ? requested : covered) ?? []).map(toFootprintRange);
  }

  /**
   * Determines without locks whether the reads were all current at one point in time. Returns null if only
   * locks can tell.
   *
   * An entry with the same revision in two reads was unchanged between them. That does not hold for a missing
   * entry, which may have been created and deleted, unless the second read is itself a snapshot or the
   * stamps of the two reads show that the key was not written.
   */
  async isConsistent(): Promise<boolean | null> {
    const watched = this.ranges.filter(({ isWatched }) => isWatched === true);
    const isOneResponse = this.responses <= 1 && !this.#hasProvisionalRows;
    if (!isOneResponse && this.ranges.length > watched.length) return null;
    const areKeysConsistent =
      (isOneResponse && (await confirmReads(this.#unconfirmed))) || (await this.#areKeysUnchanged());
    if (areKeysConsistent !== true || watched.length === 0) return areKeysConsistent;
    return !(await Promise.all(watched.map((range) => range.isUnchanged(this.#context)))).includes(false);
  }

  async #areKeysUnchanged(): Promise<boolean | null> {
    const earlier = [...this.keys.values()];
    if (earlier.length === 0) return true;
    const keys = earlier.map(({ key }) => key);
    const lacksStamps = earlier.some(({ row, stamps }) => row === null && stamps === undefined);
    if (lacksStamps && keys.length > 1 && this.#context.core.findCommonShard(keys) === null) return null;
    const { rows, stamps, isSnapshot } = await this.#fetchRows(keys, false);
    if (earlier.some(({ row }, at) => rows[at]?.revision !== row?.revision)) return false;
    return isSnapshot || earlier.every((one, at) => one.row !== null || isUnwritten(one.stamps, stamps?.[at])) || null;
  }

  #waitForTurn(keys: readonly Buffer[]): Promise<void> | null {
    const { core, call, lane, deadlineMs } = this.#context;
    if (call?.isAdmitted !== false || lane !== 'queued' || !core.shedsLoad) return null;
    const names = keys.map((key) => this.toMapKey(key));
    return core.sharedReads.wait(names, deadlineMs);
  }

  /** `isSnapshot` is true if the rows certainly came in one response. A split or merge changes the route. */
  async #fetchRows(
    keys: readonly Buffer[],
    isValidated: boolean,
  ): Promise<FetchedRows & { readonly isSnapshot: boolean }> {
    const shard = keys.length === 1 || keys.length > commandOpsMax ? null : this.#context.core.findCommonShard(keys);
    const unconfirmed: UnconfirmedRead[] = [];
    let local = keys.length === 1 || shard !== null ? readOwnStore(this.#context.core, keys, unconfirmed) : null;
    if (local !== null && isValidated) this.#unconfirmed.push(...unconfirmed);
    else if (local !== null && !(await confirmReads(unconfirmed))) local = null;
    const isProvisional =
      local === null && isValidated && this.provisionalAfter !== null && this.responses >= this.provisionalAfter;
    this.#hasProvisionalRows ||= isProvisional;
    const { rows, stamps } = local ?? (await fetchRows(this.#context, keys, isProvisional || undefined));
    if (local === null && this.#context.lane === 'queued') this.#context.lane = 'continued';
    const isWhole = (): boolean => rows.reduce((sum, row) => sum + (row?.value.length ?? 0), 0) <= scanBytesMax;
    const isSnapshot =
      keys.length === 1 || (shard !== null && isWhole() && this.#context.core.findCommonShard(keys) === shard);
    return { rows, stamps, isSnapshot };
  }

  /** Whether a commit of these keys and of the ranges that were read takes no locks, by the route cache. */
  isOneShard(items: readonly { readonly key: Buffer }[]): boolean {
    return this.ranges.length === 0 && this.#context.core.findCommonShard(items.map(({ key }) => key)) !== null;
  }
}

/** Whether the keys that two reads have missed were also missing between them. */
export function isUnwritten(first: ReadStamps | undefined, second: ReadStamps | undefined): boolean {
  return first !== undefined && first.source === second?.source && second.write <= first.read;
}

/** Reads without a request if this process is the store that leads the keys and has them in memory. */
function readOwnStore(
  core: BatchContext['core'],
  keys: readonly Buffer[],
  unconfirmed: UnconfirmedRead[],
): FetchedRows | null {
  const rows: FetchedRows['rows'] = [];
  for (const key of keys) {
    const row = core.getNow(key, unconfirmed);
    if (row === undefined) return null;
    rows.push(row === null ? null : decodeRow(Buffer.from(row)));
  }
  return { rows };
}

async function fetchRows(
  context: BatchContext,
  keys: readonly Buffer[],
  isProvisional: true | undefined,
): Promise<FetchedRows> {
  const { core, consistency, maxStalenessMs, deadlineMs, signal, onSilentShard, lane, call } = context;
  const [first] = keys;
  if (first !== undefined && keys.length === 1) {
    return new Promise((resolve, reject) => {
      const init = { key: core.encodedKey(first), consistency, isProvisional, deadlineMs, bytes: first.length, reject };
      const operation = getOperation(init, first, (row) => resolve({ rows: [row === null ? null : decodeRow(row)] }));
      core.submit(operation, context);
    });
  }
  const names = keys.map((key) => key.toString('latin1'));
  const distinct = new Map(keys.map((key, at) => [names[at], toBatchItem(core, key, key)]));
  const found = new Map<string, DecodedRow>();
  const stamped = new Map<string, ReadStamps>();
  const onResponse: BatchContext['onResponse'] = ({ keys: covered, rows, body }) => {
    const stamps = rows.length < covered.length ? decodeReadStamps(body) : null;
    if (stamps !== null) for (const key of covered) stamped.set(key.toString('latin1'), stamps);
    return true;
  };
  // Spreading `context` into an object with another property would take a slow path of V8.
  const stamping = {
    core,
    consistency,
    maxStalenessMs,
    isProvisional,
    deadlineMs,
    signal,
    onSilentShard,
    lane,
    call,
    onResponse,
  };
  for (const { key, row } of await batchGet(stamping, [...distinct.values()])) {
    found.set(key.toString('latin1'), decodeRow(Buffer.from(row)));
  }
  return { rows: names.map((name) => found.get(name) ?? null), stamps: names.map((name) => stamped.get(name)) };
}

function tooManyReads(limit: string): SkerryError {
  const message = `a transaction can read at most ${limit}: split it, or read a snapshot instead`;
  return invalidArgument('keys', 'BATCH_TOO_LARGE', message);
}
