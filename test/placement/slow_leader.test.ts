import t from 'tap';
import { must } from '../../src/base/assert.js';
import { AdminService } from '../../src/gen/skerry/v1/admin.js';
import { StoreState } from '../../src/gen/skerry/v1/meta.js';
import { HeldReplica } from '../../src/gen/skerry/v1/placement.js';
import { checksPerTickMax, firstReportsWaitMs, waitingFramesMax, sliceWorkMax } from '../../placement/limits.js';
import { finish } from '../../placement/paced_work.js';
import { furtherTest } from '../support/rounds.js';
import { reasonOf } from './support/scripted_cluster.js';
import { reportFrames, SeededCluster } from './support/seeded_cluster.js';

const everySecond = { reportIntervalMs: 1_000 };
/** A frame that takes a whole slice. */
const large = { noLongerLed: new Array<number>(sliceWorkMax).fill(0) };

/** From now on, each iteration of the leader's event loop takes this long. */
function slowDown({ member: { options } }: SeededCluster, iterationMs: number): void {
  options.runtime.nextTurn = (fn) => void options.runtime.after(iterationMs, fn);
}

function listStates({ member, work }: SeededCluster): StoreState[] {
  return [...new Set([...member.state.stores.all()].map((store) => work.view.storeState(store)))];
}

t.test('a stall of the leader does not count as silence of the stores', async (t) => {
  const cluster = await SeededCluster.start(3);
  const { clock, leader } = cluster.scripted.group;
  const runtime = must(leader.runtime, 'a running leader');
  const { view } = cluster.work;
  for (const storeId of [1, 2]) cluster.connect(storeId).heartbeat(everySecond);
  await clock.advance(500);
  t.notOk(cluster.member.generationCheck.isInDoubt);
  runtime.pause();
  await clock.advance(2 * view.times.storeDownMs);
  runtime.resume();
  await clock.settle();
  t.strictSame(listStates(cluster), [StoreState.UP]);
  t.ok(view.isPresent(1));
  t.ok(cluster.member.generationCheck.isInDoubt, 'a recovery may have replaced the leader meanwhile');
  await clock.advance(view.times.storeDisconnectMs);
  t.strictSame(listStates(cluster), [StoreState.DISCONNECTED], 'later silence counts');
});

t.test('a store stays present while its frames wait for a slow leader', async (t) => {
  const cluster = await SeededCluster.start(3);
  const { scripted, storeIds } = cluster;
  const { view } = cluster.work;
  const sessions = storeIds.map((storeId) => cluster.connect(storeId));
  for (const session of sessions) session.heartbeat(everySecond);
  slowDown(cluster, 200);
  for (const session of sessions) for (let sent = 0; sent < waitingFramesMax; sent++) session.send(large);
  await scripted.group.clock.advance(1.1 * view.times.storeDisconnectMs);
  t.ok(storeIds.every((storeId) => view.isPresent(storeId)));
  t.equal(reasonOf((await scripted.call(AdminService.createKeyspace, { name: 'new' })).error), 'none');
  await scripted.group.clock.advance(4 * view.times.storeDisconnectMs);
  t.strictSame(listStates(cluster), [StoreState.DISCONNECTED], 'the silence begins when the frames are handled');
});

t.test('a slow leader takes full reports a few at a time, and heartbeats in between', async (t) => {
  const cluster = await SeededCluster.start(20);
  const { clock } = cluster.scripted.group;
  const { view } = cluster.work;
  const shards = cluster.addKeyspace('large', 20);
  const [idle, ...reporting] = cluster.storeIds.map((storeId) => cluster.connect(storeId));
  slowDown(cluster, 200);
  for (const [at, session] of reporting.entries()) {
    for (const frame of [large, large, large, ...reportFrames(shards, at + 2)]) session.send(frame);
  }
  idle?.heartbeat({ usedBytes: 1 });
  await clock.advance(3_000);
  t.equal(view.report(1)?.usedBytes, 1);
  t.ok(view.census.reported > 0, 'the first stores have finished');
  for (const session of reporting.slice(-3)) session.emit('cancelled');
  t.equal(cluster.work.sessions.size, 17, 'a store that gives up leaves the queue');
  await clock.advance(10_000);
  t.equal(view.census.reported, 16);
});

t.test('a new leader does not balance while first reports are still waiting for it', async (t) => {
  const cluster = await SeededCluster.start(3);
  const { clock } = cluster.scripted.group;
  const shards = cluster.addKeyspace('large', 3);
  const sessions = cluster.storeIds.map((storeId) => cluster.connect(storeId));
  slowDown(cluster, firstReportsWaitMs / 5);
  for (const at of [0, 1, 2]) {
    for (const frame of [large, large, large, ...reportFrames(shards, at + 1)]) sessions[0]?.send(frame);
  }
  await clock.advance(firstReportsWaitMs + 1_000);
  t.equal(cluster.work.view.census.reported, 1);
  t.notOk(cluster.work.view.hasShardReports());
});

t.test('a store is not overdue while first frames wait for a new leader', async (t) => {
  const cluster = await SeededCluster.start(40);
  const { clock } = cluster.scripted.group;
  const { view } = cluster.work;
  const held = new Array<HeldReplica>(sliceWorkMax).fill(HeldReplica.create());
  slowDown(cluster, 400);
  for (const storeId of cluster.storeIds.slice(1)) cluster.connect(storeId, { held });
  await clock.advance(1.1 * view.times.storeDisconnectMs);
  t.ok(cluster.work.sessions.size < 39);
  t.equal(view.storeState(cluster.member.state.stores.find(40)), StoreState.UP);
  t.notOk(view.isWarmedUp());
  await clock.advance(2 * view.times.storeDisconnectMs);
  t.equal(cluster.work.sessions.size, 39);
  t.equal(view.storeState(cluster.member.state.stores.find(1)), StoreState.DISCONNECTED);
});

furtherTest(t, 'a report that needs an operator does not queue behind the first reports of other shards', async (t) => {
  const cluster = await SeededCluster.start(3);
  const { clock } = cluster.scripted.group;
  const shards = cluster.addKeyspace('large', 2 * checksPerTickMax + 4);
  const sessions = cluster.storeIds.map((storeId) => cluster.connect(storeId));
  sessions.forEach((session, at) => reportFrames(shards, at + 1).forEach((frame) => session.send(frame)));
  await clock.settle();
  const report = must(reportFrames(shards, 3).at(-1)?.shards?.at(-1), 'the last report');
  sessions[2]?.send({ shards: [{ ...report, approximateBytes: 2 ** 40 }] });
  const { planner } = cluster.work;
  cluster.work.hasIds(4, 0);
  await clock.advance(100);
  finish(planner.checkShards());
  finish(planner.checkShards());
  t.equal(planner.table.onShard(report.shard?.shardId ?? 0)?.plan.kind, 'split-shard');
});
