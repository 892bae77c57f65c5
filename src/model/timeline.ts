import type { TimelineSpan } from '../gen/skerry/v1/history.js';
import { type KeySpan, rangesOverlap } from './encoded_key.js';

/**
 * A revision does not identify a history: a shard that went back to an older state passes the same revisions
 * again, without the changes that it lost. Every unsafe recovery and every accepted restore therefore starts
 * a new timeline in the shard, with a random id.
 *
 *     original   ──a──b──┬──c──d──┤ cursor
 *     timeline 7         ├──────────────x──y──▶   a restore
 *     timeline 4         └───────────────────z──▶   another restore of the same copy
 *
 * A timeline belongs to keys, not to a shard, so splits and merges do not change the timeline of any key.
 * Keys that have never gone back are on the original timeline, which is not listed. A reader of the log
 * remembers the timelines of its keys, and a store serves it only while they are the same (INV-74).
 */

/** Timeline ids and their digests are below this number. */
export const timelineIdEnd: number = 2 ** 48;

/** The digest of keys that are all on the original timeline. */
export const originalTimeline = 0;

/** Returns the parts of the timelines that lie in a span. */
export function clipTimelines(timelines: readonly TimelineSpan[], { startKey, endKey }: KeySpan): TimelineSpan[] {
  return timelines
    .filter((one) => rangesOverlap(one.startKey, one.endKey, startKey, endKey))
    .map((one) => {
      const endsLater = endKey.length > 0 && (one.endKey.length === 0 || endKey.compare(one.endKey) < 0);
      return {
        ...one,
        startKey: startKey.compare(one.startKey) > 0 ? startKey : one.startKey,
        endKey: endsLater ? endKey : one.endKey,
      };
    });
}

export function listTimelineIds(timelines: readonly TimelineSpan[]): number[] {
  return [...new Set(timelines.map(({ id }) => id))];
}

/**
 * Summarizes the timelines of a key range, so that a cursor has the same size for any number of shards. The
 * result does not depend on how the range is divided.
 */
export function digestTimelines(timelines: readonly TimelineSpan[]): number {
  return listTimelineIds(timelines).reduce((sum, id) => (sum + id) % timelineIdEnd, originalTimeline);
}

/** It is the reason for a dropped log too, because the remedy is the same. */
export const cursorExpiredReason = 'CURSOR_EXPIRED';

export function describeNewTimeline(subject: string): string {
  const problem = `${subject} went through a restore or a shard recovery, and may have lost changes that were delivered`;
  return `${problem}: discard what you have read, and start again from a snapshot`;
}
