import { type KeySpan, spanFrom } from '../../../model/encoded_key.js';
import type { CachedShard, ShardCache } from './shard_cache.js';

/**
 * A part of a span of encoded keys. The parts of a span cover it exactly, whatever the cache knows. They let
 * a caller work on several shards at a time, but a route may be stale or missing. A caller must therefore
 * expect any part to extend over several shards.
 */
export interface SpanPart extends KeySpan {
  /** The shard that has these keys, or null if no route is known. */
  readonly shard: CachedShard | null;
}

/** Fetches the first page of a span's routes. The function that it returns adds them to the cache. */
export type FetchRoutes = (span: KeySpan) => Promise<(() => void) | null>;

/** Divides a span at the boundaries of the cached shards. */
export function divideByCache(cache: ShardCache, span: KeySpan): SpanPart[] {
  const parts: SpanPart[] = [];
  for (let rest: KeySpan | null = span; rest !== null;) rest = takePart(cache, rest, parts);
  return parts;
}

/**
 * Like divideByCache(), but fetches the missing routes until `fetch` returns null. The span may have more
 * shards than the cache holds, because each page is used before the next one can evict it.
 */
export async function divideByFetching(cache: ShardCache, span: KeySpan, fetch: FetchRoutes): Promise<SpanPart[]> {
  const parts: SpanPart[] = [];
  let canFetch = true;
  for (let rest: KeySpan | null = span; rest !== null; rest = takePart(cache, rest, parts)) {
    if (!canFetch || cache.find(rest.startKey) !== null) continue;
    const apply = await fetch(rest);
    canFetch = apply !== null;
    apply?.();
  }
  return parts;
}

export function hasAllRoutes(parts: readonly SpanPart[]): boolean {
  return parts.every(({ shard }) => shard !== null);
}

/** Appends the first part of a span, and returns the rest. */
function takePart(cache: ShardCache, span: KeySpan, parts: SpanPart[]): KeySpan | null {
  const { startKey } = span;
  const shard = cache.find(startKey);
  const rest = spanFrom(shard?.endKey ?? cache.nextStart(startKey), span);
  parts.push({ startKey, endKey: rest?.startKey ?? span.endKey, shard });
  return rest;
}
