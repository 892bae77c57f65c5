import type { StateEditor } from '../../../placement/state/apply_rules.js';
import { toHexSpan } from '../../../placement/state/hex_spans.js';
import type { OperatorRecord } from '../../../placement/state/operator_records.js';
import type { DesiredReplicas } from '../../../placement/state/state_records.js';
import { firstVersions } from './first_versions.js';

/*
 * Below version 10, a manual change belonged to one shard, and always fixed its number of voters. Commands and
 * operators from before the raise still have such targets afterwards, which then become overrides.
 */

export function startWithTarget(editor: StateEditor, operator: OperatorRecord, target: DesiredReplicas): void {
  const { shards, targets, overrides, operators } = editor.state;
  const shard = shards.find(operator.shardId);
  const before = targets.get(shard.shardId) ?? overrides.overlapping(shard.keyspaceId, toHexSpan(shard))[0];
  const targetBefore = { voters: before?.voters ?? 0, learnerStoreIds: before?.learnerStoreIds ?? [] };
  if (operators.update({ ...operator, targetBefore })) putTarget(editor, shard.shardId, target);
}

/** 0 voters remove the target. */
export function putTarget(editor: StateEditor, shardId: number, { voters, learnerStoreIds }: DesiredReplicas): void {
  const { state } = editor;
  const shard = state.shards.get(shardId);
  if (shard === undefined) return;
  if (state.clusterVersion.active < firstVersions.overrides) {
    if (voters === 0) state.targets.delete(shardId);
    else state.targets.put({ shardId, voters, learnerStoreIds });
    editor.changes().targets.add(shardId);
    return;
  }
  const span = { keyspaceId: shard.keyspaceId, ...toHexSpan(shard) };
  // A target has a number of voters even if only a learner was requested.
  const isUsual = voters === state.keyspaces.get(shard.keyspaceId)?.replicaCount;
  const learners = learnerStoreIds.filter((storeId) => !state.wasRemoved(storeId)).sort((a, b) => a - b);
  editor.putOverrides(span, [{ ...span, voters: isUsual ? 0 : voters, learnerStoreIds: [...new Set(learners)] }]);
}

export function convertTargets(editor: StateEditor): void {
  const { targets } = editor.state;
  // Members that loaded their rows at different times must assign the same ids.
  for (const target of [...targets.all()].sort((a, b) => a.shardId - b.shardId)) {
    targets.delete(target.shardId);
    editor.changes().targets.add(target.shardId);
    putTarget(editor, target.shardId, target);
  }
}
