import { must } from '../../src/base/assert.js';
import type { Shard } from '../../src/gen/skerry/v1/meta.js';
import { dataRange, toEncodedKey } from '../../src/storage/keys.js';
import { loadSplitSamplesMin, loadSplitShareMin } from '../limits.js';
import { splitKeyAt } from './split_shard.js';

/** The engine key of a request, or the range of engine keys of a scan's page or of a small write, in latin1. */
export type SplitSample = string | { readonly start: string; readonly end: string; readonly isWrite?: true };

/** What each half pays for a commit that crosses the key, relative to its cost within one shard. */
const crossingCost = 4;
/** Commits may cross the median, so the sorted samples at these fractions are tried too. */
const candidateFractions = [0.45, 0.55, 0.4, 0.6, 0.3, 0.7];

const startOf = (sample: SplitSample): string => (typeof sample === 'string' ? sample : sample.start);

/**
 * Returns a key that divides the shard's requests, or null if a split would not spread them. `intervals` has
 * the samples of consecutive intervals, oldest first.
 *
 * The key is chosen from the earlier samples and verified with the later ones. No key divides the requests
 * for one hot key. A key that divided ascending keys a moment ago has all later requests on its right, so
 * several streams of such keys are divided between their prefixes instead.
 *
 * A scan across the key would go to both halves, so it counts for neither. Otherwise scans of a whole shard
 * would split off a few keys again and again, and the rest would be as busy as before. A write across the key
 * would need several entries, so it even counts against both.
 */
export function findLoadSplitKey(shard: Shard, intervals: readonly (readonly SplitSample[])[]): Buffer | null {
  const range = dataRange(shard.keyspaceId, shard.startKey, shard.endKey);
  const [start, end] = [range.start.toString('latin1'), range.end.toString('latin1')];
  const samples = intervals.flat().filter((sample) => startOf(sample) >= start && startOf(sample) < end);
  if (samples.length < loadSplitSamplesMin) return null;
  const later = samples.splice(samples.length >> 1);
  const keys = samples.map(startOf).sort();
  const measureSides = (requests: readonly SplitSample[], splitKey: Buffer): [left: number, right: number] => {
    const bound = dataRange(shard.keyspaceId, splitKey, shard.endKey).start.toString('latin1');
    const right = requests.filter((sample) => startOf(sample) >= bound);
    const left = requests.filter(
      (sample) => startOf(sample) < bound && (typeof sample === 'string' || sample.end <= bound),
    );
    const crossing = requests.filter(
      (sample) => typeof sample !== 'string' && sample.isWrite === true && sample.start < bound && sample.end > bound,
    );
    const penalty = (crossingCost - 1) * crossing.length;
    return [(left.length - penalty) / requests.length, (right.length - penalty) / requests.length];
  };
  const measureShare = (requests: readonly SplitSample[], key: Buffer): number =>
    Math.min(...measureSides(requests, key));
  const toSplitKeys = (key: string): Buffer | [] => splitKeyAt(shard, toEncodedKey(Buffer.from(key, 'latin1'))) ?? [];
  // If the median is a hot key, the better split may be on either side of it.
  const median = must(keys[keys.length >> 1], 'a sample');
  const others = candidateFractions.flatMap((fraction) => keys[Math.floor(fraction * keys.length)] ?? []);
  const [best] = [median, keys.find((key) => key > median) ?? median, ...others]
    .flatMap(toSplitKeys)
    .map((key) => ({ key, share: measureShare(samples, key) }))
    .sort((a, b) => b.share - a.share)
    .map(({ key }) => key);
  if (best !== undefined && measureShare(later, best) >= loadSplitShareMin) return best;
  const [gap] = findWidestGap(keys).flatMap(toSplitKeys);
  if (gap === undefined || measureShare(later, gap) < loadSplitShareMin) return null;
  // A busy range that is moving across the gap will soon be on one side, so the shares must be stable.
  return Math.abs(measureSides(samples, gap)[0] - measureSides(later, gap)[0]) < loadSplitShareMin ? gap : null;
}

/**
 * Returns the shortest key that separates two sorted keys and has enough keys on each side, if there is one.
 * It lies between two streams of ascending keys, each of which has its own prefix.
 */
function findWidestGap(keys: readonly string[]): [string] | [] {
  const sideMin = Math.ceil(loadSplitShareMin * keys.length);
  let shortest: string | undefined;
  for (let at = sideMin; at <= keys.length - sideMin; at++) {
    const [left, right] = [must(keys[at - 1], 'a sample'), must(keys[at], 'a sample')];
    if (left === right) continue;
    let shared = 0;
    while (left[shared] === right[shared]) shared++;
    if (shared + 1 < (shortest?.length ?? Infinity)) shortest = right.slice(0, shared + 1);
  }
  return shortest === undefined ? [] : [shortest];
}
