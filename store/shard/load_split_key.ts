import { must } from '../../src/base/assert.js';
import type { Shard } from '../../src/gen/skerry/v1/meta.js';
import { dataRange, toEncodedKey } from '../../src/storage/keys.js';
import { loadSplitSamplesMin, loadSplitShareMin } from '../limits.js';
import { splitKeyAt } from './split_shard.js';

/** The engine key of a request, or the range of engine keys that a page of a scan covered, in latin1. */
export type SplitSample = string | { readonly start: string; readonly end: string };

const startOf = (sample: SplitSample): string => (typeof sample === 'string' ? sample : sample.start);

/**
 * Returns a key that divides the shard's requests, or null if a split would not spread them. `intervals` has
 * the samples of consecutive intervals, oldest first.
 *
 * The key is chosen from the earlier samples and verified with the later ones. No key divides the requests
 * for one hot key. A key that divided ascending keys a moment ago has all later requests on its right.
 *
 * A scan across the key would go to both halves, so it counts for neither. Otherwise scans of a whole shard
 * would split off a few keys again and again, and the rest would be as busy as before.
 */
export function findLoadSplitKey(shard: Shard, intervals: readonly (readonly SplitSample[])[]): Buffer | null {
  const range = dataRange(shard.keyspaceId, shard.startKey, shard.endKey);
  const [start, end] = [range.start.toString('latin1'), range.end.toString('latin1')];
  const samples = intervals.flat().filter((sample) => startOf(sample) >= start && startOf(sample) < end);
  if (samples.length < loadSplitSamplesMin) return null;
  const later = samples.splice(samples.length >> 1);
  const keys = samples.map(startOf).sort();
  const measureShare = (requests: readonly SplitSample[], splitKey: Buffer): number => {
    const bound = dataRange(shard.keyspaceId, splitKey, shard.endKey).start.toString('latin1');
    const right = requests.filter((sample) => startOf(sample) >= bound);
    const left = requests.filter(
      (sample) => startOf(sample) < bound && (typeof sample === 'string' || sample.end <= bound),
    );
    return Math.min(left.length, right.length) / requests.length;
  };
  // If the median is a hot key, the better split may be on either side of it.
  const median = must(keys[keys.length >> 1], 'a sample');
  const [best] = [median, keys.find((key) => key > median) ?? median]
    .flatMap((key) => splitKeyAt(shard, toEncodedKey(Buffer.from(key, 'latin1'))) ?? [])
    .sort((a, b) => measureShare(samples, b) - measureShare(samples, a));
  return best !== undefined && measureShare(later, best) >= loadSplitShareMin ? best : null;
}
