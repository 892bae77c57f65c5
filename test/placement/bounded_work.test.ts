import t from 'tap';
import { must } from '../../src/base/assert.js';
import { StoreActivity } from '../../src/gen/skerry/v1/activity.js';
import { AdminService } from '../../src/gen/skerry/v1/admin.js';
import { Partitioning } from '../../src/gen/skerry/v1/meta.js';
import { VirtualRuntime } from '../../src/testing/simulated/virtual_runtime.js';
import type { PageContext } from '../../placement/dashboard/page_query.js';
import { buildPage } from '../../placement/dashboard/pages.js';
import { LeaderTasks } from '../../placement/leader/leader_tasks.js';
import { LeaderWork } from '../../placement/leader/leader_work.js';
import { activityWindowMs, checksPerTickMax, loadSampleMs, sliceWorkMax } from '../../placement/limits.js';
import { finish } from '../../placement/paced_work.js';
import { placementRegistry } from '../../placement/placement_metrics.js';
import { examineWithoutLeader } from '../../placement/reports/cluster_status.js';
import { furtherTest } from '../support/rounds.js';
import { SeededCluster, reportFrames } from './support/seeded_cluster.js';

/*
 * Every record of a shard is behind a Map or a Set, so the lookups and iteration steps of all collections
 * measure work without a clock. A walk over the shards costs at least one unit for each.
 */
let work = 0;

function countCalls(prototype: object, name: string): void {
  const original = Reflect.get(prototype, name) as (...args: unknown[]) => unknown;
  Reflect.set(prototype, name, function counted(this: unknown, key: unknown): unknown {
    work++;
    return original.call(this, key);
  });
}

countCalls(Map.prototype, 'get');
countCalls(Set.prototype, 'has');
for (const iterator of [new Map().keys(), new Set().keys()])
  countCalls(Object.getPrototypeOf(iterator) as object, 'next');

/** The most work between two returns to the event loop, by request or by the source text of a timer. */
let most = new Map<string, number>();
let request = '';

function endTask(name = request): void {
  const done = work;
  most.set(name, Math.max(done, most.get(name) ?? 0));
  work = 0;
}

const runtime = VirtualRuntime.prototype;
const [every, nextTurn] = [Reflect.get(runtime, 'every'), Reflect.get(runtime, 'nextTurn')];
/** The timers of the leader's tasks share one source text, so each is named after its task. */
let taskText: string | null = null;
for (const name of ['every', 'everyInSteps'] as const) {
  const original = Reflect.get(LeaderTasks.prototype, name) as (periodMs: number, task: unknown) => void;
  LeaderTasks.prototype[name] = function (periodMs: number, task: unknown) {
    taskText ??= String(task);
    original.call(this, periodMs, task);
    taskText = null;
  };
}
runtime.every = function (periodMs, fn) {
  const name = `the timer ${taskText ?? String(fn)}`;
  return every.call(this, periodMs, () => {
    endTask();
    fn();
    endTask(name);
  });
};
runtime.nextTurn = function (fn) {
  nextTurn.call(this, () => {
    endTask();
    fn();
  });
};

async function measure(name: string, run: () => Promise<unknown>): Promise<void> {
  request = name;
  work = 0;
  await run();
  endTask();
  request = '';
}

/** A little more than three slices, so that every sliced walk reaches its limit. */
const shardsPerFiveStores = 3 * Math.max(checksPerTickMax, sliceWorkMax) + 12;

