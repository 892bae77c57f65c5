import { keyAfter } from '../../../model/encoded_key.js';
import type { KeyEntry, ReadOptions } from '../../../client/index.js';
import { readSnapshot, type Source } from '../data/snapshot_read.js';
import { DenoKvError } from '../data/values.js';
import { listBatchDefault, rangeEntriesMax } from '../limits.js';
import { decodeKey, encodeKey, type KvKey } from './key_codec.js';
import type { KvEntry, KvListIterator, KvListOptions, KvListSelector, KvReadOptions } from './types.js';

/**
 * Maps Deno's consistency levels to read options.
 * @throws DenoKvError
 */
export function toReadOptions({ consistency = 'strong' }: KvReadOptions): ReadOptions {
  switch (consistency) {
    case 'strong':
      return {};
    case 'eventual':
      return { consistency: 'stale' };
    default:
      throw new DenoKvError('consistency must be "strong" or "eventual"');
  }
}

interface Bounds {
  start: Buffer;
  end: Buffer;
}

/** @throws DenoKvError */
function resolveBounds({ prefix, start, end }: { readonly [name in 'prefix' | 'start' | 'end']?: KvKey }): Bounds {
  if (prefix === undefined) {
    if (start === undefined || end === undefined)
      throw new DenoKvError('a list selector needs a prefix, or a start and an end');
    const bounds = { start: encodeKey(start), end: encodeKey(end) };
    if (bounds.start.compare(bounds.end) > 0) throw new DenoKvError('the start of a list is greater than its end');
    return bounds;
  }
  const encodedPrefix = encodeKey(prefix);
  const checkWithinPrefix = (key: Buffer): Buffer => {
    if (key.length > encodedPrefix.length && key.subarray(0, encodedPrefix.length).equals(encodedPrefix)) return key;
    throw new DenoKvError('the start or end of a list must be within its prefix');
  };
  if (start !== undefined && end !== undefined)
    throw new DenoKvError('a list selector with a prefix cannot have both a start and an end');
  return {
    start: start === undefined ? keyAfter(encodedPrefix) : checkWithinPrefix(encodeKey(start)),
    end: end === undefined ? Buffer.concat([encodedPrefix, Buffer.of(0xff)]) : checkWithinPrefix(encodeKey(end)),
  };
}

/**
 * Reads a range in batches. Each batch is one readSnapshot() call. As in Deno, the iterator has no return(),
 * so a list continues after a loop over it was left early.
 */
export class KvList<T> implements KvListIterator<T> {
  readonly #rows: AsyncGenerator<KeyEntry, boolean, undefined>;
  readonly #toEntry: (row: KeyEntry) => KvEntry<T>;
  /** The key of the last entry returned. It is null before the first read and empty at the end. */
  #last: Buffer | null;
  /** The remaining limit. */
  #left: number;

  constructor(
    source: Source,
    selector: KvListSelector,
    options: KvListOptions,
    toEntry: (row: KeyEntry) => KvEntry<T>,
  ) {
    const { limit = Infinity, batchSize = Math.min(limit, listBatchDefault) } = options;
    if (limit !== Infinity && !isCount(limit, Infinity)) throw new DenoKvError('limit must be a positive integer');
    if (!isCount(batchSize, rangeEntriesMax))
      throw new DenoKvError(`batchSize must be an integer from 1 to ${rangeEntriesMax}`);
    this.#last = options.cursor ? Buffer.from(options.cursor, 'base64url') : null;
    this.#left = limit;
    this.#rows = readRows(source, resolveBounds(selector), this.#last, { ...options, limit, batchSize });
    this.#toEntry = toEntry;
  }

  get cursor(): string {
    if (this.#last === null) throw new DenoKvError('the cursor is not available before the first call of next()');
    return this.#last.toString('base64url');
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  async next(): Promise<IteratorResult<KvEntry<T>, undefined>> {
    const next = await this.#rows.next();
    if (next.done === true) {
      if (next.value && this.#left > 0) this.#last = Buffer.alloc(0);
      return { done: true, value: undefined };
    }
    this.#left--;
    this.#last = next.value.key;
    return { done: false, value: this.#toEntry(next.value) };
  }
}

/** Returns true on completion. If the caller continues after an error, the return value is undefined. */
async function* readRows(
  source: Source,
  { start, end }: Bounds,
  after: Buffer | null,
  options: KvListOptions & { readonly limit: number; readonly batchSize: number },
): AsyncGenerator<KeyEntry, boolean, undefined> {
  const { batchSize } = options;
  const reverse = options.reverse === true;
  const read = toReadOptions(options);
  const resumeAfter = (last: Buffer): void => {
    if (reverse) end = last;
    else start = keyAfter(last);
  };
  if (after !== null) {
    if (decodeKey(after).length === 0 || after.compare(start) < 0 || after.compare(end) >= 0) {
      throw new DenoKvError('the cursor belongs to a different list selector');
    }
    resumeAfter(after);
  }
  for (let left = options.limit; left > 0 && start.compare(end) < 0;) {
    const limit = Math.min(batchSize, left);
    const [rows = []] = await readSnapshot(source, [{ start, end, limit, reverse }], read);
    yield* rows;
    const last = rows.at(-1);
    if (rows.length < limit || last === undefined) return true;
    left -= rows.length;
    resumeAfter(last.key);
  }
  return true;
}

function isCount(value: unknown, max: number): boolean {
  return Number.isSafeInteger(value) && Number(value) > 0 && Number(value) <= max;
}
