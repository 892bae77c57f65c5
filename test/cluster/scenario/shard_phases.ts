import type { Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import type { AdminClient, OperatorInfo, ShardInfo } from '../../../src/client/index.js';
import {
  changeShard,
  confVerOf,
  isSettled,
  leaderOf,
  retryUntilDone,
  shardId,
  shardsOf,
  storesOf,
} from '../support.js';
import { RegisterChecker } from './register_checker.js';
import { idOf, type Scenario, shardCount, untilShards } from './scenario.js';

/* The phases in which shards are split, merged and moved. */

const startOf = (shard: ShardInfo): Buffer => Buffer.from(shard.route?.shard?.startKey ?? []);
const endOf = (shard: ShardInfo): Buffer => Buffer.from(shard.route?.shard?.endKey ?? []);
const findSettled = (shards: readonly ShardInfo[]): ShardInfo | undefined => shards.find(isSettled);

/** Placement learns of splits and merges from the leaders after a short delay. */
async function untilCount(t: Test, scenario: Scenario, keyspace: string, count: number): Promise<void> {
  const what = `${keyspace} has ${count} shards, each with a leader`;
  await untilShards(scenario, what, keyspace, (shards) => shards.length === count && shards.every(isSettled));
  t.pass(what);
}

/** Returns the slot boundary in the middle of a shard of a hash keyspace. */
function middleSlot(shard: ShardInfo): Buffer {
  const tokenOf = (bound: Buffer, open: number): number => (bound.length === 0 ? open : bound.readUInt16BE(0));
  const key = Buffer.alloc(2);
  key.writeUInt16BE(Math.floor((tokenOf(startOf(shard), 0) + tokenOf(endOf(shard), 0x10000)) / 8) * 4);
  return key;
}

export async function splitShards(t: Test, scenario: Scenario): Promise<void> {
  const { admin, client } = scenario;
  const keys = Array.from({ length: 500 }, (_, i) => `split/${i}`);
  await client.batchWrite(keys.map((key) => ({ type: 'set', key, value: key })));
  const split = (shard: ShardInfo, splitKey: Buffer): Promise<OperatorInfo> =>
    retryUntilDone('a split', () => admin.splitShard({ shardId: shardId(shard), splitKey, wait: true }));
  const before = await shardsOf(admin, 'default');
  // With an empty key, the store chooses where to split.
  await Promise.all(before.slice(0, 5).map((shard, at) => split(shard, at < 4 ? middleSlot(shard) : Buffer.alloc(0))));
  const watched = (await shardsOf(admin, 'watched')).find((shard) => startOf(shard).length === 0);
  await split(must(watched, 'the first shard'), Buffer.from('key-10'));
  await untilCount(t, scenario, 'default', before.length + 5);
  await untilCount(t, scenario, 'watched', 3);
  t.strictSame((await client.batchGet(keys)).map(String), keys, 'no key was lost or misplaced');
  const scanned: string[] = [];
  for await (const { value } of client.scan({ prefix: 'split/', fullScan: true })) scanned.push(String(value));
  t.strictSame(scanned.sort(), keys.toSorted(), 'a scan sees each key once');
}

/** The cluster must have three stores, so that all shards have their replicas on the same ones. */
export async function mergeShards(t: Test, scenario: Scenario): Promise<void> {
  const { admin, registers } = scenario;
  const before = (await shardsOf(admin, 'default')).sort((a, b) => startOf(a).compare(startOf(b)));
  for (let at = 0; at < 8; at += 2) {
    const [targetShardId = 0, id = 0] = before.slice(at, at + 2).map(shardId);
    await retryUntilDone('a merge', () => admin.mergeShards({ shardId: id, targetShardId, wait: true }));
  }
  await untilCount(t, scenario, 'default', before.length - 4);
  await registers.advance();
}

/**
 * Returns the shard as an operator has left it, or null if the balancer has since started another one, which
 * may have undone the change.
 */
async function shardAfter(admin: AdminClient, { operatorId, shardId: id }: OperatorInfo): Promise<ShardInfo | null> {
  const shard = await admin.getShard(id);
  const operators = [
    ...(await admin.listOperators({ shardId: id })),
    ...(await admin.listOperators({ history: true, shardId: id })),
  ];
  return operators.some((other) => other.operatorId > operatorId && other.source !== 'admin') ? null : shard;
}

function spareStore({ cluster }: Scenario, shard: ShardInfo): number {
  return must(
    cluster.stores.map(idOf).find((id) => !storesOf(shard).includes(id)),
    'a store without a replica',
  );
}

/** Moves the leader's replica, which is the hardest case. */
export async function moveReplicas(t: Test, scenario: Scenario): Promise<void> {
  const { admin } = scenario;
  for (const keyspace of ['default', 'watched']) {
    await changeShard(admin, keyspace, findSettled, async (shard) => {
      const [fromStoreId, toStoreId] = [leaderOf(shard), spareStore(scenario, shard)];
      const operator = await admin.moveReplica({ shardId: shardId(shard), fromStoreId, toStoreId, wait: true });
      const after = await shardAfter(admin, operator);
      if (after === null) return null;
      t.ok(storesOf(after).includes(toStoreId) && !storesOf(after).includes(fromStoreId), `it moved in ${keyspace}`);
      return t.ok(confVerOf(after) > confVerOf(shard), 'the epoch has advanced');
    });
  }
}

export async function addAndRemoveReplica(t: Test, scenario: Scenario): Promise<void> {
  const { admin, cluster } = scenario;
  const all = cluster.stores.map(idOf);
  const request = await changeShard(admin, 'default', findSettled, async (shard) => {
    const added = { shardId: shardId(shard), storeId: spareStore(scenario, shard), wait: true };
    await admin.addReplica({ ...added, learner: false });
    return added;
  });
  t.strictSame(storesOf(await admin.getShard(request.shardId)), all);
  const operator = await retryUntilDone('the replica is removed', () => admin.removeReplica(request));
  const stores = storesOf(await admin.getShard(request.shardId));
  const others = all.filter((id) => id !== request.storeId);
  // The balancer may already be moving a replica back to that store.
  const isOvertaken = (await shardAfter(admin, operator)) === null;
  t.strictSame(isOvertaken ? stores.filter((id) => id !== request.storeId) : stores, others);
}

export async function transferLeaders(t: Test, { admin }: Scenario): Promise<void> {
  for (const keyspace of ['default', 'watched']) {
    await changeShard(admin, keyspace, findSettled, async (shard) => {
      const storeId = storesOf(shard).find((id) => id !== leaderOf(shard)) ?? 0;
      const operator = await admin.transferLeader({ shardId: shardId(shard), storeId, wait: true });
      const after = await shardAfter(admin, operator);
      return after === null ? null : t.equal(leaderOf(after), storeId, `the leader changed in ${keyspace}`);
    });
  }
}

/**
 * A shard with more than 1,000 rows is split, and one with fewer than 250 is merged. The cooldown is 0, so
 * that oscillation between splits and merges would show.
 */
export const smallShardFlags = [
  ...['--shards-split-keys', '1000', '--shards-merge-keys', '250', '--shards-rest-ms', '0'],
  ...['--shards-split-bytes', '0', '--shards-split-work', '0'],
];

/** Placement must have been restarted with `smallShardFlags`. */
export async function growAndShrink(t: Test, scenario: Scenario): Promise<void> {
  const { admin, registers } = scenario;
  await admin.createKeyspace('small', { shards: 2, wait: true });
  const client = await scenario.open('small');
  const small = new RegisterChecker(client, 12);
  t.teardown(() => small.stop());
  const keys = Array.from({ length: 6_000 }, (_, at) => `row/${at}`);
  await client.batchWrite(keys.map((key) => ({ type: 'set', key, value: key })));
  const most = await untilShards(scenario, 'the keyspace has split', 'small', ({ length }) => length >= 6);
  t.comment(`${most.length} shards on ${new Set(most.map((shard) => storesOf(shard).join())).size} sets of stores`);
  await client.batchWrite(keys.map((key) => ({ type: 'delete', key })));
  await untilCount(t, scenario, 'small', 2);
  await untilCount(t, scenario, 'default', shardCount);
  await Promise.all([small.check(t), registers.advance()]);
  t.equal((await shardsOf(admin, 'small')).length, 2, 'the shards are not split again');
  await small.finish(t, await scenario.open('small'));
}
