import t from 'tap';
import { plainRules } from '../../placement/planning/rules/placement_rules.js';
import { must } from '../../src/base/assert.js';
import { assertMatch } from '../support/assertions.js';
import { bytesPerS, CopyingCluster, shardBytes } from './support/copying_cluster.js';

const isNear = (value: number | undefined, expected: number, share: number): boolean =>
  value !== undefined && Math.abs(value - expected) <= share * expected;

t.test('a move reports the bytes that have arrived, their rate and the time that is left', async (t) => {
  const cluster = await CopyingCluster.start(t);
  const move = await cluster.move();
  const half = await cluster.until(move.progress, ({ copiedBytes }) => copiedBytes >= shardBytes / 2);
  const halfAtMs = cluster.clock.nowMs;
  assertMatch(t, half, { state: 'copying', restarts: 0, estimated: false });
  t.ok(isNear(half.totalBytes, shardBytes, 0.1), `total ${half.totalBytes}`);
  t.ok(isNear(half.bytesPerS, bytesPerS, 0.25), `rate ${half.bytesPerS}`);
  const [row] = (await cluster.movesPage()).running;
  assertMatch(t, row, { keyspace: 'orders', progress: { state: 'copying', totalBytes: half.totalBytes } });
  const { progress, keyspace } = await cluster.until(move.read, ({ state }) => state === 'success');
  t.ok(isNear(half.remainingMs, cluster.clock.nowMs - halfAtMs, 0.3), `time left ${half.remainingMs}`);
  t.equal(keyspace, 'orders');
  assertMatch(t, progress, { state: 'done', totalBytes: progress?.copiedBytes, estimated: false });
  t.ok(isNear(progress?.copiedBytes, shardBytes, 0.01));
});

t.test('a copy that is cut off is stalled, and counts no byte twice when it resumes', async (t) => {
  const cluster = await CopyingCluster.start(t);
  const move = await cluster.move();
  await cluster.until(move.progress, ({ copiedBytes }) => copiedBytes > shardBytes / 4);
  cluster.machines.net.cut(move.sender.name, move.receiver.name);
  const stalled = await cluster.until(move.progress, ({ state }) => state === 'stalled');
  t.strictSame([stalled.bytesPerS, stalled.remainingMs], [0, undefined]);
  cluster.machines.net.healAll();
  const done = await cluster.until(move.progress, ({ state }) => state === 'done');
  t.ok(isNear(done.copiedBytes, shardBytes, 0.01), `copied ${done.copiedBytes}`);
});

for (const side of ['receiver', 'sender'] as const) {
  t.test(`the count starts again if the ${side} restarts`, async (t) => {
    const cluster = await CopyingCluster.start(t);
    const move = await cluster.move();
    await cluster.until(move.progress, ({ copiedBytes }) => copiedBytes > shardBytes / 2);
    move[side].kill();
    move[side].boot();
    await cluster.until(move.progress, ({ copiedBytes }) => copiedBytes < shardBytes / 4);
    const done = await cluster.until(move.progress, ({ state }) => state === 'done');
    t.equal(done.restarts, side === 'receiver' ? 1 : 0, 'only the same leader knows of the first attempt');
    t.ok(isNear(done.copiedBytes, shardBytes, 0.01), `copied ${done.copiedBytes}`);
  });
}

t.test('a new placement leader continues the count of a move', async (t) => {
  const cluster = await CopyingCluster.start(t);
  const move = await cluster.move();
  const before = await cluster.until(move.progress, ({ copiedBytes }) => copiedBytes > shardBytes / 4);
  cluster.restartPlacement();
  const after = await cluster.until(move.progress, ({ state }) => state === 'copying');
  t.ok(after.copiedBytes >= before.copiedBytes && after.remainingMs !== undefined);
});

t.test('a drain adds up its finished, running and queued copies', async (t) => {
  const cluster = await CopyingCluster.start(t, { shards: 3, stores: 3 });
  await cluster.addStore();
  await cluster.run(cluster.admin.setSettings({ 'limits.repairs_per_store': '1', 'pause.policy_moves': 'true' }));
  await cluster.run(cluster.admin.drainStore(1));
  const seen = await cluster.record(async () => must((await cluster.admin.getDrain(1)).progress, 'progress'));
  t.strictSame(
    seen.filter(({ totalBytes }) => !isNear(totalBytes, 3 * shardBytes, 0.1)),
    [],
  );
  t.strictSame(
    seen.filter(({ copiedBytes }, at) => copiedBytes < (seen[at - 1]?.copiedBytes ?? 0)),
    [],
  );
  t.ok(isNear(seen.at(-1)?.copiedBytes, 3 * shardBytes, 0.01));
  t.ok(isNear(seen[seen.length >> 1]?.remainingMs, (1.5 * shardBytes * 1_000) / bytesPerS, 0.25));
});

t.test('a new placement leader knows the sizes in its first response about a drain', async (t) => {
  const cluster = await CopyingCluster.start(t, { shards: 3, stores: 3, placements: 3 });
  const { admin, clock } = cluster;
  await cluster.addStore();
  await cluster.run(admin.setSettings({ snapshot_bytes_per_second: '64KiB' }));
  await cluster.run(admin.drainStore(1));
  for (let failovers = 0; failovers < 2; failovers++) {
    await clock.advance(3_000);
    cluster.failOver();
    const { bytes, replicas } = await cluster.run(admin.getDrain(1));
    t.ok(replicas === 3 && isNear(bytes, 3 * shardBytes, 0.1), `${replicas} replicas have ${bytes} bytes`);
  }
});

t.test('the moves of a policy wait while they are paused, and then add up', async (t) => {
  const cluster = await CopyingCluster.start(t, { shards: 2, stores: 5 });
  await cluster.run(cluster.admin.setSettings({ 'pause.policy_moves': 'true' }));
  await cluster.setVoters(5);
  cluster.restartPlacement();
  await cluster.clock.advance(20_000);
  t.strictSame(await cluster.run(cluster.admin.listOperators()), []);
  const { policies } = await cluster.movesPage();
  assertMatch(t, policies, [{ keyspace: 'orders', progress: { state: 'paused', copiedBytes: 0 } }]);
  await cluster.run(cluster.admin.setSettings({ 'pause.policy_moves': null }));
  const seen = await cluster.record(() => cluster.policyProgress());
  t.strictSame(
    seen.filter(({ totalBytes }) => !isNear(totalBytes, 4 * shardBytes, 0.1)),
    [],
  );
  t.ok(isNear(seen.at(-1)?.copiedBytes, 4 * shardBytes, 0.01));
  // Operators that are still promoting their learners would count towards the next policy.
  await cluster.until(
    () => cluster.admin.listOperators(),
    ({ length }) => length === 0,
  );
  await cluster.setVoters(3);
  assertMatch(t, await cluster.run(cluster.policyProgress()), { state: 'done', totalBytes: 0 });
});

t.test('a policy is not met until its learner has the data', async (t) => {
  const cluster = await CopyingCluster.start(t);
  await cluster.run(cluster.admin.setKeyspacePolicy('orders', { ...plainRules(3), learners: [{ count: 1, on: [] }] }));
  const met = await cluster.until(
    () => cluster.admin.getPolicyStatus('orders'),
    ({ state }) => state === 'met',
  );
  t.ok(isNear(met.progress?.copiedBytes, shardBytes, 0.01));
});
