import type { RestoredSpan, ShardPosition, TimelineCommand, TimelineSpan } from '../../src/gen/skerry/v1/history.js';
import type { Shard } from '../../src/gen/skerry/v1/meta.js';
import type { EntryStamp } from '../../src/net/wire/entry_codec.js';
import { asBuffer } from '../../src/net/wire/generated_messages.js';
import { startedAfter } from '../history/shard_timelines.js';
import { markNewTimeline } from '../mirror/shard_mirror.js';
import type { ApplyRules } from './apply_rules.js';
import { getEpoch } from './descriptor.js';
import type { ShardState } from './shard_state.js';

export interface TimelineTarget {
  readonly shard: Shard;
  readonly state: ShardState;
  readonly applied: { readonly index: number; readonly term: number };
}

export function readPosition({ shard, applied }: Omit<TimelineTarget, 'state'>): ShardPosition {
  return { version: getEpoch(shard).version, term: applied.term, index: applied.index };
}

/** Whether some keys of a restored replica are in this shard, and have had no new timeline since. */
export function needsTimeline({ shard, state }: TimelineTarget, restored: RestoredSpan): boolean {
  const span = { startKey: asBuffer(restored.startKey), endKey: asBuffer(restored.endKey) };
  return !startedAfter(state.timelines, shard, span, restored.position);
}

/** Every restored replica asks for a timeline, and only the first request has an effect. */
export function applyTimeline(
  target: TimelineTarget,
  { id, restored }: TimelineCommand,
  rules: ApplyRules,
  stamp: EntryStamp,
): void {
  if (restored === undefined || !needsTimeline(target, restored)) return;
  rules.tick(target.state.clock, stamp);
  // Without a verified time the revision stays among the lost ones, so the restore needs another timeline.
  startTimeline(target, { id, position: stamp.timeMs > 0 ? readPosition(target) : undefined });
}

/**
 * Puts all keys of a shard on a new timeline. Their log is served only from the current revision on. That
 * also stops the readers that know no timelines, if the caller has raised the revision above the lost ones.
 */
export function startTimeline(
  { shard: { startKey, endKey }, state }: Omit<TimelineTarget, 'applied'>,
  start: Pick<TimelineSpan, 'id' | 'position'>,
): void {
  const { revision } = state.clock;
  state.setTimelines([{ startKey, endKey, revision, ...start }]);
  state.setMirror(markNewTimeline(state.mirror));
}
