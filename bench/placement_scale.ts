import { setTimeout as sleep } from 'node:timers/promises';
import { plainRules } from '../placement/planning/rules/placement_rules.js';
import { encodeRanges } from '../src/client/keyspace_policy.js';
import { AdminService, type SetKeyspacePolicyRequest } from '../src/gen/skerry/v1/admin.js';
import { DashboardService } from '../src/gen/skerry/v1/dashboard.js';
import { DebugService } from '../src/gen/skerry/v1/debug.js';
import { Partitioning } from '../src/gen/skerry/v1/meta.js';
import type { TypedError } from '../src/model/wire_errors.js';
import type { RpcMethod } from '../src/net/rpc/channel.js';
import { dialGrpc } from '../src/net/rpc/grpc_channel.js';
import { LargeCluster } from './support/large_cluster/large_cluster.js';
import { clusterId, keyAt } from './support/large_cluster/layout.js';
import { runtime } from './support/large_cluster/modelled_store.js';
import { rssBytes } from './support/process_meters.js';
import { computeSpread } from './support/report.js';
import { UsageError, workload } from './support/workload.js';

const specs = {
  hosts: { kind: 'integer', about: 'machines in the cluster', default: 125, min: 5, max: 10_000 },
  processes: { kind: 'integer', about: 'stores per machine', default: 4, min: 1, max: 128 },
  shards: { kind: 'integer', about: 'shards in the cluster', default: 1_000_000, min: 1, max: 5_000_000 },
  keyspaces: { kind: 'integer', about: 'keyspaces of equal size', default: 1, min: 1, max: 10_000 },
  'rate-limit': { kind: 'integer', about: 'the limit of each keyspace, or 0', default: 0, min: 0, max: 1e9 },
  ranges: { kind: 'integer', about: 'ranges in the policy of the first keyspace', default: 0, min: 0, max: 10_000 },
  members: { kind: 'integer', about: 'members; with several, the leader is killed', default: 1, min: 1, max: 5 },
  seconds: { kind: 'integer', about: 'the duration of the idle phase', default: 10, min: 1, max: 3_600 },
} as const;

const callTimeoutMs = 300_000;
const repetitions = 5;

/**
 * `npm run bench -- placement_scale` runs real placement members with a large prepared state, and modelled
 * stores that report over gRPC. For each phase, it reports the longest time for which a member's event loop
 * used the CPU without running a timer. It needs Linux.
 */
