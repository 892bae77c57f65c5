import { createHash, type Hash } from 'node:crypto';
import { encodeKey, type KeySpan, keyAfter } from '../../../model/encoded_key.js';
import { scanRowsMax } from '../../../base/limits.js';
import { decodeRow } from '../../../net/wire/row_codec.js';
import type { KeyRow } from '../../../net/wire/kv_codec.js';
import type { BatchContext } from '../router/batch.js';
import { countSpan } from '../router/range_count.js';
import { fetchPage, rangeAfter, type ScanPageRequest } from '../router/range_scan.js';
import type { ScanPage } from '../router/repeatable_operations.js';
import type { PrefixedSpan } from './commit_plan.js';

/** A range read of a transaction. It is validated at commit, under a range lock. */
export interface RangeRead {
  /** The whole range that the caller asked for. */
  readonly requested: PrefixedSpan;
  /** The part on which the result depends, or null if nothing was read. */
  readonly covered: PrefixedSpan | null;
  /** The number of entries that validation has to read. */
  readonly entries: number;
  /** True if isUnchanged() also finds changes that were undone. Only a write then needs the lock. */
  readonly isWatched?: boolean;
  /** Reads the covered part again. */
  isUnchanged(context: BatchContext): Promise<boolean>;
}

/** Reads pages on demand. Prefetching would count as a second read of a range that needs only one. */
export async function* readPages(
  context: BatchContext,
  span: PrefixedSpan,
  options: Pick<ScanPageRequest, 'reverse' | 'keysOnly' | 'pageSize'>,
): AsyncGenerator<ScanPage, void, undefined> {
  const { core, consistency, signal, onSilentShard, lane, call } = context;
  const { prefix, hidesIndexRows } = span;
  for (let rest: KeySpan | null = span; rest !== null;) {
    const time = { timeoutMs: Infinity, endMs: context.deadlineMs };
    const request = { ...options, prefix, hidesIndexRows, consistency, time, signal, onSilentShard, lane, call };
    const page = await fetchPage(core, request, rest, Infinity);
    rest = rangeAfter(page, rest, options.reverse);
    yield page;
  }
}

/** A scan, remembered as a hash of its keys and revisions so that its size does not matter. */
export class ScannedRange implements RangeRead {
  readonly requested: PrefixedSpan;
  entries = 0;
  /** True once the scan has reached the end of the range. */
  isComplete = false;
  readonly #partitioning: number;
  readonly #reverse: boolean;
  readonly #hash = createHash('sha256');
  #lastKey: Buffer | null = null;

  constructor(partitioning: number, requested: PrefixedSpan, reverse: boolean) {
    this.#partitioning = partitioning;
    this.requested = requested;
    this.#reverse = reverse;
  }

  /** Records the next stored row. */
  add(row: KeyRow): void {
    hashRow(this.#hash, row);
    this.#lastKey = row.key;
    this.entries++;
  }

  get covered(): PrefixedSpan | null {
    if (this.isComplete) return this.requested;
    if (this.#lastKey === null) return null;
    const last = encodeKey(this.#partitioning, this.#lastKey);
    const bound = this.#reverse ? { startKey: last } : { endKey: keyAfter(last) };
    return { ...this.requested, ...bound };
  }

  async isUnchanged(context: BatchContext): Promise<boolean> {
    const { covered } = this;
    if (covered === null) return true;
    const hash = createHash('sha256');
    let entries = 0;
    for await (const { rows } of readPages(context, covered, {
      reverse: this.#reverse,
      keysOnly: true,
      pageSize: scanRowsMax,
    })) {
      for (const row of rows) hashRow(hash, row);
      entries += rows.length;
      if (entries > this.entries) return false;
    }
    return hash.digest().equals(this.#hash.copy().digest());
  }
}

function hashRow(hash: Hash, { key, row }: KeyRow): void {
  hash.update(`${key.length} ${decodeRow(row).revision} `).update(key);
}

/** A count. Only the number is validated, so writes to existing entries do not conflict with it. */
export class CountedRange implements RangeRead {
  readonly requested: PrefixedSpan;
  readonly covered: PrefixedSpan;
  readonly entries: number;
  /** True once a validation has found a different number. */
  hasChanged = false;
  readonly #below: Buffer;

  private constructor(span: PrefixedSpan, below: Buffer, entries: number) {
    this.requested = span;
    this.covered = span;
    this.#below = below;
    this.entries = entries;
  }

  static async read(context: BatchContext, span: PrefixedSpan, below: Buffer): Promise<CountedRange> {
    const { core, consistency, deadlineMs, signal, onSilentShard, lane, call } = context;
    const time = { timeoutMs: Infinity, endMs: deadlineMs };
    const { prefix, hidesIndexRows } = span;
    const entries = await countSpan(
      core,
      { prefix, hidesIndexRows, below, consistency, time, signal, onSilentShard, lane, call },
      span,
    );
    return new CountedRange(span, below, entries);
  }

  /** Whether this is the count of the same entries. */
  matches({ startKey, endKey, prefix, hidesIndexRows }: PrefixedSpan, below: Buffer): boolean {
    const own = this.covered;
    return (
      own.startKey.equals(startKey) &&
      own.endKey.equals(endKey) &&
      own.prefix.equals(prefix) &&
      own.hidesIndexRows === hidesIndexRows &&
      this.#below.equals(below)
    );
  }

  async isUnchanged(context: BatchContext): Promise<boolean> {
    const { entries } = await CountedRange.read(context, this.covered, this.#below);
    if (entries !== this.entries) this.hasChanged = true;
    return entries === this.entries;
  }
}
