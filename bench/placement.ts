import { must } from '../src/base/assert.js';
import { Partitioning, ReplicaRole } from '../src/gen/skerry/v1/meta.js';
import { ShardReport } from '../src/gen/skerry/v1/placement.js';
import { ClusterView } from '../placement/view/cluster_view.js';
import { LeaderTable } from '../placement/view/leader_table.js';
import { ClusterState } from '../placement/state/cluster_state.js';
import { toShardRecord } from '../placement/state/state_records.js';
import { evenCluster } from './support/placement_model/even_cluster.js';
import { ownCpuMs } from './support/process_meters.js';
import type { Figures } from './support/report.js';
import { workload } from './support/workload.js';

const specs = {
  shards: { kind: 'integer', about: 'shards in the cluster', default: 100_000, min: 1, max: 10_000_000 },
  rounds: { kind: 'integer', about: 'scheduler rounds per run', default: 200, min: 1, max: 100_000 },
  heartbeats: { kind: 'integer', about: 'shard reports', default: 1_000_000, min: 1, max: 100_000_000 },
} as const;

const stores = 10;

/**
 * `npm run bench -- placement` measures the placement service in isolation, on virtual time and without I/O.
 *
 * "Decisions" is the CPU time of one tick plus one scheduler round in a cluster of ten stores, both when it
 * is balanced and while an eleventh store is being filled. "Heartbeats" is the CPU time to decode and process
 * shard reports, and the memory needed for them and the shard descriptors. To evaluate the quality of the
 * decisions, use `npm run sim -- placement`.
 */
export const run = workload('placement', specs, ({ shards, rounds, heartbeats }, report) => {
  const costsMs: number[] = [];
  // Use CPU time, because on a shared machine wall-clock time includes other processes.
  const timed = (what: 'tick' | 'round', decide: () => void): void => {
    const startMs = ownCpuMs();
    decide();
    const ms = ownCpuMs() - startMs;
    // A scheduler round is added to the tick that directly precedes it.
    if (what === 'round') costsMs[costsMs.length - 1] = (costsMs.at(-1) ?? 0) + ms;
    else costsMs.push(ms);
  };
  const cluster = evenCluster({ stores, shards }, { timed });
  const decide = (): Figures => {
    costsMs.length = 0;
    cluster.run(rounds * 2);
    // Only every second tick includes a scheduler round, and those are the expensive ticks.
    const decisions = costsMs.filter((_, i) => i % 2 === 1).sort((a, b) => a - b);
    const at = (share: number): number => must(decisions[Math.floor(decisions.length * share)], 'a decision');
    return { 'CPU p50 ms': at(0.5), 'CPU p99 ms': at(0.99) };
  };
  report.add(`decisions in a balanced cluster, ${shards} shards`, decide());
  cluster.addStore();
  report.add('decisions while a new store is filled', decide());
  report.add(`heartbeats of ${heartbeats} shards`, measureHeartbeats(heartbeats));
});

function measureHeartbeats(count: number): Figures {
  const state = new ClusterState();
  const times = { storeDisconnectMs: 10_000, storeDownMs: 1_800_000 };
  const view = new ClusterView({ state: () => state, leaders: new LeaderTable(), times, sinceMs: 0 });
  const rssBefore = process.memoryUsage.rss();
  const startMs = ownCpuMs();
  for (let at = 0; at < count; at++) {
    const report = ShardReport.decode(reportBytes(at));
    state.shards.put(must(toShardRecord(must(report.shard, 'a shard')), 'an epoch'));
    view.shardReport(report.leaderReplicaId % 16, report);
  }
  const cpuMs = ownCpuMs() - startMs;
  const { heapUsed, external, rss } = process.memoryUsage();
  return {
    'CPU us per report, decoding included': (cpuMs * 1e3) / count,
    'heap MiB': heapUsed / 2 ** 20,
    'buffers MiB': external / 2 ** 20,
    'resident MiB': rss / 2 ** 20,
    'resident before MiB': rssBefore / 2 ** 20,
  };
}

const shardsPerKeyspace = 16_384;

function reportBytes(at: number): Uint8Array {
  const shardId = 1 + at * 4;
  const key = (position: number): Buffer => {
    const bytes = Buffer.alloc(4);
    bytes.writeUInt32BE(position);
    return bytes;
  };
  const storeOf = (i: number): number => 1 + ((at + i * 5) % 15);
  const replicas = [1, 2, 3].map((i) => ({ replicaId: shardId + i, storeId: storeOf(i), role: ReplicaRole.VOTER }));
  return ShardReport.encode({
    shard: {
      shardId,
      keyspaceId: 1 + Math.floor(at / shardsPerKeyspace),
      partitioning: Partitioning.RANGE,
      startKey: key(at),
      endKey: key(at + 1),
      merge: undefined,
      epoch: { confVer: 1, version: 1 },
      replicas,
    },
    leaderReplicaId: shardId + 1,
    term: 6,
    progress: replicas.map(({ replicaId }) => ({ replicaId, down: false, pending: false, matchIndex: at })),
    approximateBytes: 1_000_000 + at,
    approximateKeys: 1_000,
    sizeKnown: true,
    readsPerS: at % 100,
    writesPerS: at % 50,
  }).finish();
}
