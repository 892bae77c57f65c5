import { type KeySpan, partitioningHash } from '../../../model/encoded_key.js';
import { scanRowsMax } from '../../../base/limits.js';
import { toError } from '../../../base/thrown.js';
import { countRowsBelow } from '../../../net/wire/kv_codec.js';
import type { KeyBounds, TimeLimits } from '../arguments.js';
import type { ClientCore } from '../client_core.js';
import { countedShardsMax } from '../../limits.js';
import type { CallAdmission, Lane, OnSilentShard } from './operation.js';
import { encodedRange, fetchPage, rangeAfter } from './range_scan.js';
import { stepThroughSpan } from './span_steps.js';

interface CountRequest extends KeyBounds {
  /** Unless it is empty, only user keys below this one are counted. */
  readonly below: Buffer;
  readonly consistency: number;
  readonly maxStalenessMs?: number | undefined;
  /** The timeout of each page, and the deadline of the whole count. */
  readonly time: TimeLimits;
  readonly signal: AbortSignal | undefined;
  readonly onSilentShard?: OnSilentShard | undefined;
  readonly lane?: Lane;
  readonly call?: CallAdmission | undefined;
}

/**
 * Counts the entries of a range, several shards at a time. Each request is a page of a scan that the store
 * counts instead of returning it, so its work is bounded.
 */
export async function countRows(core: ClientCore, request: CountRequest): Promise<number> {
  const { partitioning } = core.keyspace;
  const { below } = request;
  // In an ordered keyspace, the keys above the bound need not be read at all.
  const end = request.end.length === 0 && partitioning !== partitioningHash ? below : request.end;
  const range = encodedRange(partitioning, { ...request, end });
  return range === null ? 0 : countSpan(core, request, range);
}

/** Counts the entries in a span of encoded keys. */
export async function countSpan(
  core: ClientCore,
  request: Omit<CountRequest, 'start' | 'end' | 'fullScan'>,
  range: KeySpan,
): Promise<number> {
  const { below } = request;
  const pages = { ...request, reverse: false, keysOnly: true, pageSize: scanRowsMax, countBelow: below };
  let count = 0;
  let hasFailed = false;
  // The first failure ends the count, without waiting for the pages of other shards.
  return new Promise((resolve, reject) => {
    const countPage = async (rest: KeySpan, time: TimeLimits): Promise<KeySpan | null> => {
      const page = await fetchPage(core, { ...pages, time }, rest, Infinity).catch((error: unknown) => {
        hasFailed = true;
        reject(toError(error));
        throw error;
      });
      // A store of an earlier release returns the keys instead of their number.
      count += (page.count ?? 0) + countRowsBelow(page.rows, below);
      return hasFailed ? null : rangeAfter(page, rest, false);
    };
    stepThroughSpan(core, range, request, countedShardsMax, countPage).then(() => resolve(count), reject);
  });
}
