import { must } from '../../../src/base/assert.js';
import { toError } from '../../../src/base/thrown.js';
import { LivenessError, SafetyError } from '../verdict.js';
import { SimClient } from '../workload.js';
import {
  catchMoment,
  connectRaw,
  expectRecovery,
  findFollowers,
  moveLeader,
  orNull,
  pauseBalancing,
  restartStores,
  splitInTwo,
  type Stage,
  waitTimeoutMs,
} from './stage.js';

/** Enough for the client to use every replica that it considers. */
const boundedReads = 20;

/**
 * Writes are appended to the log after a split, and their responses are lost. The client retries them on the
 * new shard, which has no record of what the old shard did after the split (INV-45).
 */
export async function writesBehindSplit({ cluster, admin, client, kv, shard, leader }: Stage): Promise<void> {
  const { clock, net } = cluster;
  net.cut(leader.name, client.name);
  const split = orNull(admin.splitShard({ shardId: shard.shardId, splitKey: Buffer.from('m'), wait: false }));
  const isSplit = (): boolean => leader.store?.replicas.machine(shard.shardId)?.shard.endKey.length !== 0;
  const counts: Promise<bigint | null>[] = [];
  while (!isSplit() && counts.length < 200) {
    counts.push(orNull(kv.increment(`n-${counts.length}`)));
    await clock.advance(1);
  }
  await clock.advance(50);
  leader.kill();
  net.healAll();
  leader.boot();
  await clock.resolve(split);
  const doubled = (await clock.resolve(Promise.all(counts))).findIndex((count) => count !== null && count !== 1n);
  if (doubled >= 0) throw new SafetyError(`n-${doubled} was incremented once, and counts more`);
}

/**
 * A store misses a split, and then reaches only the leader of the new shard. That shard's snapshot overlaps
 * the store's unsplit replica, and must wait for it.
 */
export async function storeMissesSplit(stage: Stage): Promise<void> {
  const { cluster, admin, kv, shard, leader } = stage;
  const { clock, net } = cluster;
  await pauseBalancing(stage);
  await moveLeader(cluster, shard, leader);
  const [absent, other] = findFollowers(stage);
  absent.kill();
  await clock.resolve(admin.splitShard({ shardId: shard.shardId, splitKey: Buffer.from('m'), wait: true }));
  await clock.resolve(kv.set('second', 1));
  const right = must(cluster.shards().at(-1), 'the new shard');
  await moveLeader(cluster, right, other);
  net.cut(leader.name, absent.name);
  absent.boot();
  await clock.advance(waitTimeoutMs);
  net.healAll();
  await expectRecovery(cluster, () => cluster.convergenceProblem());
  await moveLeader(cluster, right, absent);
  if ((await clock.resolve(kv.get('second'))).value !== 1) throw new SafetyError('a write after the split was lost');
}

/**
 * A store misses a split, and the parent then loses its two other replicas. The new half needs that store, and
 * must serve. The parent must serve too once one of its intact replicas returns.
 */
export async function parentLosesMajority(stage: Stage): Promise<void> {
  const { cluster, admin, kv, shard, leader } = stage;
  const { clock } = cluster;
  await pauseBalancing(stage);
  await moveLeader(cluster, shard, leader);
  await expectRecovery(cluster, () => cluster.convergenceProblem());
  const [absent, other] = findFollowers(stage);
  absent.kill();
  await clock.resolve(admin.splitShard({ shardId: shard.shardId, splitKey: Buffer.from('m'), wait: true }));
  await clock.resolve(kv.set('second', 1));
  leader.kill();
  cluster.corruptedStoreIds.add(other.storeId);
  must(other.store?.multi.group(shard.shardId), 'a replica of the parent').reportCorruption();
  absent.boot();
  await clock.advance(waitTimeoutMs);
  const entry = await clock.resolve(orNull(kv.get('second')));
  if (entry === null || (await clock.resolve(orNull(kv.set('third', 2)))) === null)
    throw new LivenessError('a new half with a majority does not serve while its parent has none');
  absent.powerCut();
  absent.boot();
  leader.boot();
  await expectRecovery(cluster, () => cluster.convergenceProblem(), 3 * waitTimeoutMs);
  await moveLeader(cluster, shard, absent);
  const values = await clock.resolve(Promise.all(['first', 'second', 'third'].map((key) => kv.get(key))));
  if (values.some(({ value }, at) => value !== at)) throw new SafetyError('a write was lost with a displaced replica');
}

/** After a split, a replica keeps answering reads with a staleness bound from its earlier proof. */
export async function boundedReadsSpanSplit(stage: Stage): Promise<void> {
  const { cluster, client } = stage;
  const { clock } = cluster;
  const skerry = await clock.resolve(connectRaw(client));
  await clock.resolve(skerry.set('a', 'written'));
  const readRepeatedly = async (): Promise<void> => {
    for (let read = 0; read < boundedReads; read++) {
      const entry = await clock.resolve(skerry.get('a', { maxStaleness: 2 * waitTimeoutMs }));
      if (entry === null) throw new SafetyError('a read missed a write that was older than its bound');
      await clock.advance(10);
    }
  };
  await clock.advance(2 * waitTimeoutMs);
  await readRepeatedly();
  await splitInTwo(stage);
  await readRepeatedly();
}

