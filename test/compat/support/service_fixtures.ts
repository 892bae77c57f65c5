import assert, { deepStrictEqual as same } from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { exitCodes } from '../../../src/tools/cli/command_errors.js';
import { eventually } from '../../cluster/support.js';
import type { ClusterUser, Fixture } from './cluster_user.js';
import { collect } from './command.js';
import { listShards, yearMs } from './entry_fixtures.js';

const luaScript = "return redis.call('GET', KEYS[1]) .. ARGV[1]";
const luaLibrary =
  "#!lua name=lib\nredis.register_function('read', function(keys) return redis.call('GET', keys[1]) end)";
const longList = Array.from({ length: 3_000 }, (_, i) => String(i));
const redisExpiryMs = 4_000_000_000_000;

/** Asserts that `actual` has all fields of `expected`. A later version may add fields. */
export function assertContains(actual: unknown, expected: unknown): void {
  if (typeof expected !== 'object' || expected === null) {
    same(actual, expected);
    return;
  }
  if (Array.isArray(expected)) same((actual as unknown[]).length, expected.length);
  for (const [name, value] of Object.entries(expected))
    assertContains((actual as Record<string, unknown>)[name], value);
}

async function readLayout(user: ClusterUser): Promise<unknown[]> {
  const { clusterId } = await user.command.json<{ clusterId: number }>('cluster status');
  const members = await user.command.json<unknown[]>('placement member list');
  return [clusterId, members.length, await listShards(user, 'ordered'), await listShards(user, 'hashed')];
}

