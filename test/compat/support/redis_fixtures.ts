import assert, { deepStrictEqual as same } from 'node:assert/strict';
import { eventually } from '../../cluster/support.js';
import type { ClusterUser, Fixture, RedisCall } from './cluster_user.js';

/** With this many members, a rank index has nodes on two levels. */
const rankedMembers = 8_500;

async function inDatabase(user: ClusterUser, database: number): Promise<RedisCall> {
  const call = await user.redis(0);
  await call('SELECT', database);
  return call;
}

/** What Redis stores from cluster version 3 on. Database 0 belongs to the service fixtures. */
export const redisFixtures: readonly Fixture[] = [
  {
    name: 'Redis: databases',
    async create(user) {
      const [first, last] = [await inDatabase(user, 1), await inDatabase(user, 15)];
      await first('SET', 'string', 'of database 1');
      await first('HSET', 'moved', 'a', 1);
      await first('MOVE', 'moved', 15);
      await last('SET', 'string', 'of database 15');
      await first('SWAPDB', 1, 2);
      return async (user) => {
        const [first, second, last] = [
          await inDatabase(user, 1),
          await inDatabase(user, 2),
          await inDatabase(user, 15),
        ];
        same([await first('KEYS', '*'), await second('KEYS', '*')], [[], ['string']]);
        same([await second('GET', 'string'), await last('GET', 'string')], ['of database 1', 'of database 15']);
        same([await last('DBSIZE'), await last('HGET', 'moved', 'a')], [2, '1']);
      };
    },
  },
  {
    name: 'Redis: the rank index of a sorted set',
    async create(user) {
      const [call, { raw }] = [await inDatabase(user, 3), await user.kv('redis')];
      const rowsBefore = await raw.count({ fullScan: true });
      await call('ZADD', 'ranked', ...Array.from({ length: rankedMembers }, (_, i) => [i, `m${i}`]).flat());
      // The set has one row, and each member has two. The other rows are nodes of the index.
      const nodes = (await raw.count({ fullScan: true })) - rowsBefore - 1 - 2 * rankedMembers;
      assert.ok(nodes >= 3, `the index has ${nodes} nodes`);
      return async (user) => {
        const call = await inDatabase(user, 3);
        for (const rank of [0, 129, 4_321, rankedMembers - 1]) {
          same(
            [await call('ZRANK', 'ranked', `m${rank}`), await call('ZRANGE', 'ranked', rank, rank)],
            [rank, [`m${rank}`]],
          );
        }
        same(await call('ZCOUNT', 'ranked', 100, '(8100'), 8_000);
        await call('ZADD', 'ranked', 200.5, 'added');
        same([await call('ZRANK', 'ranked', 'added'), await call('ZRANK', 'ranked', 'm8000')], [201, 8_001]);
        same(await call('ZREM', 'ranked', 'added'), 1);
      };
    },
  },
  {
    name: 'Redis: consumer groups, and the last id of an empty stream',
    async create(user) {
      const call = await inDatabase(user, 4);
      for (const id of [1, 2, 3, 4]) await call('XADD', 'jobs', `${id}-0`, 'job', id);
      await call('XGROUP', 'CREATE', 'jobs', 'workers', 0);
      await call('XREADGROUP', 'GROUP', 'workers', 'ada', 'COUNT', 3, 'STREAMS', 'jobs', '>');
      await call('XACK', 'jobs', 'workers', '1-0');
      await call('XCLAIM', 'jobs', 'workers', 'bob', 0, '3-0');
      await call('XADD', 'emptied', '9-9', 'a', 1);
      await call('XDEL', 'emptied', '9-9');
      return async (user) => {
        const call = await inDatabase(user, 4);
        const group = {
          name: 'workers',
          consumers: 2,
          pending: 2,
          'last-delivered-id': '3-0',
          'entries-read': 3,
          lag: 1,
        };
        same(await call('XINFO', 'GROUPS', 'jobs'), [Object.entries(group).flat()]);
        const pending = (await call('XPENDING', 'jobs', 'workers', '-', '+', 10)) as unknown[][];
        same(
          pending.map(([id, consumer, , deliveries]) => [id, consumer, deliveries]),
          [
            ['2-0', 'ada', 1],
            ['3-0', 'bob', 2],
          ],
        );
        same(await call('XPENDING', 'jobs', 'workers'), [
          2,
          '2-0',
          '3-0',
          [
            ['ada', '1'],
            ['bob', '1'],
          ],
        ]);
        await assert.rejects(
          call('XADD', 'emptied', '9-9', 'a', 1),
          /equal or smaller than the target stream top item/,
        );
      };
    },
  },
  {
    name: 'Redis: settings',
    async create(user) {
      await (
        await user.redis(0)
      )('CONFIG', 'SET', 'slowlog-max-len', 77);
      return async (user) => {
        const call = await user.redis(-1);
        // A store reads the settings in the background after it has started.
        await eventually('the setting is in effect', async () => {
          const [, value] = (await call('CONFIG', 'GET', 'slowlog-max-len')) as string[];
          return value === '77' ? true : null;
        });
      };
    },
  },
];
