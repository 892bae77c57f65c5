import type { KeySpan } from '../../../model/encoded_key.js';
import { scanRowsMax } from '../../../base/limits.js';
import { toError } from '../../../base/thrown.js';
import { countRowsBelow } from '../../../net/wire/kv_codec.js';
import type { TimeLimits } from '../arguments.js';
import type { ClientCore } from '../client_core.js';
import { countedShardsMax } from '../../limits.js';
import { fetchPage, rangeAfter, type ScanPageRequest } from './range_scan.js';
import { stepThroughSpan } from './span_steps.js';

export interface CountRequest extends Omit<ScanPageRequest, 'reverse' | 'keysOnly' | 'pageSize' | 'countBelow'> {
  /** Unless it is empty, only user keys below this one are counted. */
  readonly below: Buffer;
}

/**
 * Counts the entries in a span of encoded keys, several shards at a time. Each request is a page of a scan that
 * the store counts instead of returning it, so its work is bounded. The pages are read at different times.
 */
export async function countSpan(core: ClientCore, request: CountRequest, range: KeySpan): Promise<number> {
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
      count += (page.count ?? 0) + countRowsBelow(page.rows, below);
      return hasFailed ? null : rangeAfter(page, rest, false);
    };
    stepThroughSpan(core, range, request, countedShardsMax, countPage).then(() => resolve(count), reject);
  });
}