/** Runs the handlers of a cluster whose stores have the same number of replicas at every scale. */
async function measureHandlers(scale: number): Promise<Map<string, number>> {
  const cluster = await SeededCluster.start(5 * scale);
  const { scripted, member, storeIds } = cluster;
  const { clock } = scripted.group;
  const shards = cluster.addKeyspace('large', scale * shardsPerFiveStores, 1_000);
  const frames = storeIds.map((storeId) => reportFrames(shards, storeId));
  const sessions = storeIds.map((storeId) => cluster.connect(storeId, { acceptsPartialAllowances: true }));
  most = new Map();
  const call = async (...args: Parameters<typeof scripted.call<object, { error: unknown }>>): Promise<void> => {
    const { error } = await scripted.call(...args);
    if (error !== undefined) throw new Error(`${request}: ${JSON.stringify(error)}`);
  };
  const admin = (name: string, method: keyof typeof AdminService, part: object): Promise<void> =>
    measure(name, () => call(AdminService[method] as never, part));

  await measure('the first reports', () => {
    sessions.forEach((session, at) => frames[at]?.forEach((frame) => session.send(frame)));
    return clock.settle();
  });
  await measure('background work', () => clock.advance(loadSampleMs));
  const { isComplete, unhealthy } = cluster.work.view.census;
  if (!isComplete || unhealthy.withoutLeader > 0) throw new Error('the cluster has not become healthy');
  await measure('the start of a leader', async () => {
    const { state, leaders, proposer, paced, options } = member;
    const callbacks = {
      catchUp: (ms: number) => member.catchUp(ms),
      routeChanged: () => 0,
      notifyWaiters: () => 0,
      memberList: () => member.memberList(),
    };
    const applied = { term: 1, index: 1 };
    const next = new LeaderWork({ ...options, ...callbacks, state: () => state, applied, leaders, proposer, paced });
    await clock.settle();
    next.close('');
  });
  await measure('a scrape', () => clock.resolve(placementRegistry(member).metrics()));
  await admin('status', 'getClusterStatus', {});
  await measure('status without a leader', () => clock.resolve(member.paced.run(examineWithoutLeader(member))));
  const context = { member, work: cluster.work, caller: {} } as PageContext;
  const query = { keyspace: 'large', store: '1', shard: `${must(shards[0], 'a shard').shardId}` };
  for (const page of ['overview', 'stores', 'store', 'keyspaces', 'keyspace', 'keys', 'shard', 'moves', 'placement']) {
    await measure(`the page ${page}`, () => clock.resolve(member.paced.run(buildPage(context, page, query))));
  }
  await admin('a page of shards', 'listShards', { limit: 10 });
  await admin('a page of the shards of a keyspace', 'listShards', { keyspace: 'large', limit: 10 });
  await admin('a page of the shards of a store', 'listShards', { storeId: 1, limit: 10 });
  await admin('the limits of a keyspace', 'getKeyspaceLimits', { keyspace: 'large' });
  await admin('a new keyspace', 'createKeyspace', { name: 'new', partitioning: Partitioning.HASH, shards: 16 });
  // These stores never confirm a drop.
  const drop = async (name: string): Promise<void> => {
    const { error } = await scripted.call(AdminService.dropKeyspace, { name });
    if (error?.detail?.$case !== 'undetermined') throw new Error(`${request}: ${JSON.stringify(error)}`);
  };
  await measure('dropping a small keyspace', () => drop('new'));
  await measure('the loss of all stores', async () => {
    cluster.work.view.setTime(clock.nowMs + 60_000);
    await call(AdminService.getClusterStatus as never, {});
  });
  await measure('dropping a large keyspace', () => drop('large'));
  most.delete('');
  for (const machine of scripted.group.machines) machine.powerCut();
  return most;
}

t.test('the meter notices a walk over a collection', async (t) => {
  const ids = new Set(Array.from({ length: 1_000 }, (_, at) => at));
  await measure('a copy', () => Promise.resolve([...ids]));
  t.ok(must(most.get('a copy'), 'a measurement') >= ids.size);
});

t.test('the work of a new keyspace grows linearly with the number of stores', async (t) => {
  const measureCreation = async (stores: number): Promise<number> => {
    const cluster = await SeededCluster.start(stores);
    const { scripted } = cluster;
    for (const storeId of cluster.storeIds) cluster.connect(storeId);
    await scripted.group.clock.settle();
    most = new Map();
    await measure('creation', async () => {
      t.equal((await scripted.call(AdminService.createKeyspace, { name: 'new' })).error, undefined);
    });
    for (const machine of scripted.group.machines) machine.powerCut();
    return must(most.get('creation'), 'a measurement');
  };
  const [small, large] = [await measureCreation(25), await measureCreation(50)];
  t.ok(large < 2.5 * small, `${small} and ${large}`);
});

t.test('heartbeats that have waited for the leader do not add to the work of a load sample', async (t) => {
  const cluster = await SeededCluster.start(1);
  const { activity } = cluster.work.monitor;
  const { keyspaceId, shardId } = must(cluster.addKeyspace('one', 1)[0], 'a shard');
  const session = cluster.connect(1);
  const measureSample = async (heartbeats: number, reads: number): Promise<number> => {
    const shards = new Array(20).fill({ keyspaceId, shardId, counts: { reads } }) as object[];
    const report = StoreActivity.fromPartial({ intervalMs: 1_000, total: { reads }, shards });
    for (let sent = 0; sent < heartbeats; sent++) session.heartbeat({}, { activity: report });
    await cluster.scripted.group.clock.settle();
    work = 0;
    finish(activity.measureShards());
    return work;
  };
  const usual = await measureSample(Math.ceil(activityWindowMs / 1_000), 100);
  t.equal(await measureSample(60, 7), usual);
  t.equal(Math.round(activity.summarize(1)?.perSecond.reads ?? 0), 7, 'only the latest reports count');
  for (const machine of cluster.scripted.group.machines) machine.powerCut();
});

furtherTest(t, 'no handler of the leader does more work at once in a cluster with more shards', async (t) => {
  const small = await measureHandlers(1);
  const large = await measureHandlers(2);
  t.ok(large.size > 25, 'the timers are measured as well');
  // Some handlers visit each store, which costs far less than a visit to each added shard.
  const allowed = shardsPerFiveStores / 2;
  for (const [name, done] of large) {
    const before = small.get(name) ?? 0;
    t.ok(done - before < allowed, `${name}: ${before} and ${done}`);
  }
});