/** Moves a replica to a store that has just hung permanently. The move must not block its shard. */
export async function moveToHungStore({ cluster, admin, shard, leader }: Stage): Promise<void> {
  const { clock } = cluster;
  const { shardId, replicas } = shard;
  const target = cluster.stores.find(({ storeId }) => !replicas.some((r) => r.storeId === storeId));
  if (target === undefined) return;
  // Pause the store, because placement would notice a killed process immediately.
  target.pause();
  const move = { shardId, fromStoreId: leader.storeId, toStoreId: target.storeId, wait: false };
  const operator = await clock.resolve(orNull(admin.moveReplica(move)));
  const runs = (): boolean => {
    const running = cluster.placementLeader()?.leading?.planner.table.running() ?? [];
    return [...running].some(({ operatorId }) => operatorId === operator?.operatorId);
  };
  await expectRecovery(cluster, () => (runs() ? `a move to ${target.name}, which hangs, has not ended` : null));
}

/**
 * During a merge, the target's leadership moves to a store that has lost its replica of the source. The
 * source's leadership cannot follow, and the merge must still end (INV-46).
 */
export async function mergeWithLostSource(stage: Stage): Promise<void> {
  const { cluster, admin, leader } = stage;
  await pauseBalancing(stage);
  const { left: target, right: source, follower } = await splitInTwo(stage);
  for (const shard of [target, source]) await moveLeader(cluster, shard, leader);
  // The merge cannot be committed while a replica lacks the source's last entry.
  follower.pause();
  await cluster.clock.resolve(
    admin.mergeShards({ shardId: source.shardId, targetShardId: target.shardId, wait: false }),
  );
  const isMerging = (): boolean => leader.store?.replicas.machine(source.shardId)?.isMerging === true;
  await catchMoment(cluster, isMerging, 'the merge is prepared');
  cluster.corruptedStoreIds.add(follower.storeId);
  must(follower.store?.multi.group(source.shardId), 'a replica of the source').reportCorruption();
  follower.resume();
  await moveLeader(cluster, target, follower);
  await expectRecovery(cluster, () => (isMerging() ? 'the source of a merge still serves nothing' : null));
}

/**
 * The leader of a prepared source is cut off from the other servers, which roll the merge back. Its clients
 * still reach it, and must find the new leader.
 */
export async function mergingLeaderIsCutOff(stage: Stage): Promise<void> {
  const { cluster, admin, client, kv, leader } = stage;
  const { clock, net } = cluster;
  await pauseBalancing(stage);
  const { left: target, right: source, follower } = await splitInTwo(stage);
  for (const shard of [target, source]) await moveLeader(cluster, shard, leader);
  await clock.resolve(kv.set('second', 1));
  // The merge cannot be committed while a replica lacks the source's last entry.
  follower.pause();
  await clock.resolve(admin.mergeShards({ shardId: source.shardId, targetShardId: target.shardId, wait: false }));
  const isMerging = (): boolean => leader.store?.replicas.machine(source.shardId)?.isMerging === true;
  await catchMoment(cluster, isMerging, 'the merge is prepared');
  // Placement would otherwise announce the new leader to a client that watches the routes.
  for (const { name } of cluster.placements) net.cut(name, client.name);
  for (const { name } of cluster.machines.filter((other) => other !== leader)) {
    net.cut(name, leader.name);
    net.cut(leader.name, name);
  }
  follower.resume();
  const entry = await clock.resolve(orNull(kv.get('second')));
  if (entry === null) throw new LivenessError('a client stays with a store that has missed the end of a merge');
  net.healAll();
}

/** An entry is deleted while its watcher is paused and has lost its connection. */
export async function watcherMissesDelete({ cluster, client, kv }: Stage): Promise<void> {
  const { clock, environment } = cluster;
  const watcher = new SimClient('absent-watcher', client.number + 1, environment, client.prng.nextU32());
  let lastChange = 'nothing';
  const watch = async (): Promise<void> => {
    for await (const changes of (await connectRaw(watcher)).watch({})) lastChange = changes.at(-1)?.type ?? lastChange;
  };
  watch().catch((error: unknown) => environment.unexpected(toError(error)));
  await clock.until(() => lastChange === 'set', 'the watcher knows the entry');
  watcher.runtime.pause();
  restartStores(cluster, 0);
  await clock.resolve(kv.delete('first'));
  watcher.runtime.resume();
  await expectRecovery(cluster, () => (lastChange === 'delete' ? null : 'a watcher has not learned of a delete'));
}
