import type { ShardInfo } from '../../../client/index.js';
import { must } from '../../../base/assert.js';
import { formatSpan } from '../../../model/range_policy.js';
import { operatorView } from './operator_command.js';
import { formatRate, type Column } from '../output.js';
import { formatSize } from '../../../base/format_size.js';
import { describeCopyView } from '../copy_progress.js';

export type ShardView = ReturnType<typeof shardView>;

/** A shard as the CLI prints it. Keys are in hex, and an empty end key means the end of the keyspace. */
export function shardView(status: ShardInfo) {
  const route = must(status.route, 'a route');
  const shard = must(route.shard, 'a shard');
  return {
    shardId: status.shardId,
    keyspace: status.keyspace,
    partitioning: shard.partitioning,
    startKey: Buffer.from(shard.startKey).toString('hex'),
    endKey: Buffer.from(shard.endKey).toString('hex'),
    epoch: { confVer: shard.epoch?.confVer ?? 0, version: shard.epoch?.version ?? 0 },
    // 0 if the leader is unknown.
    leaderStoreId: status.leaderStoreId,
    leaderReplicaId: route.leaderReplicaId,
    term: route.term,
    replicas: status.replicas.map(({ replicaId, storeId, role }) => {
      const progress = status.progress.find((p) => p.replicaId === replicaId);
      return {
        replicaId,
        storeId,
        role,
        down: progress?.down ?? false,
        pending: progress?.pending ?? false,
      };
    }),
    approximateBytes: status.approximateBytes,
    approximateKeys: status.approximateKeys,
    readsPerS: status.readsPerS ?? 0,
    writesPerS: status.writesPerS ?? 0,
    operator: status.operator === undefined ? null : operatorView(status.operator),
  };
}

/** Orders shards by keyspace and then by key. Hexadecimal text sorts as its bytes do. */
export function compareShards(a: ShardView, b: ShardView): number {
  const [first, second] = a.keyspace === b.keyspace ? [a.startKey, b.startKey] : [a.keyspace, b.keyspace];
  return Number(first > second) - Number(first < second);
}

export function rangeText(view: Record<'partitioning' | 'startKey' | 'endKey', string>): string {
  const span = { startKey: Buffer.from(view.startKey, 'hex'), endKey: Buffer.from(view.endKey, 'hex') };
  return formatSpan(span, view.partitioning === 'hash');
}

function storesWith(view: ShardView, wanted: (role: string) => boolean): string {
  const stores = view.replicas.filter((r) => wanted(r.role)).map((r) => `${r.storeId}${r.down ? '!' : ''}`);
  return stores.length === 0 ? '-' : stores.join(',');
}

export const shardColumns: readonly Column<ShardView>[] = [
  { title: 'SHARD', value: (s) => s.shardId },
  { title: 'KEYSPACE', value: (s) => s.keyspace },
  { title: 'RANGE', value: rangeText },
  { title: 'EPOCH', value: (s) => `${s.epoch.confVer}.${s.epoch.version}` },
  { title: 'LEADER', value: (s) => (s.leaderStoreId === 0 ? '-' : s.leaderStoreId) },
  { title: 'VOTERS', value: (s) => storesWith(s, (role) => role !== 'learner') },
  { title: 'LEARNERS', value: (s) => storesWith(s, (role) => role === 'learner') },
  { title: 'KEYS', value: (s) => s.approximateKeys },
  { title: 'SIZE', value: (s) => formatSize(s.approximateBytes) },
  { title: 'OPERATOR', value: (s) => s.operator?.kind ?? '-' },
  { title: 'READS/S', value: (s) => formatRate(s.readsPerS) },
  { title: 'WRITES/S', value: (s) => formatRate(s.writesPerS) },
];

export const shardDetailColumns: readonly Column<ShardView>[] = [
  ...shardColumns,
  { title: 'TERM', value: (s) => s.term },
  {
    title: 'REPLICAS',
    value: (s) =>
      s.replicas
        .map(
          (r) =>
            `${r.replicaId} on store ${r.storeId} (${r.role}${r.down ? ', down' : ''}${r.pending ? ', behind' : ''})`,
        )
        .join('; '),
  },
  { title: 'STEPS', value: (s) => s.operator?.steps.join('; ') ?? '-' },
  { title: 'COPIED', value: ({ operator }) => (operator?.progress ? describeCopyView(operator.progress) : '-') },
];
