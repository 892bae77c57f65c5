import type { EvictionBound, SessionRecord } from '../../gen/skerry/v1/kv.js';
import { sessionKeyWatermarksMax } from '../../../store/limits.js';
import {
  findWatermark,
  joinWatermarks,
  type MergeBoundary,
  type WriteKeys,
} from '../../../store/shard/key_watermarks.js';

/**
 * Bounds the writes that a shard may have forgotten by evicting sessions (evictions.ts). For each range
 * of keys, the bound is above every sequence that an evicted session knew. Short-lived clients cause most
 * evictions and have low sequences, so they take no safe retry from a busy client. A merge keeps the bounds
 * of both ranges, so the evictions of a neighbour take none either.
 *
 * An undefined bound covers all writes. It stands for evictions before cluster version 12.
 */

const unbounded = Number.MAX_SAFE_INTEGER;

function forAllKeys(ackedBelow: number): EvictionBound {
  return { watermarks: [{ startKey: Buffer.alloc(0), ackedBelow }] };
}

export const nothingEvicted: EvictionBound = forAllKeys(0);

function toWatermarked(bound: EvictionBound | undefined): Pick<SessionRecord, 'ackedBelow' | 'keyWatermarks'> {
  return { ackedBelow: bound === undefined ? unbounded : 0, keyWatermarks: bound?.watermarks ?? [] };
}

/** Whether an eviction may have lost the record of this write. */
export function isWithinBound(bound: EvictionBound | undefined, sequence: number, keys?: WriteKeys): boolean {
  const watermark = findWatermark(toWatermarked(bound), keys);
  return sequence < watermark || watermark === unbounded;
}

/** Extends a bound to a session that is being evicted. A session does not record its keys. */
export function raiseBound(
  bound: EvictionBound | undefined,
  session: Pick<SessionRecord, 'ackedBelow' | 'keyWatermarks' | 'applied' | 'refused'>,
): EvictionBound | undefined {
  if (bound === undefined) return undefined;
  const highest = Math.max(session.applied.at(-1) ?? 0, session.refused.at(-1) ?? 0);
  const above = Math.min(unbounded, Math.max(findWatermark(session), highest + 1));
  const raised = bound.watermarks.map((one) => ({ ...one, ackedBelow: Math.max(one.ackedBelow, above) }));
  return { watermarks: raised.filter(({ ackedBelow }, at) => ackedBelow !== raised[at - 1]?.ackedBelow) };
}

/** Joins the bounds of two shards. With too many ranges, the highest bound applies to all keys. */
export function joinBounds(
  target: EvictionBound | undefined,
  source: EvictionBound | undefined,
  { key, isSourceLeft }: MergeBoundary,
): EvictionBound {
  const [left, right] = isSourceLeft ? [source, target] : [target, source];
  const joined = { watermarks: joinWatermarks(toWatermarked(left), toWatermarked(right), key) };
  return joined.watermarks.length <= sessionKeyWatermarksMax
    ? joined
    : forAllKeys(findWatermark(toWatermarked(joined)));
}
