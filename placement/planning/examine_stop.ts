import type { StopCheck } from '../../src/gen/skerry/v1/admin.js';
import type { VoterChange } from '../../src/model/shard_rules.js';
import {
  type StopShardFacts,
  type StopStoreFacts,
  StopTally,
  type StoreCondition,
} from '../../src/model/stop_check.js';
import type { Operator } from '../operators/operator.js';
import type { OperatorTable } from '../operators/operator_table.js';
import { stepEffect } from '../operators/step.js';
import type { Steps } from '../paced_work.js';
import type { ShardRecord } from '../state/state_records.js';
import type { ClusterView } from '../view/cluster_view.js';

/** Examining a shard costs about as much as this many visits to one. */
const workPerShard = 4;

/** Applies the rule of src/model/stop_check.ts to the placement leader's view. */
export function* examineStop(
  view: ClusterView,
  operators: Pick<OperatorTable, 'onShard'>,
  storeIds: ReadonlySet<number>,
): Steps<StopCheck> {
  const tally = new StopTally(storeIds, (storeId) => describeStore(view, storeId));
  const examined = new Set<number>();
  for (const storeId of storeIds) {
    // The iterator also visits the shards that a split adds during a pause.
    for (const shardId of view.state.shards.idsOn(storeId)) {
      const shard = view.state.shards.get(shardId);
      if (shard !== undefined && !examined.has(shardId))
        tally.add(describeShard(view, shard, operators.onShard(shardId)));
      examined.add(shardId);
      yield workPerShard;
    }
  }
  return tally.result();
}

function describeStore(view: ClusterView, storeId: number): StopStoreFacts {
  const store = view.state.stores.get(storeId);
  return { condition: findCondition(view, storeId), acceptsLeaders: store !== undefined && view.acceptsLeaders(store) };
}

function findCondition(view: ClusterView, storeId: number): StoreCondition {
  const state = view.state.stores.get(storeId)?.state;
  if (state === 'maintenance' || state === 'draining') return state;
  if (state !== 'up' || !view.hasRecentReport(storeId)) return 'disconnected';
  if (view.links.isUnreachable(storeId)) return 'unreachable';
  return view.isStalled(storeId) ? 'stalled' : 'available';
}

function describeShard(view: ClusterView, shard: ShardRecord, operator: Operator | undefined): StopShardFacts {
  const leaderStoreId = view.findLeader(shard.shardId)?.leaderStoreId ?? 0;
  const status = view.status(shard.shardId);
  return {
    shard,
    leaderStoreId: view.isPresent(leaderStoreId) ? leaderStoreId : 0,
    // A report from the other side of a split or merge describes other keys.
    progress: status?.version === shard.epoch.version ? status.progress : [],
    quarantinedStoreIds: shard.replicas.filter((r) => view.isQuarantined(r.replicaId)).map((r) => r.storeId),
    wantedVoters: view.effectiveRules(shard).voters,
    operator: operator === undefined ? null : { operatorId: operator.operatorId, changes: listChanges(operator) },
  };
}

function listChanges({ plan, currentStep }: Operator): VoterChange[] {
  return plan.steps.slice(currentStep).flatMap((step) => {
    const { promotes = [], removes = [] } = stepEffect(step);
    return promotes.length + removes.length === 0 ? [] : [{ promote: promotes, remove: removes }];
  });
}
