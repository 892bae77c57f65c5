import { must } from '../../src/base/assert.js';
import type { Shard } from '../../src/net/gen/skerry/v1/meta.js';
import { dataRange, toEncodedKey } from '../../src/storage/keys.js';
import { loadSplitSamplesMin, loadSplitShareMin } from '../limits.js';
import { splitKeyAt } from './split_shard.js';

/**
 * Returns a key that divides the shard's requests, or null if a split would not spread them. `intervals` has
 * the engine keys that the store sampled in consecutive intervals, oldest first, as latin1 strings.
 *
 * The key is chosen from the earlier samples and verified with the later ones. No key divides the requests
 * for one hot key. A key that divided ascending keys a moment ago has all later requests on its right.
 */
export function findLoadSplitKey(shard: Shard, intervals: readonly (readonly string[])[]): Buffer | null {
  const range = dataRange(shard.keyspaceId, shard.startKey, shard.endKey);
  const [start, end] = [range.start.toString('latin1'), range.end.toString('latin1')];
  const samples = intervals.flat().filter((key) => key >= start && key < end);
  if (samples.length < loadSplitSamplesMin) return null;
  const later = samples.splice(samples.length >> 1);
  const earlier = samples.sort();
  const measureShare = (keys: readonly string[], splitKey: Buffer): number => {
    const bound = dataRange(shard.keyspaceId, splitKey, shard.endKey).start.toString('latin1');
    const left = keys.filter((key) => key < bound).length / keys.length;
    return Math.min(left, 1 - left);
  };
  // If the median is a hot key, the better split may be on either side of it.
  const median = must(earlier[earlier.length >> 1], 'a sample');
  const [best] = [median, earlier.find((key) => key > median) ?? median]
    .flatMap((key) => splitKeyAt(shard, toEncodedKey(Buffer.from(key, 'latin1'))) ?? [])
    .sort((a, b) => measureShare(earlier, b) - measureShare(earlier, a));
  return best !== undefined && measureShare(later, best) >= loadSplitShareMin ? best : null;
}
