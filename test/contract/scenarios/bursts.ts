import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import type { AdminClient } from '../../../src/client/index.js';
import { sessionSequencesMax } from '../../../store/limits.js';
import type { WorkerResponse } from '../../clients/workers.js';
import { changeShard, isSettled, leaderOf, shardId, shardsOf } from '../../cluster/support.js';
import { Actor, Cast, hangMs, type Role } from '../cast.js';
import type { EntryPointName } from '../entry_points.js';
import type { Stage, Venue } from '../stage.js';
import { divideKeyspaces, healthyPrefix, keyspaces, lostPrefix, withLostQuorum } from './lost_quorum.js';

/** A burst exceeds every window of a client, unless each call costs the driver a thread or a request. */
function countBurst({ name }: Role): number {
  return ['JavaScript', 'Go', 'Python (asyncio)'].includes(name) ? sessionSequencesMax + 500 : 50;
}

function repeat<T>(count: number, call: (at: number) => Promise<T>): Promise<T>[] {
  return Array.from({ length: count }, (_, at) => call(at));
}

async function assertAllSucceed(calls: readonly Promise<WorkerResponse>[]): Promise<void> {
  const failures = (await Promise.all(calls)).filter(({ error }) => error !== undefined);
  assert.ok(failures.length === 0, `${failures.length} of ${calls.length} failed: ${JSON.stringify(failures[0])}`);
}

/** The calls for the lost shard outlast those for the healthy one, which must therefore pass them. */
export function checkIsolation(t: Test, stage: Stage, names: readonly EntryPointName[]): Promise<void> {
  return withLostQuorum(t, stage, names, (cast) =>
    cast.inTurn('a burst for the lost shard fails no other call', async (role) => {
      const [lost, healthy] = [lostPrefix + role.key('k'), healthyPrefix + role.key('k')];
      const client = new Actor(stage.startDriver(role.name, { keyspace: 'halves' }));
      // The commands of one Redis connection wait for each other.
      const other = role.model === 'redis' ? role.client : client;
      await client.run({ op: 'get', key: healthy });
      const stuck = Promise.allSettled([
        ...repeat(countBurst(role), () => client.attempt({ op: 'get', key: lost })),
        ...repeat(role.hasRecipes ? countBurst(role) / 10 : 0, () => client.attempt({ op: 'getMany', keys: [lost] })),
      ]);
      try {
        const timeoutMs = hangMs / 2;
        await assertAllSucceed([
          ...repeat(20, () => other.attempt({ op: 'get', key: healthy, timeoutMs })),
          ...repeat(20, () => other.attempt({ op: 'put', key: healthy, value: 'v', timeoutMs })),
          ...repeat(role.hasRecipes ? 20 : 0, () => other.attempt({ op: 'getMany', keys: [healthy], timeoutMs })),
        ]);
      } finally {
        client.worker.signal?.('SIGKILL');
        await Promise.allSettled([client.worker.close(), stuck]);
      }
    }),
  );
}

/** Transactions arrive faster than one key serves them, for over a fifth of a timeout that they all meet. */
export async function checkNoNeedlessRefusal(t: Test, stage: Venue, names: readonly EntryPointName[]): Promise<void> {
  const cast = new Cast(t, stage, names);
  await cast.each('a spike on one key is served', async ({ client, key, hasRecipes }) => {
    const request = { key: `#${key('hot')}`, value: 'x', timeoutMs: 20_000 };
    await client.run({ ...request, op: 'put' });
    await assertAllSucceed(
      repeat(40, async (at) => {
        await sleep(110 * at);
        return client.attempt(hasRecipes ? { ...request, op: 'append', pauseMs: 220 } : { ...request, op: 'put' });
      }),
    );
  });
  await cast.inTurn('a burst is served', (role) =>
    assertAllSucceed(repeat(countBurst(role), () => role.client.attempt({ op: 'get', key: `#${role.key('hot')}` }))),
  );
}

/** A burst of writes meets the death of its leader, and a second one meets a split and a merge. */
export async function checkKnownOutcomes(t: Test, stage: Stage, names: readonly EntryPointName[]): Promise<void> {
  const { cluster } = stage;
  const victim = must(cluster.stores[2], 'a third store');
  await cluster.withAdmin(async (admin) => {
    await divideKeyspaces(admin);
    for (const keyspace of keyspaces) await leadFirstShard(admin, keyspace, must(victim.ready.storeId, 'a store id'));
  });
  const cast = new Cast(t, stage, names, { keyspace: 'halves' });
  await cast.each('connects', ({ client, key }) =>
    client.insist({ op: 'put', key: lostPrefix + key('k'), value: 'v' }),
  );
  const writeDuring = async (event: string, cause: () => Promise<unknown>): Promise<void> => {
    const begun: Promise<unknown>[] = [];
    const written = cast.each(`each write is applied once during ${event}`, async (role) => {
      const { client } = role;
      const canIncrement = role.hasRecipes && role.name !== 'Gateway';
      const calls = repeat(countBurst(role), (at) => {
        const request = { key: lostPrefix + role.key(`${event}${at}`), timeoutMs: hangMs };
        return client.attempt(canIncrement ? { ...request, op: 'increment' } : { ...request, op: 'put', value: 'v' });
      });
      if (calls.length > sessionSequencesMax) begun.push(must(calls[0], 'a write'));
      await assertAllSucceed(calls);
      if (canIncrement) assert.deepEqual(new Set((await Promise.all(calls)).map(({ value }) => value)), new Set([1]));
    });
    await Promise.all([written, Promise.race(begun).then(cause)]);
  };
  await writeDuring('a failover', () => victim.kill('SIGKILL')).finally(() => victim.start());
  await cluster.withAdmin((admin) => writeDuring('a split and a merge', () => splitAndMerge(admin)));
}

async function leadFirstShard(admin: AdminClient, keyspace: string, storeId: number): Promise<void> {
  await changeShard(
    admin,
    keyspace,
    ([shard]) => shard,
    async (shard) =>
      leaderOf(shard) === storeId || admin.transferLeader({ shardId: shardId(shard), storeId, wait: true }),
  );
}

async function splitAndMerge(admin: AdminClient): Promise<void> {
  const before = (await shardsOf(admin, 'halves')).map(shardId);
  const targetShardId = must(before[0], 'a shard');
  await changeShard(
    admin,
    'halves',
    ([shard]) => shard,
    () => admin.splitShard({ shardId: targetShardId, splitKey: lostPrefix, wait: true }),
  );
  await changeShard(
    admin,
    'halves',
    (shards) => (shards.every(isSettled) ? shards.find((shard) => !before.includes(shardId(shard))) : undefined),
    (shard) => admin.mergeShards({ shardId: shardId(shard), targetShardId, wait: true }),
  );
}
