import t from 'tap';
import type { BalanceStatus } from '../../src/client/index.js';
import { assertMatch, assertRejects } from '../support/assertions.js';
import { bytesPerS, CopyingCluster, shardBytes } from './support/copying_cluster.js';

const isNear = (value: number | undefined, expected: number, share: number): boolean =>
  value !== undefined && Math.abs(value - expected) <= share * expected;

t.test('an added store has an obstacle, a progress and a wait that ends when it has its share', async (t) => {
  const cluster = await CopyingCluster.start(t, { shards: 4, stores: 3 });
  const { admin, clock } = cluster;
  await cluster.run(admin.setSettings({ 'pause.balancing': null, 'limits.moves_per_store': '1' }));
  await cluster.run(admin.waitForBalance());
  await cluster.run(admin.setSettings({ 'pause.balancing': 'true' }));
  assertMatch(t, await cluster.run(admin.getBalance()), { balanced: true, replicas: 0, remainingMs: 0 });
  t.equal((await cluster.movesPage()).balance, undefined);

  await cluster.addStore();
  const paused = await cluster.run(admin.getBalance());
  assertMatch(t, paused, { balanced: false, replicas: 3, remainingMs: undefined });
  assertMatch(t, paused.obstacles[0], { by: 'balance-replicas', wants: /to store 4$/, heldBy: 'paused' });
  t.match(paused.obstacles[0]?.detail, /skerry cluster settings reset pause\.balancing/);
  t.ok(isNear(paused.bytes, 3 * shardBytes, 0.1), `${paused.bytes} bytes`);
  t.match((await cluster.movesPage()).balance?.obstacles[0]?.heldBy, /paused/);
  const error = { code: 'DEADLINE_EXCEEDED', details: { reason: 'NOT_BALANCED' }, message: /3 replicas.*has paused/ };
  const impatient = await cluster.run(cluster.machines.admin(undefined, 3_000));
  await assertRejects(t, cluster.run(impatient.waitForBalance()), error);

  await cluster.run(admin.setSettings({ 'pause.balancing': null }));
  const seen: (BalanceStatus & { atMs: number })[] = [];
  let hasFailed = false;
  const record = (status: BalanceStatus): void => {
    seen.push({ ...status, atMs: clock.nowMs });
    if (hasFailed || (status.progress?.copiedBytes ?? 0) < 2.2 * shardBytes) return;
    hasFailed = true;
    cluster.restartPlacement();
  };
  await clock.resolve(admin.waitForBalance(record), 300_000);
  const stores = await cluster.run(admin.listStores());
  t.strictSame(
    stores.map(({ replicaCount, leaderCount }) => [replicaCount, leaderCount]),
    Array(4).fill([3, 1]),
  );
  const half = seen.find(({ progress }) => (progress?.copiedBytes ?? 0) >= 1.5 * shardBytes);
  t.ok(isNear(half?.remainingMs, (1.5 * shardBytes * 1_000) / bytesPerS, 0.3), `${half?.remainingMs} ms left`);
  t.ok(isNear(seen.at(-1)?.progress?.copiedBytes, 3 * shardBytes, 0.05), 'the count has survived the failover');
});

t.test('a manual move or a drain is an obstacle to balance, and hides no other', async (t) => {
  const cluster = await CopyingCluster.start(t, { shards: 4, stores: 3 });
  const { admin } = cluster;
  const listObstacles = async (): Promise<string[]> => {
    const { obstacles } = await cluster.run(admin.getBalance());
    return obstacles.map(({ heldBy }) => heldBy);
  };
  await cluster.addStore();
  const { operatorId } = await cluster.run((await cluster.move()).read());
  const duringMove = await listObstacles();
  t.ok(duringMove.includes('operatorRunning') && duringMove.includes('paused'), duringMove.join());
  await cluster.run(admin.cancelOperator(operatorId));
  await cluster.run(admin.drainStore(1));
  await cluster.clock.advance(2_000);
  t.strictSame((await listObstacles()).slice(0, 2), ['store', 'operatorRunning']);
});

t.test('a drain keeps its finished copies when the placement leader changes', async (t) => {
  const cluster = await CopyingCluster.start(t, { shards: 3, stores: 3 });
  await cluster.addStore();
  await cluster.run(cluster.admin.setSettings({ 'limits.repairs_per_store': '1' }));
  await cluster.run(cluster.admin.drainStore(1));
  const read = async () => (await cluster.admin.getDrain(1)).progress;
  const before = await cluster.until(read, (progress) => (progress?.copiedBytes ?? 0) > 1.3 * shardBytes);
  cluster.restartPlacement();
  const after = await cluster.until(read, (progress) => progress?.state === 'done');
  t.ok(isNear(after?.copiedBytes, 3 * shardBytes, 0.01), `copied ${after?.copiedBytes}`);
  t.equal(after?.sinceUnixMs, before?.sinceUnixMs);
});

t.test('a policy keeps its finished copies when the placement leader changes', async (t) => {
  const cluster = await CopyingCluster.start(t, { shards: 1, stores: 5 });
  await cluster.setVoters(5);
  const read = async () => (await cluster.admin.getPolicyStatus('orders')).progress;
  await cluster.until(read, (progress) => (progress?.copiedBytes ?? 0) > 1.3 * shardBytes);
  cluster.restartPlacement();
  const after = await cluster.until(read, (progress) => progress?.state === 'done');
  t.ok(isNear(after?.copiedBytes, 2 * shardBytes, 0.01), `copied ${after?.copiedBytes}`);
});
