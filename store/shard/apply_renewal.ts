import type { RenewCommand } from '../../src/gen/skerry/v1/kv.js';
import type { Shard } from '../../src/gen/skerry/v1/meta.js';
import type { EntryStamp } from '../../src/net/wire/entry_codec.js';
import { markDamaged } from '../mirror/shard_mirror.js';
import type { ApplyRules } from './apply_rules.js';
import { readPosition, startTimeline, type TimelineTarget } from './apply_timeline.js';
import { getEpoch } from './descriptor.js';

/**
 * Returns the descriptor of a shard that a recovery confirms as the owner of its keys (INV-47). The command
 * goes through the log, so the shard keeps its members and all of its writes.
 */
export function applyRenewal(
  { shard: before, state, applied }: TimelineTarget,
  { version, newEpoch, marks, timelineId }: RenewCommand,
  rules: ApplyRules,
  stamp: EntryStamp,
): Shard | 'epoch' {
  const own = getEpoch(before);
  if (own.version !== version || newEpoch === undefined || newEpoch.version <= version) return 'epoch';
  const epoch = { confVer: Math.max(own.confVer, newEpoch.confVer), version: newEpoch.version };
  const shard = { ...before, epoch, merge: { into: undefined, merged: [], marks } };
  if (timelineId !== 0) {
    rules.tick(state.clock, stamp);
    state.setMirror(markDamaged(state.mirror));
    const position = stamp.timeMs > 0 ? readPosition({ shard, applied }) : undefined;
    startTimeline({ shard, state }, { id: timelineId, position });
  }
  return shard;
}
