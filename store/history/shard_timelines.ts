import { must } from '../../src/base/assert.js';
import { type KeySpan, spanFrom } from '../../src/model/encoded_key.js';
import { clipTimelines, digestTimelines } from '../../src/model/timeline.js';
import type { ShardPosition, TimelineSpan } from '../../src/gen/skerry/v1/history.js';
import type { Shard } from '../../src/gen/skerry/v1/meta.js';
import { asBuffer } from '../../src/net/wire/generated_messages.js';
import { timelineSpansMax } from './limits.js';

/**
 * The rules for the timelines of a shard (src/model/timeline.ts). They are replicated and immutable, and are
 * listed in key order.
 */

export const noTimelines: readonly TimelineSpan[] = Object.freeze([]);

/**
 * Orders the states through which a key has gone. Terms and indexes belong to one shard, but every split and
 * merge raises the version. A missing position is before all others.
 */
export function comparePositions(one: ShardPosition | undefined, other: ShardPosition | undefined): number {
  const difference = (field: keyof ShardPosition): number => (one?.[field] ?? 0) - (other?.[field] ?? 0);
  return difference('version') || difference('term') || difference('index');
}

/** Whether every key that a shard has in a span is on a timeline that started after a position. */
export function startedAfter(
  timelines: readonly TimelineSpan[],
  shard: Shard,
  span: KeySpan,
  position: ShardPosition | undefined,
): boolean {
  let rest = span.startKey.compare(shard.startKey) < 0 ? spanFrom(asBuffer(shard.startKey), span) : span;
  for (const timeline of clipTimelines(timelines, span)) {
    if (rest === null || !rest.startKey.equals(timeline.startKey)) break;
    if (comparePositions(timeline.position, position) <= 0) return false;
    if (Buffer.compare(timeline.endKey, shard.endKey) === 0) return true;
    rest = spanFrom(asBuffer(timeline.endKey), span);
  }
  return rest === null;
}

/** Returns the revision at which the newest of some timelines started, or 0. */
export function findLastStart(timelines: readonly TimelineSpan[]): number {
  return timelines.reduce((last, { revision }) => Math.max(last, revision), 0);
}

/** Returns the timelines of a merged shard. The parts of one timeline are joined again. */
export function mergeTimelines(
  target: readonly TimelineSpan[],
  source: readonly TimelineSpan[],
  limit = limitTimelines,
): TimelineSpan[] {
  const merged: TimelineSpan[] = [];
  for (const timeline of [...target, ...source].sort((a, b) => Buffer.compare(a.startKey, b.startKey))) {
    const last = merged.at(-1);
    const continues = last?.id === timeline.id && Buffer.compare(last.endKey, timeline.startKey) === 0;
    if (continues) merged[merged.length - 1] = { ...last, endKey: timeline.endKey };
    else merged.push(timeline);
  }
  return merged.length <= timelineSpansMax ? merged : limit(merged);
}

/** Shortens a list that exceeds the limit. */
export function limitTimelines(merged: readonly TimelineSpan[]): TimelineSpan[] {
  return [...merged.slice(0, timelineSpansMax - 1), joinTimelines(merged.slice(timelineSpansMax - 1))];
}

/**
 * Replaces timelines with a new one that covers them all. Without any, their keys would be back on the original
 * timeline, and a cursor from before a restore would be valid again. The result has no position, because it does not
 * stand in for a timeline that a restored replica has yet to request.
 */
function joinTimelines(timelines: readonly TimelineSpan[]): TimelineSpan {
  const { startKey } = must(timelines[0], 'a timeline');
  const { endKey } = must(timelines.at(-1), 'a timeline');
  return { startKey, endKey, id: digestTimelines(timelines), revision: findLastStart(timelines), position: undefined };
}
