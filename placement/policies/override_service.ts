import { plural } from '../../src/base/plural.js';
import type { RemoveReplicaOverridesRequest, ReplicaOverride } from '../../src/gen/skerry/v1/admin.js';
import type { ClusterState } from '../state/cluster_state.js';
import { type HexSpan, toHexSpan, wholeKeyspace } from '../state/hex_spans.js';
import type { KeyspaceRecord } from '../state/state_records.js';
import { rejectArgument, rejectPrecondition } from '../typed_failure.js';
import type { ChangeContext } from '../calls/changes.js';
import { listOverrides } from '../state/policy_export.js';

export function getOverrides(state: ClusterState, name: string): { overrides: ReplicaOverride[] } {
  const keyspace = state.keyspaces.findNamed(name);
  return { overrides: listOverrides(state, keyspace) };
}

export async function removeOverrides(
  { member, work, caller, commit }: ChangeContext<{ removed: number }>,
  request: RemoveReplicaOverridesRequest,
): Promise<{ removed: number }> {
  const { state } = member;
  const keyspace = state.keyspaces.findNamed(request.keyspace);
  const { start, end } = selectKeys(state, keyspace, request);
  const removed = await commit({ kind: 'removeOverrides', keyspaceId: keyspace.keyspaceId, start, end }, {});
  if (removed > 0) {
    const text = `${plural(removed, 'replica override')} of keyspace ${keyspace.name} removed`;
    work.events.add('keyspace', text, { user: caller.author.user });
  }
  return { removed };
}

function selectKeys(
  state: ClusterState,
  { keyspaceId, name }: KeyspaceRecord,
  { overrideId, shardId, all }: RemoveReplicaOverridesRequest,
): HexSpan {
  if (Number(overrideId !== 0) + Number(shardId !== 0) + Number(all) !== 1)
    rejectArgument('override_id', 'SELECTION_INVALID', 'name either one override, or one shard, or all overrides');
  if (all) return wholeKeyspace;
  if (shardId !== 0) {
    const shard = state.shards.find(shardId);
    if (shard.keyspaceId === keyspaceId) return toHexSpan(shard);
    rejectArgument('shard_id', 'WRONG_KEYSPACE', `shard ${shardId} does not belong to keyspace ${name}`);
  }
  const override = state.overrides.get(overrideId);
  if (override?.keyspaceId === keyspaceId) return override;
  const remedy = `see skerry keyspace overrides list ${name}`;
  rejectPrecondition('OVERRIDE_NOT_FOUND', `keyspace ${name} has no override ${overrideId}: ${remedy}`);
}
