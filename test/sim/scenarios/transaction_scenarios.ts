import { transactionMsMax } from '../../../src/base/limits.js';
import { silentLogger } from '../../../src/base/logger.js';
import type { SkerryClient } from '../../../src/client/index.js';
import { KeyspaceOpener } from '../../../src/client/core/open_keyspace.js';
import type { Shard } from '../../../src/gen/skerry/v1/meta.js';
import type { LockConflict } from '../../../store/transactions/lock_table.js';
import type { SimCluster } from '../cluster.js';
import { appendToRangeList, readRangeList } from '../range_lists.js';
import { SafetyError } from '../verdict.js';
import { SimClient } from '../workload.js';
import {
  catchMoment,
  connectRaw,
  expectRecovery,
  findLeader,
  keyspace,
  moveLeader,
  orNull,
  pauseBalancing,
  restartStores,
  splitInTwo,
  type Stage,
} from './stage.js';

/** One key in each half of the shard. */
const keys = ['a', 'z'];
const mutations = keys.map((key) => ({ type: 'set', key, value: 'written' }) as const);
/** Random delays sometimes let one transaction finish before the other validates its reads. */
const crossingRounds = 5;
/** In about one round of four, the random delay of a scan ends when the transaction has no lock. */
const overtakingRounds = 6;

/**
 * A coordinator crashes directly after its commit, and the leaders of its two shards cannot reach each other.
 * The commit record must outlast the other lock, which would otherwise be rolled back (INV-49).
 */
export async function commitAcrossPartition(stage: Stage): Promise<void> {
  const { cluster, leader } = stage;
  const { clock, net } = cluster;
  await pauseBalancing(stage);
  const { left, right, follower } = await splitInTwo(stage);
  await moveLeader(cluster, left, leader);
  await moveLeader(cluster, right, follower);
  await crashAfterCommit(stage, [left, right]);
  net.cut(leader.name, follower.name);
  net.cut(follower.name, leader.name);
  await clock.advance(2 * transactionMsMax);
  net.healAll();
  await expectRecovery(cluster, () => (listLocks(cluster, [left, right]).length > 0 ? 'locks remain' : null));
  await expectCommitted(stage);
}

/** A coordinator stalls before its commit until its locks have been rolled back. It must start again (INV-49). */
export async function coordinatorStalls(stage: Stage): Promise<void> {
  const { cluster, client } = stage;
  const { left, right } = await splitInTwo(stage);
  const write = (await cluster.clock.resolve(connectRaw(client))).write({ mutations });
  await catchMoment(cluster, () => listLocks(cluster, [left, right]).length > 0, 'a key is locked');
  client.stall(2 * transactionMsMax);
  await cluster.clock.resolve(write);
  await expectCommitted(stage);
}

/** Two concurrent transactions each write if the key or range of the other is empty. Only one may (INV-49). */
export async function transactionsCross(stage: Stage): Promise<void> {
  const { cluster, client } = stage;
  const { clock } = cluster;
  await splitInTwo(stage);
  const other = new SimClient('rival', client.number + 1, cluster.environment, client.prng.nextU32());
  const [one, two] = await clock.resolve(Promise.all([connectRaw(client), connectRaw(other)]));
  const byKey = async (skerry: SkerryClient, read: string, key: string): Promise<boolean> =>
    (await skerry.write({ checks: [{ key: read, revision: 0 }], mutations: [{ type: 'set', key, value: '' }] })).ok;
  const byRange = (skerry: SkerryClient, read: string, prefix: string): Promise<boolean> =>
    skerry
      .transaction(async (tx) => {
        const isEmpty = (await readRangeList(tx, read)).length === 0;
        if (isEmpty) appendToRangeList(tx, prefix, 0, 1);
        return isEmpty;
      })
      .then(({ value }) => value);
  for (let round = 0; round < crossingRounds; round++) {
    for (const writeIfEmpty of [byKey, byRange]) {
      const [left, right] = [`a-${writeIfEmpty.name}-${round}/`, `z-${writeIfEmpty.name}-${round}/`];
      const wrote = await clock.resolve(Promise.all([writeIfEmpty(one, left, right), writeIfEmpty(two, right, left)]));
      if (!wrote.includes(false)) throw new SafetyError(`write skew on ${left} and ${right}`);
    }
  }
}

/** A burst adds to counters in two shards. Only the write whose check fails is left out. */
export async function additionsShareCommit(stage: Stage): Promise<void> {
  const { clock } = stage.cluster;
  await splitInTwo(stage);
  const skerry = await clock.resolve(connectRaw(stage.client));
  const counters = ['a-count', 'z-count'];
  const additions = counters.map((key) => ({ type: 'fold', key, by: 'sum', operand: 1n }) as const);
  const writes = [0, 0, 0, 1, 0, 0].map((revision, at) =>
    skerry.write({ mutations: additions, checks: [{ key: `absent-${at}`, revision }] }),
  );
  const failed = (await clock.resolve(Promise.all(writes))).flatMap(({ ok }, at) => (ok ? [] : at)).join();
  const counts = (await clock.resolve(skerry.batchGet(counters))).map((count) => count?.readBigInt64BE()).join();
  if (failed !== '3' || counts !== '5,5') throw new SafetyError(`writes ${failed} failed, and the sums are ${counts}`);
}

/** All stores restart with their clocks set back while the locks of a crashed coordinator remain. */
export async function locksFromTheFuture(stage: Stage): Promise<void> {
  const { left, right } = await splitInTwo(stage);
  await crashAfterCommit(stage, [left, right]);
  restartStores(stage.cluster, -transactionMsMax);
  await expectCommitted(stage);
}

