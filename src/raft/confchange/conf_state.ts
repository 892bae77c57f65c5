import { assert } from '../../base/assert.js';
import type { ConfState } from '../message.js';
import { ConfChangeType, type ConfChangeSingle } from './conf_change.js';

/*
 * Queries on a ConfState, and the configurations that membership changes produce (thesis §4.1 to §4.3). A
 * ConfState is immutable, and its lists are sorted and free of duplicates.
 */

/** The configuration of a replica that knows no members yet. */
export const emptyConfState: ConfState = Object.freeze({
  voters: [],
  votersOutgoing: [],
  learners: [],
  learnersNext: [],
  autoLeave: false,
});

export function isJoint(conf: ConfState): boolean {
  return conf.votersOutgoing.length > 0;
}

/** Returns true if `id` is a voter in the incoming or the outgoing half. */
export function isVoter(conf: ConfState, id: number): boolean {
  return conf.voters.includes(id) || conf.votersOutgoing.includes(id);
}

/** Returns true if `id` is a voter or a learner, that is, if the leader replicates to it. */
export function isMember(conf: ConfState, id: number): boolean {
  return isVoter(conf, id) || conf.learners.includes(id);
}

/** All ids for which isVoter is true, ascending. */
export function voterIds(conf: ConfState): readonly number[] {
  return isJoint(conf) ? sortedIds([...conf.voters, ...conf.votersOutgoing]) : conf.voters;
}

/** All ids for which isMember is true, ascending. */
export function memberIds(conf: ConfState): readonly number[] {
  return sortedIds([...conf.voters, ...conf.votersOutgoing, ...conf.learners]);
}

/** Sorts the ids and removes duplicates. */
function sortedIds(ids: Iterable<number>): readonly number[] {
  return [...new Set(ids)].sort((a, b) => a - b);
}

/** Validates the configuration and sorts its lists. Returns the same object if they are already sorted. */
export function normalConfState(conf: ConfState): ConfState {
  const { voters, votersOutgoing, learners, learnersNext, autoLeave } = conf;
  const isNormal = [voters, votersOutgoing, learners, learnersNext].every(isAscending);
  const normal: ConfState = isNormal
    ? conf
    : {
        voters: sortedIds(voters),
        votersOutgoing: sortedIds(votersOutgoing),
        learners: sortedIds(learners),
        learnersNext: sortedIds(learnersNext),
        autoLeave,
      };
  checkConfState(normal);
  return normal;
}

function isAscending(ids: readonly number[]): boolean {
  return ids.every((id, at) => at === 0 || id > (ids[at - 1] ?? 0));
}

/** Throws AssertionError if no sequence of valid changes can produce this configuration. */
export function checkConfState(conf: ConfState): void {
  for (const id of conf.learners) assert(!isVoter(conf, id), 'raft: a learner is in neither half of the voters');
  for (const id of conf.learnersNext) {
    assert(conf.votersOutgoing.includes(id), 'raft: a pending learner is an outgoing voter');
    assert(!conf.voters.includes(id), 'raft: a pending learner is not an incoming voter');
  }
  if (!isJoint(conf)) {
    assert(conf.learnersNext.length === 0, 'raft: pending learners exist only in a joint configuration');
    assert(!conf.autoLeave, 'raft: auto-leave only while joint');
  }
}

export type ChangeError =
  'removedAllVoters' | 'simpleWhileJoint' | 'moreThanOneVoter' | 'alreadyJoint' | 'noVoters' | 'notJoint';

/**
 * `kept` holds the ids that were members throughout the change. An id that was removed and added again counts
 * as a new member, because the leader's progress for the old member does not apply to it.
 */
export type ChangeOutcome =
  | { readonly ok: true; readonly conf: ConfState; readonly kept: ReadonlySet<number> }
  | { readonly ok: false; readonly error: ChangeError };

/** A mutable configuration, used while changes are applied to its incoming half. */
interface MutableConf {
  readonly voters: Set<number>;
  readonly outgoing: readonly number[];
  readonly learners: Set<number>;
  readonly learnersNext: Set<number>;
  readonly kept: Set<number>;
}

/** Changes at most one voter, without a joint configuration (INV-9). */
export function simpleChange(conf: ConfState, changes: readonly ConfChangeSingle[]): ChangeOutcome {
  if (isJoint(conf)) return { ok: false, error: 'simpleWhileJoint' };
  const next = toMutableConf(conf, conf.votersOutgoing);
  for (const change of changes) applyOne(next, change);
  if (next.voters.size === 0) return { ok: false, error: 'removedAllVoters' };
  if (differences(conf.voters, next.voters) > 1) return { ok: false, error: 'moreThanOneVoter' };
  return finish(next, false);
}

/** Makes the current voters the outgoing half and applies the changes to the incoming one (INV-9). */
export function enterJoint(conf: ConfState, autoLeave: boolean, changes: readonly ConfChangeSingle[]): ChangeOutcome {
  if (isJoint(conf)) return { ok: false, error: 'alreadyJoint' };
  if (conf.voters.length === 0) return { ok: false, error: 'noVoters' };
  const next = toMutableConf(conf, conf.voters);
  for (const change of changes) applyOne(next, change);
  if (next.voters.size === 0) return { ok: false, error: 'removedAllVoters' };
  return finish(next, autoLeave);
}

/** Drops the outgoing half (INV-9). */
export function leaveJointChange(conf: ConfState): ChangeOutcome {
  if (!isJoint(conf)) return { ok: false, error: 'notJoint' };
  const next = toMutableConf(conf, []);
  for (const id of next.learnersNext) next.learners.add(id);
  next.learnersNext.clear();
  return finish(next, false);
}

function toMutableConf(conf: ConfState, outgoing: readonly number[]): MutableConf {
  return {
    voters: new Set(conf.voters),
    outgoing,
    learners: new Set(conf.learners),
    learnersNext: new Set(conf.learnersNext),
    kept: new Set(memberIds(conf)),
  };
}

function applyOne(next: MutableConf, { type, replicaId: id }: ConfChangeSingle): void {
  if (id === 0 || type === ConfChangeType.UpdateNode) return;
  const isOutgoing = next.outgoing.includes(id);
  next.voters.delete(id);
  next.learners.delete(id);
  next.learnersNext.delete(id);
  if (type === ConfChangeType.RemoveNode && !isOutgoing) next.kept.delete(id);
  if (type === ConfChangeType.AddNode) next.voters.add(id);
  // An outgoing voter becomes a learner only when the joint configuration is left.
  if (type === ConfChangeType.AddLearnerNode) (isOutgoing ? next.learnersNext : next.learners).add(id);
}

function differences(before: readonly number[], after: ReadonlySet<number>): number {
  const removed = before.filter((id) => !after.has(id)).length;
  const added = after.size - (before.length - removed);
  return removed + added;
}

function finish(next: MutableConf, autoLeave: boolean): ChangeOutcome {
  const conf = normalConfState({
    voters: [...next.voters],
    votersOutgoing: next.outgoing,
    learners: [...next.learners],
    learnersNext: [...next.learnersNext],
    autoLeave,
  });
  return { ok: true, conf, kept: new Set(memberIds(conf).filter((id) => next.kept.has(id))) };
}
