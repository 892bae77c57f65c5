import { deepStrictEqual as same } from 'node:assert/strict';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import { must } from '../../../src/base/assert.js';
import { ended } from '../../tools/cli/support/run_skerry.js';
import { eventually } from '../../cluster/support.js';
import type { ClusterUser, Fixture } from './cluster_user.js';
import { collect, startNode } from './command.js';

/** Runs crashing_client.ts in a new keyspace that is named after the crash point. Returns its output. */
async function crashClient(user: ClusterUser, point: 'lock' | 'prepared' | 'committed'): Promise<string> {
  await user.createKeyspace(point, '--split-key', 'm');
  const script = fileURLToPath(new URL('crashing_client.js', import.meta.url));
  const child = startNode([script, user.root, JSON.stringify(user.options), point]);
  const exit = ended(child);
  const printed = once(must(child.stdout, 'an output'), 'data');
  const first = await Promise.race([printed, exit]);
  if (!Array.isArray(first)) throw new Error(`the client did not reach its crash point: ${first.stderr}`);
  return String(first[0]).trim();
}

function interruptedWrite(name: string, point: 'prepared' | 'committed', expected: readonly string[]): Fixture {
  return {
    name,
    notInBackup: true,
    async create(user) {
      await crashClient(user, point);
      // A stale read ignores locks, so it does not resolve the transaction.
      const kv = await user.kv(point);
      const stale = await eventually(
        'the replica has the key',
        async () => (await kv.get('a', { consistency: 'stale' })).value,
      );
      same(stale, 'before', 'the transaction was resolved too early');
      return async (user) => {
        const entries = await (await user.kv(point)).getMany(['a', 'z1', 'z2']);
        same(
          entries.map(({ value }) => value),
          expected,
        );
      };
    },
  };
}

/** State that exists only after a crash. It is created last, right before the servers are killed. */
export const crashFixtures: readonly Fixture[] = [
  {
    name: 'a lock and a lease whose holder crashed',
    notInBackup: true,
    async create(user) {
      const token = await crashClient(user, 'lock');
      return async (user) => {
        const kv = await user.kv('lock');
        same((await kv.atomic().holding({ name: 'held', token }).set('proof', 1).commit()).ok, true);
        same([(await kv.get('leased')).value, await kv.lock('held', { wait: false })], [1, null]);
      };
    },
  },
  interruptedWrite('a prepared cross-shard write is rolled back', 'prepared', ['before', 'before', 'before']),
  interruptedWrite('a committed cross-shard write is completed', 'committed', [
    'after',
    'after-primary',
    'after-primary',
  ]),
  {
    name: 'writes that were acknowledged right before SIGKILL',
    notInBackup: true,
    async create(user) {
      const kv = await user.kv();
      await Promise.all(Array.from({ length: 200 }, (_, i) => kv.set(['last', i], i)));
      return async (user) => same((await collect((await user.kv()).list({ prefix: ['last'] }))).length, 200);
    },
  },
];
