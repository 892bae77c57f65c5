import t from 'tap';
import type { TimelineSpan } from '../../../src/gen/skerry/v1/history.js';
import { clipTimelines } from '../../../src/model/timeline.js';
import { timelineSpansMax } from '../../../store/history/limits.js';
import { findLastStart, mergeTimelines } from '../../../store/history/shard_timelines.js';

const keyAt = (at: number): Buffer => Buffer.of(1, at >> 8, at & 0xff);
const spanAt = (at: number) => ({ startKey: keyAt(2 * at), endKey: keyAt(2 * at + 1) });

/** The keys between these timelines are on the original one. The newest timeline is not the last in key order. */
const timelines = Array.from({ length: timelineSpansMax + 10 }, (_, at): TimelineSpan => ({
  ...spanAt(at),
  id: 1 + at,
  revision: 10_000 - (at % 7),
  position: { version: 1, term: 1, index: at },
}));
const [left, right] = [timelines.slice(0, 100), timelines.slice(100)];

t.test('a merge above the limit returns no key to a timeline that it has left', (t) => {
  const merged = mergeTimelines(right, left);
  t.equal(merged.length, timelineSpansMax);
  t.strictSame(merged.slice(0, -1), timelines.slice(0, timelineSpansMax - 1));
  const knownIds = new Set(timelines.map(({ id }) => id));
  for (let at = timelineSpansMax - 1; at < timelines.length; at++) {
    const now = clipTimelines(merged, spanAt(at));
    t.strictSame(
      now.map(({ id, position }) => ({ isKnown: knownIds.has(id), position })),
      [{ isKnown: false, position: undefined }],
      'every earlier cursor expires, and a restore that is still due starts its own timeline',
    );
    t.ok(findLastStart(now) >= findLastStart(clipTimelines(timelines, spanAt(at))), 'so does every earlier revision');
  }
  t.end();
});

t.test('a merge at the limit changes no timeline', (t) => {
  const fitting = timelines.slice(0, timelineSpansMax);
  t.strictSame(mergeTimelines(left, fitting.slice(left.length)), fitting);
  t.end();
});