/** The state of placement and the data of the other protocols. They are created after the entry fixtures. */
export const serviceFixtures: readonly Fixture[] = [
  {
    name: 'the cluster id, members, shards, operator history and a dropped keyspace',
    notInBackup: true,
    async create(user) {
      await user.createKeyspace('dropped');
      await user.command.text('kv set --keyspace dropped a b');
      await user.command.text('keyspace drop dropped --confirm dropped');
      const layout = await readLayout(user);
      return async (user) => {
        same(await readLayout(user), layout);
        same((await user.command.run('kv get --keyspace dropped a')).code, exitCodes.notFound);
        assert.match(await user.command.text('operator history'), /merge/i);
      };
    },
  },
  {
    name: 'a placement policy',
    async create({ command, cluster }) {
      const file = join(cluster.dataDir, 'policy.yaml');
      const stores = cluster.stores.length;
      writeFileSync(file, `voters: ${stores}\nleader: { host: h${stores} }\n`);
      await command.text(['keyspace', 'create', 'placed', '--policy', file]);
      const policy = await command.json('keyspace policy get placed');
      return async ({ command }) => assertContains(await command.json('keyspace policy get placed'), policy);
    },
  },
  {
    name: 'the metadata table',
    async create(user) {
      const table = await user.metadata();
      await table.set('service/web', 'first');
      await table.set('service/web', Buffer.from([0, 255]));
      await table.set('service/gone', 'x');
      await table.delete('service/gone');
      return async (user) => {
        const table = await user.metadata();
        same([...((await table.get('service/web'))?.value ?? [])], [0, 255]);
        same(await table.get('service/gone'), null);
      };
    },
  },
  {
    name: 'Redis: every data type, expiry, a script and a function',
    async create(user) {
      const call = await user.redis(0);
      await call('SET', 'string', 'grüße');
      await call('INCRBY', 'counter', 41);
      await call('HSET', 'hash', 'a', 1, 'b', 2);
      await call('RPUSH', 'list', 'b', 'c');
      await call('LPUSH', 'list', 'a');
      await call('SADD', 'set', 'x', 'y');
      await call('ZADD', 'zset', 2.5, 'b', '-inf', 'a', 10, 'c');
      await call('XADD', 'stream', '5-1', 'field', 'value');
      await call('RPUSH', 'long', ...longList);
      await call('SADD', 'deleted', 'x');
      await call('DEL', 'deleted');
      await call('HSET', 'expiring', 'a', 1);
      await call('PEXPIREAT', 'expiring', redisExpiryMs);
      await call('FUNCTION', 'LOAD', luaLibrary);
      const sha = String(await call('SCRIPT', 'LOAD', luaScript));
      return async (user) => {
        const call = await user.redis(-1);
        const keys = ['counter', 'expiring', 'hash', 'list', 'long', 'set', 'stream', 'string', 'zset'];
        same(((await call('KEYS', '*')) as string[]).sort(), keys);
        same([await call('GET', 'string'), await call('INCRBY', 'counter', 0)], ['grüße', 41]);
        same([await call('HMGET', 'hash', 'a', 'b'), await call('HLEN', 'hash')], [['1', '2'], 2]);
        same(await call('LRANGE', 'list', 0, -1), ['a', 'b', 'c']);
        same(((await call('SMEMBERS', 'set')) as string[]).sort(), ['x', 'y']);
        same(await call('ZRANGE', 'zset', 0, -1, 'WITHSCORES'), ['a', '-inf', 'b', '2.5', 'c', '10']);
        same(await call('XRANGE', 'stream', '-', '+'), [['5-1', ['field', 'value']]]);
        same(await call('LRANGE', 'long', 0, -1), longList);
        assert.ok(
          Math.abs(Number(await call('PEXPIRETIME', 'expiring')) - redisExpiryMs) < 5_000,
          'the expiry differs',
        );
        same(await call('EVALSHA', sha, 1, 'string', '!'), 'grüße!');
        same(await call('FCALL', 'read', 1, 'string'), 'grüße');
      };
    },
  },
  {
    name: 'Deno KV entries',
    async create(user) {
      await user.createKeyspace('deno');
      const db = await user.denoKv();
      await db.set(['deno', 1n, true], new Map([[1, new Date(5)]]));
      await db.set(['deno', 'bytes'], Uint8Array.of(1, 2), { expireIn: 20 * yearMs });
      await db.atomic().sum(['deno', 'sum'], 5n).commit();
      return async (user) => {
        const [bytes, sum, map, ...others] = await collect((await user.denoKv()).list({ prefix: ['deno'] }));
        same([...(bytes?.value as Uint8Array)], [1, 2]);
        same((sum?.value as { value: bigint }).value, 5n);
        same([map?.key, map?.value, others], [['deno', 1n, true], new Map([[1, new Date(5)]]), []]);
      };
    },
  },
  {
    name: 'a Deno KV queue',
    consumed: true,
    async create(user) {
      const db = await user.denoKv();
      await db.enqueue(1);
      await db.enqueue(2n, { delay: 2_000, keysIfUndelivered: [['undelivered']], backoffSchedule: [100] });
      return async (user) => {
        const db = await user.denoKv();
        const received = new Set<unknown>();
        const listening = db.listenQueue((message) => void received.add(message));
        await Promise.race([listening, eventually('two messages', () => (received.size === 2 ? true : null))]);
        same(received, new Set([1, 2n]));
      };
    },
  },
  {
    name: 'users, roles and tokens',
    async create({ command }) {
      await command.text(['role', 'set', 'shop', 'read:main:expiry/', 'write:main:["shop",7]']);
      await command.text('user set web shop');
      const valid = (await command.text('token create web --expires-in 9000d')).trim();
      const revoked = (await command.text('token create web')).trim();
      const tokens = await command.json<{ tokenId: number }[]>('token list');
      await command.text(`token revoke ${Math.max(...tokens.map(({ tokenId }) => tokenId))}`);
      const lists = [await command.json('role list'), await command.json('user list')];
      return async (user) => {
        assertContains([await user.command.json('role list'), await user.command.json('user list')], lists);
        const web = await user.kvWithToken(valid);
        same((await web.get('expiry/far')).value, 1);
        await web.set(['shop', 7, 'cart'], 1);
        await assert.rejects(web.get('counter'), { code: 'PERMISSION_DENIED' });
        for (const token of [revoked, undefined]) {
          const read = user.kvWithToken(token).then((kv) => kv.get('expiry/far'));
          await assert.rejects(read, { code: 'UNAUTHENTICATED' });
        }
      };
    },
  },
];
