import { mergedShardsMax } from '../../../store/limits.js';
import type { ApplyRules } from '../../../store/shard/apply_rules.js';
import { getEpoch } from '../../../store/shard/descriptor.js';
import { commitMerge, prepareMerge } from '../../../store/shard/merge_rules.js';
import { must } from '../../base/assert.js';
import { recoveryTermIncrement } from '../../base/limits.js';
import { ReplicaRole, type Shard } from '../../gen/skerry/v1/meta.js';
import { isPastEpoch, mergeVersion, provesAbort } from '../../model/shard_lifecycle.js';
import { firstVersions } from './first_versions.js';

/** The merges from before the bounds of shards had marks (src/model/shard_lifecycle.ts). */
export function mergeWithoutMarks(version: number): Pick<ApplyRules, 'prepareMerge' | 'commitMerge'> {
  return {
    prepareMerge(...args) {
      const shard = prepareMerge(...args);
      if (typeof shard === 'string') return shard;
      const hasLearner = shard.replicas.some(({ role }) => role === ReplicaRole.LEARNER);
      if (version < firstVersions.mergedLearners && hasLearner) return 'notAligned';
      if (version < firstVersions.mergeSides) delete must(shard.merge?.into, 'a prepared merge').isTargetLeft;
      return shard;
    },
    commitMerge(target, command) {
      const merge = commitMerge(target, command);
      if (typeof merge === 'string' || version >= firstVersions.mergeMarks) return merge;
      // The descriptors can show that the version is active before this entry's leader has learned of it.
      const isMarked = (merge.into.isTargetLeft ?? merge.source.merge?.marks ?? target.merge?.marks) !== undefined;
      if (!isMarked) delete must(merge.shard.merge, 'the list of merges').marks;
      return merge;
    },
  };
}

export function isMergeAborted(source: Shard, evidence: Shard): boolean {
  return provesAbort(evidence, source) || listProvesAbort(evidence, source);
}

/**
 * A merge that was prepared below version 12 lacks the side of its target, and the merges beside it
 * leave no marks. The target's list of merges then gives the proof, as long as it reaches back far enough.
 */
function listProvesAbort(evidence: Shard, source: Shard): boolean {
  const into = source.merge?.into;
  if (into === undefined || (into.isTargetLeft !== undefined && evidence.merge?.marks !== undefined)) return false;
  // A recovery raises the version by this much, and empties the list.
  if (getEpoch(evidence).version >= (into.epoch?.version ?? 0) + recoveryTermIncrement) return false;
  const merged = evidence.merge?.merged ?? [];
  const lists = (id: number): boolean => merged.some(({ shardId }) => shardId === id);
  const isComplete = merged.length < mergedShardsMax || (merged[0]?.version ?? 0) < mergeVersion(source, into);
  const isOfTarget = evidence.shardId === into.shardId || lists(into.shardId);
  return isOfTarget && isPastEpoch(evidence, into.epoch) && isComplete && !lists(source.shardId);
}