/** A shard splits while a stalled coordinator holds a lock in it. The new shard must resolve the lock. */
export async function splitMeetsLocks(stage: Stage): Promise<void> {
  const { cluster, admin } = stage;
  await pauseBalancing(stage);
  const { left, right } = await splitInTwo(stage);
  (await runUntilCommitted(stage, [left, right])).stall(2 * transactionMsMax);
  await cluster.clock.resolve(admin.splitShard({ shardId: right.shardId, splitKey: Buffer.from('t'), wait: true }));
  await expectCommitted(stage);
}

/** A shard is merged away while a stalled coordinator holds a lock in it. The target must resolve it. */
export async function mergeMeetsLocks(stage: Stage): Promise<void> {
  const { cluster, admin, leader } = stage;
  await pauseBalancing(stage);
  const { left, right } = await splitInTwo(stage);
  for (const shard of [left, right]) await moveLeader(cluster, shard, leader);
  (await runUntilCommitted(stage, [left, right])).stall(2 * transactionMsMax);
  await cluster.clock.resolve(admin.mergeShards({ shardId: right.shardId, targetShardId: left.shardId, wait: true }));
  await expectCommitted(stage);
}

/** A frontend shuts down directly after a cross-shard write. Its locks must not be left to the sweeper. */
export async function frontendCloses(stage: Stage): Promise<void> {
  const { cluster, client } = stage;
  const { left, right } = await splitInTwo(stage);
  // The stores would otherwise hide the fault, which they cannot do before cluster version 5.
  const sweepers = cluster.running().map(({ store }) => store.lockSweeper);
  for (const sweeper of sweepers) sweeper.abandon = () => undefined;
  const writeAndClose = client.open(async (options) => {
    const opener = new KeyspaceOpener({ ...options, keyspace, runtime: client.runtime }, silentLogger);
    await (await opener.opened).write({ mutations });
    await opener.close();
  });
  await cluster.clock.resolve(writeAndClose);
  await cluster.clock.advance(transactionMsMax / 5);
  if (listLocks(cluster, [left, right]).length > 0) throw new SafetyError('a graceful shutdown left locks behind');
  for (const sweeper of sweepers) Reflect.deleteProperty(sweeper, 'abandon');
}

/**
 * While scans wait for the disk, a transaction commits and later writes follow it. A page with one of those
 * must also have the transaction's write, although that is still a lock, and was not when the scan began.
 */
export async function scanIsOvertaken(stage: Stage): Promise<void> {
  const { cluster, client } = stage;
  const { clock, stores } = cluster;
  const { left, right } = await splitInTwo(stage);
  const skerry = await clock.resolve(connectRaw(client));
  const listKeys = async (prefix: string): Promise<string[]> => {
    const found: string[] = [];
    for await (const { key } of skerry.scan({ prefix })) found.push(key.toString());
    return found;
  };
  const laterKeys = keys.map((key) => `${key}-later`);
  for (let round = 0; round < overtakingRounds; round++) {
    await clock.resolve(Promise.all([...keys, ...laterKeys].map((key) => skerry.delete(key))));
    await expectRecovery(cluster, () => (listLocks(cluster, [left, right]).length > 0 ? 'a lock remains' : null));
    await clock.resolve(Promise.all(keys.map(listKeys)));
    for (const machine of stores) machine.slowReadMs = transactionMsMax / 2;
    const pages = Promise.all(keys.map(listKeys));
    await clock.advance(transactionMsMax / 20);
    for (const machine of stores) machine.slowReadMs = 0;
    // The stores would resolve the locks of a killed coordinator before the scans continue.
    const coordinator = await runUntilCommitted(stage, [left, right]);
    coordinator.stall(2 * transactionMsMax);
    await clock.resolve(Promise.all(laterKeys.map((key) => skerry.set(key, ''))));
    // A page with only the transaction's write is correct: that scan ran between the two writes.
    for (const [first] of await clock.resolve(pages)) {
      if (first !== undefined && laterKeys.includes(first))
        throw new SafetyError(`a scan returned ${first} without the write before it`);
    }
    coordinator.kill();
  }
}

/** Writes `keys` in a transaction, and kills its coordinator before it has resolved the locks. */
async function crashAfterCommit(stage: Stage, shards: readonly Shard[]): Promise<void> {
  (await runUntilCommitted(stage, shards)).kill();
}

/** Writes `keys` in a transaction, and returns its coordinator as soon as the commit record exists. */
async function runUntilCommitted({ cluster, client }: Stage, shards: readonly Shard[]): Promise<SimClient> {
  const coordinator = new SimClient('coordinator', client.number + 1, cluster.environment, client.prng.nextU32());
  const skerry = await cluster.clock.resolve(connectRaw(coordinator));
  void orNull(skerry.write({ mutations }));
  const hasRecord = (): boolean => listLocks(cluster, shards).some(({ lock }) => lock.primaryKey.length === 0);
  await catchMoment(cluster, hasRecord, 'the transaction is committed');
  return coordinator;
}

async function expectCommitted({ cluster, client }: Stage): Promise<void> {
  const values = await cluster.clock.resolve(connectRaw(client).then((skerry) => skerry.batchGet(keys)));
  if (values.includes(null)) throw new SafetyError('a committed transaction was partly rolled back');
}

/** Returns the locks and commit records on the leaders of the shards. */
function listLocks(cluster: SimCluster, shards: readonly Shard[]): LockConflict[] {
  return shards.flatMap(({ shardId }) => [
    ...(findLeader(cluster, shardId)?.store?.replicas.machine(shardId)?.locks.all() ?? []),
  ]);
}
