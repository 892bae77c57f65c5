import type { MirrorState } from '../../client/core/history/mirror_access.js';
import { describePeer, isStandby } from '../../model/mirror_state.js';
import { type MirrorRecord, MirrorRole } from '../../gen/skerry/v1/mirror.js';
import { checkedLineageMs, heartbeatMsPerShard, takeoverMs } from './limits.js';
import { readFork } from './lineage.js';
import { describeFork, formatTime } from './pair_checks.js';
import type { Promotion } from './promote.js';

/**
 * What the commands say about a standby. An operator decides from this what to discard, so each sentence
 * claims only what was proved. test/tools/mirror/model.test.ts checks them against a model.
 */

/** Whether the standby's entries are known to come from one history of its source. */
export function classifyLineage(record: MirrorRecord | undefined): 'verified' | 'unknown' | 'forked' | null {
  if (record?.role !== MirrorRole.STANDBY && record?.role !== MirrorRole.PROMOTED) return null;
  if (readFork(record) !== undefined) return 'forked';
  return record.lineage?.isPartial === false ? 'verified' : 'unknown';
}

/**
 * The lineage that a command shows. A record says only what was true at the last contact with the source, so
 * `verified` also needs `isChecked`: the command, or a mirror that runs now, has compared the two.
 */
export function reportLineage(
  record: MirrorRecord | undefined,
  isChecked: boolean,
): ReturnType<typeof classifyLineage> | 'unchecked' {
  const lineage = classifyLineage(record);
  return lineage === 'verified' && !isChecked ? 'unchecked' : lineage;
}

/** Whether the state shows a check of the source: by a switchover, or by a mirror that is following it. */
export function isLineageChecked(state: MirrorState, problem: string | null): boolean {
  const { record, recordAgeMs, claimAgeMs, shards, hasRecoveredShard } = state;
  if (hasRecoveredShard) return false;
  if (record?.role === MirrorRole.PROMOTED) return record.isLossless;
  // A mirror stores a record after every revision that it closes, and only while its check holds.
  const isRecent = recordAgeMs < checkedLineageMs + 2 * shards * heartbeatMsPerShard;
  return problem === null && claimAgeMs < takeoverMs && isRecent;
}

/** Whether a promotion has lost writes. Only a switchover with a verified lineage proves that it has not. */
export function classifyDataLoss(record: MirrorRecord | undefined): 'none' | 'unknown' | 'possible' | null {
  if (record?.role !== MirrorRole.PROMOTED) return null;
  if (!record.isLossless) return 'possible';
  return classifyLineage(record) === 'verified' && !record.isDamaged ? 'none' : 'unknown';
}

export function describePromotion(promotion: Promotion, name: string): string[] {
  const { outcome, isLossless, peer } = promotion;
  const source = describePeer(peer);
  if (outcome === 'cancelled') return [`keyspace ${name} accepts writes again`];
  const follow = `to keep ${source} in step, run a mirror in the other direction`;
  const lines = outcome === 'repeated' ? [`keyspace ${name} was already promoted by an earlier command`] : [];
  if (outcome === 'switched') {
    const isProved = classifyDataLoss(promotion) === 'none';
    lines.push(`${isProved ? 'no write was lost' : "the source's log was applied to its end"}; ${follow}`);
  } else if (!isLossless) lines.push(describeLoss(promotion));
  return [...lines, ...listDoubts(promotion)];
}

/** What a forced promotion of a standby loses. */
export function describeLoss({ peer, completeAtMs }: MirrorRecord): string {
  const loss = `writes to ${describePeer(peer)} from ${formatTime(completeAtMs)} on may be missing`;
  return `${loss}, and it may still accept writes: keep applications away from it`;
}

/** The reasons why a standby may differ from its source even before the time up to which it is complete. */
export function listDoubts(record: MirrorRecord): string[] {
  const doubts = record.isDamaged
    ? ['earlier entries may be missing too, because of an unsafe recovery or a restore']
    : [];
  const fork = readFork(record);
  if (fork !== undefined) doubts.push(`the keyspace has forked from its source: ${describeFork(fork)}`);
  if (classifyLineage(record) === 'unknown') {
    const cause =
      'the source was restored below cluster version 9, or the standby was mirrored by release 0.3.0 ' +
      'or while its own cluster was below version 7';
    doubts.push(`it is unknown whether the source ever went back to an older copy, because ${cause}`);
  }
  return doubts.map((doubt) => `warning: ${doubt}`);
}

export function listStatusNotes({ record, isUniform, hasRecoveredShard }: MirrorState): string[] {
  const notes = record?.role === MirrorRole.STANDBY ? listDoubts({ ...record, isDamaged: false }) : [];
  if (record?.role === MirrorRole.COPYING)
    notes.push('the standby cannot be read or promoted until its copy is complete');
  if (record?.role === MirrorRole.FROZEN)
    notes.push('a switchover has stopped its writes: repeat `skerry mirror promote` at its peer');
  if (!isUniform && !hasRecoveredShard)
    notes.push('some shards have another role: if a command was interrupted, repeat it');
  if (isStandby(record) && hasRecoveredShard)
    notes.push('the standby may have lost entries in an unsafe recovery or a restore: run `skerry mirror reset`');
  return notes;
}
