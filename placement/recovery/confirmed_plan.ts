import { appendTo } from '../../src/base/maps.js';
import { mapInSteps, type Steps } from '../paced_work.js';
import { type HexSpan, toHexSpan } from '../state/hex_spans.js';
import { newestCopyFirst } from './copy_order.js';
import { KeySegments } from './key_segments.js';
import type { ShardRecovery } from './recovery_plan.js';
import type { Copy } from './shard_groups.js';

interface Segment extends HexSpan {
  /** The copies of these keys that the confirmed plan restarts or deletes. */
  readonly named: Copy[];
  /** The copy from which the confirmed plan restarts these keys. */
  source?: Copy;
  startsTimeline: boolean;
}

/**
 * Compares a later plan with the one that an administrator has confirmed (INV-47). The two can differ,
 * because the named replicas apply their logs in between, and because the cluster keeps running. The later
 * plan must give up nothing more:
 *
 * - It restarts only keys that the confirmed plan restarts, and from a copy that is at least as new.
 * - It restarts or deletes only the named copies, and those that their logs have created.
 * - It makes no other change feed expire.
 *
 * Returns the first step that breaks one of these rules.
 */
export function* findUnconfirmed(
  confirmed: readonly ShardRecovery[],
  later: readonly ShardRecovery[],
): Steps<ShardRecovery | undefined> {
  const before = groupByKeyspace(confirmed);
  for (const [keyspaceId, steps] of groupByKeyspace(later)) {
    const segments = yield* indexPlan(before.get(keyspaceId) ?? [], steps);
    const [unconfirmed] = yield* mapInSteps(steps, (step) => (isConfirmed(step, segments) ? null : step));
    if (unconfirmed !== undefined) return unconfirmed;
  }
  return undefined;
}

/** Returns the keys that a step gives to its copy. */
export function listKeys({ record, shard }: ShardRecovery): readonly HexSpan[] {
  return record.range?.parts ?? [toHexSpan(shard)];
}

function groupByKeyspace(steps: readonly ShardRecovery[]): Map<number, ShardRecovery[]> {
  const groups = new Map<number, ShardRecovery[]>();
  for (const step of steps) appendTo(groups, step.shard.keyspaceId, step);
  return groups;
}

function* indexPlan(confirmed: readonly ShardRecovery[], later: readonly ShardRecovery[]): Steps<KeySegments<Segment>> {
  const bounds = new Set<string>();
  yield* mapInSteps([...confirmed, ...later], (step) => {
    const spans = [...listKeys(step), ...listGivenUp(step).map(({ shard }) => toHexSpan(shard))];
    for (const { start, end } of spans) bounds.add(start).add(end);
  });
  const segments = new KeySegments<Segment>(bounds, (span) => ({ ...span, named: [], startsTimeline: false }));
  const named = new Set<Copy>();
  yield* mapInSteps(confirmed, (step) => {
    for (const copy of listGivenUp(step)) named.add(copy);
    for (const segment of listKeys(step).flatMap((span) => segments.within(span))) {
      if (isRestart(step)) segment.source = step.kept;
      segment.startsTimeline = startsTimeline(step);
    }
  });
  yield* mapInSteps(named, (copy) => {
    for (const segment of segments.within(toHexSpan(copy.shard))) segment.named.push(copy);
  });
  return segments;
}

function isConfirmed(step: ShardRecovery, segments: KeySegments<Segment>): boolean {
  const keys = listKeys(step).flatMap((span) => segments.within(span));
  const losesNoMore = ({ source }: Segment): boolean => source !== undefined && newestCopyFirst(step.kept, source) <= 0;
  if (isRestart(step) && !keys.every(losesNoMore)) return false;
  if (startsTimeline(step) && !keys.every((segment) => segment.startsTimeline)) return false;
  return listGivenUp(step).every((copy) => isNamed(copy, segments.within(toHexSpan(copy.shard))));
}

/** A store has each key at most once, so its copy of a key descends from the one that it had before. */
function isNamed({ storeId, replica }: Copy, keys: readonly Segment[]): boolean {
  const ancestors = keys.flatMap(({ named }) => named.find((copy) => copy.storeId === storeId) ?? []);
  // The log of a merge's target can absorb a frozen replica, and split its keys off again.
  const mayHaveCreated = ({ replica: other, shard }: Copy): boolean =>
    other.replicaId === replica.replicaId || other.appliedIndex < other.lastIndex || shard.merge?.into !== undefined;
  return ancestors.length === keys.length && ancestors.some(mayHaveCreated);
}

function listGivenUp(step: ShardRecovery): readonly Copy[] {
  return isRestart(step) ? [step.kept, ...step.deletes] : step.deletes;
}

function isRestart({ record }: ShardRecovery): boolean {
  return record.range?.action.kind !== 'renew';
}

function startsTimeline({ record: { range } }: ShardRecovery): boolean {
  return range?.action.kind !== 'renew' || range.action.startsTimeline;
}