export const run = workload('placement_scale', specs, async (options, report) => {
  const { hosts, processes, shards, keyspaces, members, seconds } = options;
  const stores = hosts * processes;
  if (stores % 5 !== 0)
    throw new UsageError('the stores are in five zones: --hosts times --processes must be a multiple of 5');
  using cluster = new LargeCluster();
  const sum = (field: 'sessions' | 'receivedBytes'): number => cluster.stores.reduce((all, one) => all + one[field], 0);
  const phase = async (name: string, act: () => Promise<unknown>): Promise<void> => {
    const [startMs, elections, sessions, bytes] = [
      performance.now(),
      cluster.elected.length,
      sum('sessions'),
      sum('receivedBytes'),
    ];
    await act();
    const { cpuMs, stallMs, collectionMs } = await cluster.takeUse();
    report.add(name, {
      'longest stall, CPU ms': stallMs,
      'longest GC pause, ms': collectionMs,
      'CPU s': cpuMs / 1_000,
      'duration s': (performance.now() - startMs) / 1_000,
      elections: cluster.elected.length - elections,
      'new store sessions': sum('sessions') - sessions,
      'sent to stores, KiB': (sum('receivedBytes') - bytes) / 1_024,
    });
  };
  /** The CPU time includes whatever else the members did during the request. */
  const request = async (name: string, act: () => Promise<unknown>): Promise<void> => {
    const uses = [];
    for (let at = 0; at < repetitions; at++) {
      await act();
      uses.push(await cluster.takeUse());
    }
    const stallMs = Math.max(...uses.map((use) => use.stallMs));
    report.add(name, {
      'median CPU ms': computeSpread(uses.map((use) => use.cpuMs)).median,
      'longest stall, CPU ms': stallMs,
    });
  };
  const scrape = async (): Promise<string> => (await fetch(`http://${cluster.leader.metrics}/metrics`)).text();
  const untilHealthy = async (elections: number): Promise<void> => {
    const endMs = performance.now() + callTimeoutMs;
    while (performance.now() < endMs) {
      await sleep(500);
      if (cluster.elected.length < elections) continue;
      const text = await scrape();
      if (/_health_known 1$/m.test(text) && /_shards_under_replicated 0$/m.test(text)) return;
    }
    throw new Error('the cluster did not become healthy');
  };
  const look = (page: string) => () =>
    call(cluster, DashboardService.look, {
      page,
      about: { store: '1', ...(page === 'keyspace' && { keyspace: 'tenant-1' }), at: `${Math.random()}` },
    });

  await phase('start', () => cluster.start({ stores, shards, keyspaces, rateLimit: options['rate-limit'] }, members));
  for (const store of cluster.stores) store.start();
  await phase('first reports', () => untilHealthy(1));
  const policy = buildPolicy(options.ranges, Math.ceil(shards / keyspaces));
  await phase('a policy is set', async () => {
    await call(cluster, AdminService.setKeyspacePolicy, { keyspace: 'tenant-1', ...policy });
    await untilHealthy(1);
  });
  await request('the policy is read', () => call(cluster, AdminService.getKeyspacePolicy, { keyspace: 'tenant-1' }));
  await phase('timers', () => sleep(1_000 * seconds));
  await request('/metrics', scrape);
  await request('health', () => call(cluster, AdminService.getClusterStatus, {}));
  await request('a page of shard list', () => call(cluster, AdminService.listShards, { afterShardId: 2 * shards }));
  await request('the metrics of a debug bundle', () => call(cluster, DebugService.inspect, {}));
  for (const page of ['overview', 'store', 'keyspaces', 'keyspace']) await request(`dashboard: ${page}`, look(page));
  await phase('dashboard: keys', look('keys'));
  report.add('leader', { 'resident MiB': rssBytes(cluster.leader.child.pid ?? 0) / 2 ** 20 });
  if (members > 1) {
    await phase('a scrape and a leader kill', async () => {
      await scrape();
      const elections = cluster.elected.length;
      cluster.killLeader();
      await untilHealthy(elections + 1);
      await sleep(1_000 * seconds);
    });
  }
  await phase('a keyspace is dropped', () => call(cluster, AdminService.dropKeyspace, { name: 'tenant-1' }));
  const created = { name: 'new', partitioning: Partitioning.HASH, shards: 1_024 };
  await phase('a keyspace of 1,024 shards is created', () => call(cluster, AdminService.createKeyspace, created));
});

/**
 * Returns a policy that the shards already meet, because modelled stores carry out no commands. Each range is
 * one or more whole shards. The ranges have 20 different sets of rules, which include leader preferences.
 */
function buildPolicy(count: number, shards: number): Pick<SetKeyspacePolicyRequest, 'policy' | 'ranges'> {
  const width = Math.floor(shards / (2 * count + 1));
  if (width === 0) throw new UsageError('the first keyspace needs more than two shards for each of --ranges');
  const zones = (variant: number) => [{ key: 'zone', values: ['z0', 'z1', 'z2', 'z3', 'z4', `spare-${variant}`] }];
  const ranges = Array.from({ length: count }, (_, at) => ({
    start: keyAt((2 * at + 1) * width),
    end: keyAt((2 * at + 2) * width),
    votersOn: zones(at % 20),
    leaderOn: zones(at % 4),
  }));
  return { policy: plainRules(3), ranges: encodeRanges(ranges) };
}

async function call<Request extends object, Reply extends { error: TypedError | undefined }>(
  cluster: LargeCluster,
  method: RpcMethod<Request, Reply> & { readonly requestDeserialize: (bytes: Buffer) => Request },
  part: Partial<Request>,
): Promise<void> {
  // A stall is measured, so it must not end the run.
  const channel = dialGrpc(runtime, null, 'ping', () => Promise.resolve(true))(cluster.leader.address);
  try {
    // On a busy machine, a new connection can outlast one attempt.
    for (let left = 30; left > 0 && (await channel.connected(callTimeoutMs)) !== null; left--) await sleep(100);
    const request = { ...method.requestDeserialize(Buffer.alloc(0)), clusterId, ...part };
    const { error } = await channel.unary(method, request, { timeoutMs: callTimeoutMs });
    if (error !== undefined) throw new Error(`${method.path}: ${error.message}`);
  } finally {
    channel.close();
  }
}
