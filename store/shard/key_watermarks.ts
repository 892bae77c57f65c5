import type { KeySpan } from '../../src/model/encoded_key.js';
import type { KeyWatermark, SessionRecord } from '../../src/gen/skerry/v1/kv.js';
import type { Shard } from '../../src/gen/skerry/v1/meta.js';

/**
 * The low watermarks of one session in a merged shard, by key range (session_merge.ts). The list is sorted by
 * key and begins at the empty key. Each watermark applies up to the start of the next one.
 */

/** The keys of a write. They are computed only for a session that has watermarks by key range. */
export interface WriteKeys {
  encodedSpans(): readonly KeySpan[];
}

/** The encoded keys of a shard. */
export type ShardSpan = Pick<Shard, 'startKey' | 'endKey'>;

/** The place where two neighbouring shards meet. */
export interface MergeBoundary {
  /** The encoded start key of the right-hand shard. */
  readonly key: Buffer;
  readonly isSourceLeft: boolean;
  /** The encoded keys of both shards. The default is the whole keyspace. */
  readonly span?: ShardSpan;
}

type Watermarked = Pick<SessionRecord, 'ackedBelow' | 'keyWatermarks'>;

const firstKey: Buffer = Buffer.alloc(0);

/** Returns the highest watermark that applies to any of the keys. Without keys, all watermarks apply. */
export function findWatermark({ ackedBelow, keyWatermarks }: Watermarked, keys?: WriteKeys): number {
  if (keyWatermarks.length === 0) return ackedBelow;
  const spans = keys?.encodedSpans() ?? [];
  let highest = ackedBelow;
  for (const [at, watermark] of keyWatermarks.entries()) {
    const next = keyWatermarks[at + 1];
    const overlaps = ({ startKey, endKey }: KeySpan): boolean =>
      (next === undefined || startKey.compare(next.startKey) < 0) &&
      (endKey.length === 0 || endKey.compare(watermark.startKey) > 0);
    if (spans.length === 0 || spans.some(overlaps)) highest = Math.max(highest, watermark.ackedBelow);
  }
  return highest;
}

/** Returns the sequence from which a session has neither an outcome nor a watermark. */
export function findSequenceEnd(session: Watermarked & Pick<SessionRecord, 'applied' | 'refused'>): number {
  return Math.max(findWatermark(session), (session.applied.at(-1) ?? -1) + 1, (session.refused.at(-1) ?? -1) + 1);
}

/** Joins the watermarks of a session in two shards that meet at `key`. Equal neighbours become one. */
export function joinWatermarks(left: Watermarked, right: Watermarked, key: Buffer): KeyWatermark[] {
  const isBelow = ({ startKey }: KeyWatermark): boolean => key.compare(startKey) > 0;
  const isAbove = ({ startKey }: KeyWatermark): boolean => key.compare(startKey) < 0;
  // A split copies all watermarks to both shards, so either list may reach into the other shard.
  const rightList = listWatermarks(right);
  const atKey = { startKey: key, ackedBelow: rightList.findLast((one) => !isAbove(one))?.ackedBelow ?? 0 };
  return [...listWatermarks(left).filter(isBelow), atKey, ...rightList.filter(isAbove)].filter(
    ({ ackedBelow }, at, all) => ackedBelow !== all[at - 1]?.ackedBelow,
  );
}

function listWatermarks({ ackedBelow, keyWatermarks }: Watermarked): KeyWatermark[] {
  if (keyWatermarks.length === 0) return [{ startKey: firstKey, ackedBelow }];
  return keyWatermarks.map((one) => ({ ...one, ackedBelow: Math.max(one.ackedBelow, ackedBelow) }));
}
