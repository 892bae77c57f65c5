import { finish } from '../../../placement/paced_work.js';
import { GapTable } from '../../../placement/state/tables/gap_table.js';
import { planRanges, type RangeFacts, type RangePlan } from '../../../placement/recovery/range_plan.js';
import { type SurvivingReplica } from '../../../placement/recovery/shard_groups.js';
import { type ShardRecord, toShardRecord } from '../../../placement/state/state_records.js';
import { must } from '../../../src/base/assert.js';
import { Partitioning, ReplicaRole, Shard } from '../../../src/gen/skerry/v1/meta.js';
import { SurveyedReplica } from '../../../src/gen/skerry/v1/placement.js';
import { replicaOn } from '../../../src/model/shard_rules.js';

/** `range` is written as `start-end`. */
export function createShard(shardId: number, range: string, version: number, stores: readonly number[]): ShardRecord {
  const [startKey = Buffer.of(), endKey = Buffer.of()] = range.split('-').map((key) => Buffer.from(key));
  const replicas = stores.map((storeId) => ({ replicaId: 10 * shardId + storeId, storeId, role: ReplicaRole.VOTER }));
  const shard = Shard.fromPartial({
    shardId,
    keyspaceId: 1,
    startKey,
    endKey,
    replicas,
    epoch: { version, confVer: 1 },
  });
  return must(toShardRecord(shard), 'an epoch');
}

export function freeze(source: ShardRecord, { shardId, epoch, startKey }: ShardRecord): ShardRecord {
  const into = { shardId, epoch, index: 1, term: 1, isTargetLeft: startKey.compare(source.startKey) < 0 };
  return { ...source, merge: { merged: [], ...source.merge, into } };
}

export function held(storeId: number, shard: Shard, fields: Partial<SurveyedReplica> = {}): SurvivingReplica {
  const { replicaId } = must(replicaOn(shard, storeId), 'a member');
  return { storeId, replica: { ...SurveyedReplica.create(), replicaId, shard, ...fields } };
}

export function serving(shard: Shard): SurvivingReplica[] {
  return shard.replicas.map(({ storeId }, at) => held(storeId, shard, { isServing: at === 0 }));
}

/** By default, stores 4 and 5 are dead. */
export function plan(
  records: readonly ShardRecord[],
  replicas: readonly SurvivingReplica[],
  facts: Partial<RangeFacts> = {},
): RangePlan {
  return finish(
    planRanges({
      gaps: new GapTable(),
      keyspaces: [{ keyspaceId: 1, phase: 'ready', partitioning: Partitioning.RANGE }],
      records,
      replicas,
      pending: [],
      liveStoreIds: new Set([1, 2, 3]),
      isSuperseded: () => false,
      isContradicted: () => false,
      lastKnown: () => ({ term: 0, index: 0 }),
      ...facts,
    }),
  );
}

export function summarize({ recoveries, unrecoverable }: RangePlan): string[] {
  const text = (hex: string): string => Buffer.from(hex, 'hex').toString();
  const steps = recoveries.map(({ record: { range, storeId } }) => {
    const { action, from, parts } = must(range, 'a range');
    const results = parts.map(({ shardId, start, end }) => `${shardId || 'new'}:${text(start)}-${text(end)}`);
    return `${action.kind} ${from.shardId}@${storeId} as ${results.join(' ')}`;
  });
  return [...steps, ...unrecoverable.map(({ shardId, reason }) => `${shardId}: ${reason}`)];
}

export function leftBehind(storeId: number, shard: Shard, lastIndex = 0): SurvivingReplica {
  return held(storeId, shard, { lastIndex, appliedIndex: lastIndex, isRemnant: true, hasOwnPosition: true });
}
