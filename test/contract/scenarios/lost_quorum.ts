import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import type { AdminClient } from '../../../src/client/index.js';
import { changeShard, eventually, isSettled, leaderOf, shardId, shardsOf } from '../../cluster/support.js';
import { evenSplitKeys, testShards } from '../../frontends/redis/split_keys.js';
import { Actor, awaitWithAllowance, Cast, type Role } from '../cast.js';
import type { EntryPointName } from '../entry_points.js';
import type { Stage } from '../stage.js';

/** Redis and Deno KV have this timeout too, and their callers cannot choose another. */
const timeoutMs = 10_000;
/** The allowance for a busy machine. */
const allowanceMs = 2_500;

export const keyspaces: readonly string[] = ['halves', 'redis', 'deno'];
/** In each of the keyspaces, keys with the first prefix are in the first shard, and the others are not. */
export const lostPrefix = '!a{06S}';
export const healthyPrefix = '!z{a}';

export function checkLostQuorum(t: Test, stage: Stage, names: readonly EntryPointName[]): Promise<void> {
  return withLostQuorum(t, stage, names, async (cast) => {
    await cast.each('only the calls for the shard wait, until their timeouts', async (role) => {
      // The commands of one Redis connection wait for each other.
      const other = role.model === 'redis' ? new Actor(stage.startDriver(role.name)) : null;
      await playLostQuorum(t, role, other ?? role.client).finally(() => other?.worker.close());
    });
  });
}

/** The first shard of each keyspace has two voters, and one of them is killed. */
export async function withLostQuorum(
  t: Test,
  stage: Stage,
  names: readonly EntryPointName[],
  play: (cast: Cast) => Promise<void>,
): Promise<void> {
  const { cluster } = stage;
  const [first = 0, , third = 0] = cluster.stores.map(({ ready }) => ready.storeId);
  const victim = must(cluster.stores[2], 'a third store');
  await cluster.withAdmin((admin) => removeVoters(admin, first));
  const cast = new Cast(t, stage, names, { keyspace: 'halves' });
  await cast.each('writes to both shards', async ({ client, key }) => {
    for (const prefix of [lostPrefix, healthyPrefix])
      await client.insist({ op: 'put', key: prefix + key('k'), value: 'v' });
  });
  await victim.kill('SIGKILL');
  try {
    await cluster.withAdmin((admin) =>
      eventually('the other shards have leaders', async () => {
        const others = await Promise.all(keyspaces.map(async (name) => (await shardsOf(admin, name)).slice(1)));
        return others.flat().every((shard) => ![0, third].includes(leaderOf(shard))) || null;
      }),
    );
    await play(cast);
  } finally {
    await victim.start();
    await cluster.withAdmin(restoreVoters);
  }
  await cast.each('the shard serves again', ({ client, key }) =>
    client.insist({ op: 'put', key: lostPrefix + key('k'), value: 'v' }),
  );
}

async function playLostQuorum(
  t: Test,
  { name, client, observer, hasRecipes, model, key }: Role,
  other: Actor,
): Promise<void> {
  const [lost, healthy] = [lostPrefix + key('k'), healthyPrefix + key('k')];
  const requests: Parameters<Actor['attempt']>[0][] = [
    // In Redis, this write must not even hold its own key in the healthy shard. It may be applied later, so
    // its keys precede those that the access scenario lists.
    {
      op: 'atomic',
      puts: [`${lost}2`, model === 'redis' ? healthy : `#${healthy}`].map((one) => ({ key: one, value: 'x' })),
    },
    { op: 'put', key: lost, value: 'x' },
  ];
  if (hasRecipes) requests.push({ op: 'deleteRange', key: '!' }, { op: 'append', key: `${lost}3`, value: 'x' });
  const guarantee = { limitMs: timeoutMs, allowanceMs, probe: () => observer.attempt({ op: 'get', key: healthy }) };
  let ended = 0;
  const expectFailure = async (request: (typeof requests)[number]): Promise<string[]> => {
    const response = await awaitWithAllowance(client.attempt({ ...request, timeoutMs }), guarantee);
    ended++;
    if (response === null) return [`${request.op} has outlasted its timeout`];
    t.comment(`${name}: ${request.op} failed with ${response.error}`);
    return response.error === undefined ? [`${request.op} has succeeded`] : [];
  };
  const useHealthyShard = async (): Promise<string[]> => {
    // The calls for the lost shard need a moment to begin.
    await sleep(500);
    await other.run({ op: 'put', key: healthy, value: 'during' });
    await other.run({ op: 'atomic', puts: [healthy, `${healthy}2`].map((one) => ({ key: one, value: 'during' })) });
    await other.run({ op: 'get', key: healthy });
    return ended === 0 ? [] : ['the calls for the healthy shard have not finished first'];
  };
  assert.deepEqual((await Promise.all([...requests.map(expectFailure), useHealthyShard()])).flat(), []);
  // By now, no lease lets a former leader serve reads.
  const reads: typeof requests = [{ op: 'get', key: lost }];
  // On a Redis connection, KEYS would begin only after the GET.
  if (model !== 'redis') reads.push({ op: 'list', key: '!' });
  if (hasRecipes) reads.push({ op: 'count', key: '!' }, { op: 'getMany', keys: [lost, healthy] });
  ended = 0;
  assert.deepEqual((await Promise.all([...reads.map(expectFailure), useHealthyShard()])).flat(), []);
}

function changeFirst(admin: AdminClient, keyspace: string, change: (id: number) => Promise<unknown>): Promise<unknown> {
  return changeShard(
    admin,
    keyspace,
    ([shard]) => shard,
    (shard) => change(shardId(shard)),
  );
}

/** Separates the two prefixes, unless an earlier scenario has done so. */
export async function divideKeyspaces(admin: AdminClient): Promise<void> {
  if ((await admin.listKeyspaces()).some(({ name }) => name === 'halves')) return;
  await admin.createKeyspace('halves', { splitKeys: ['!m'], wait: true });
  await changeFirst(admin, 'deno', (id) => admin.splitShard({ shardId: id, splitKey: '\x02!m', wait: true }));
  const [splitKey] = evenSplitKeys(testShards);
  await changeFirst(admin, 'redis', (id) => admin.splitShard({ shardId: id, splitKey, wait: true }));
}

async function removeVoters(admin: AdminClient, storeId: number): Promise<void> {
  await divideKeyspaces(admin);
  await Promise.all(
    keyspaces.map((name) =>
      changeFirst(admin, name, (id) => admin.removeReplica({ shardId: id, storeId, wait: true })),
    ),
  );
}

async function restoreVoters(admin: AdminClient): Promise<void> {
  for (const name of keyspaces) await admin.removeReplicaOverrides(name, { all: true });
  await eventually('all shards have three replicas', async () => {
    const shards = (await Promise.all(keyspaces.map((name) => shardsOf(admin, name)))).flat();
    return shards.every((shard) => isSettled(shard) && shard.route?.shard?.replicas.length === 3) || null;
  });
}
