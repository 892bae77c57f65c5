import type { ApplyRules } from '../../../store/shard/apply_rules.js';
import { commitMerge, prepareMerge } from '../../../store/shard/merge_rules.js';
import { must } from '../../base/assert.js';
import { ReplicaRole } from '../../gen/skerry/v1/meta.js';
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
