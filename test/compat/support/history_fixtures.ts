import assert, { deepStrictEqual as same } from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { FeedChange } from '../../../src/client/index.js';
import { ended } from '../../tools/cli/support/run_skerry.js';
import { eventually } from '../../cluster/support.js';
import type { ClusterUser, Fixture } from './cluster_user.js';
import { collect } from './command.js';
import { splitFirstShard, yearMs } from './entry_fixtures.js';
import { assertContains } from './service_fixtures.js';

function describeChange(change: FeedChange<unknown>): unknown[] {
  if (change.type === 'set') return ['set', change.key, change.entry.value, change.entry.expiresAt !== null];
  return change.type === 'delete'
    ? ['delete', change.key]
    : ['deleteRange', ['y1', 'z'].map((key) => change.contains(key))];
}

/** Reads the transactions after a cursor, up to the one with the revision `last`. */
async function readFeed(user: ClusterUser, after: string, last: string) {
  const found: { revision: string; changes: unknown[][] }[] = [];
  const signal = AbortSignal.timeout(60_000);
  for await (const { transactions } of (await user.kv('logged')).changes({}, { after, transactions: true, signal })) {
    for (const { revision, changes } of transactions) found.push({ revision, changes: changes.map(describeChange) });
    if (found.some(({ revision }) => revision >= last)) break;
  }
  return found;
}

/** A change log, and a cursor into it. */
export const historyFixture: Fixture = {
  name: 'a history that spans a split, and a cursor of its change feed',
  notInBackup: true,
  async create(user) {
    await user.createKeyspace('logged', '--split-key', 'm');
    await user.command.text('keyspace history set logged --retain 24h');
    const kv = await user.kv('logged');
    await kv.set('before the cursor', 0);
    let cursor = '';
    for await (const batch of kv.changes({}, { transactions: true })) {
      ({ cursor } = batch);
      break;
    }
    const first = await kv.set('a', 1);
    await kv.atomic().set('a', 2).set('z', 2, { expireIn: yearMs }).commit();
    await splitFirstShard(user, 'logged', '--at c');
    await kv.atomic().delete('a').sum('z/counter', 5n).commit();
    await kv.deleteRange({ prefix: 'y' });
    const last = await kv.set('z', 3);
    const revisions = (await readFeed(user, cursor, last)).map(({ revision }) => revision);
    return async (user) => {
      const found = await readFeed(user, cursor, last);
      same(
        found.map(({ changes }) => changes.sort((a, b) => String(a[1]).localeCompare(String(b[1])))),
        [
          [['set', 'a', 1, false]],
          [
            ['set', 'a', 2, false],
            ['set', 'z', 2, true],
          ],
          [
            ['delete', 'a'],
            ['set', 'z/counter', 5n, false],
          ],
          [['deleteRange', [true, false]]],
          [['set', 'z', 3, false]],
        ],
      );
      same(
        found.map(({ revision }) => revision),
        revisions,
      );
      same(await readFeed(user, first, last), found.slice(1));
      assertContains(await user.command.json('keyspace history show logged'), { state: 'on', retainMs: 86_400_000 });
    };
  },
};

let restores = 0;

/** Restores the only keyspace of a backup under a new name, and returns its entries. */
async function restore(user: ClusterUser, flags: readonly string[]): Promise<Record<string, unknown>> {
  const name = `restored-${++restores}`;
  await user.command.text(['backup', 'restore', ...flags, '--as', name]);
  const entries = await collect((await user.kv(name)).list({}));
  return Object.fromEntries(entries.map(({ key, value }) => [key as string, value]));
}

/** Runs `skerry backup create --continuous`, and calls `write` after its backup, so that it is archived. */
async function archive<T>(user: ClusterUser, location: string, write: () => Promise<T>): Promise<T> {
  const child = user.command.start(['backup', 'create', '--to', location, '--keyspace', 'archived', '--continuous']);
  const exit = ended(child);
  let printed = '';
  child.stderr?.on('data', (chunk: Buffer) => (printed += chunk.toString()));
  try {
    await eventually('the first backup', () =>
      printed.includes('is complete') || child.exitCode !== null ? true : null,
    );
    return await write();
  } finally {
    child.kill('SIGTERM');
    same((await exit).code, 0, printed);
  }
}

/** Backups that have their own destinations. Each check restores them into new keyspaces. */
export const backupFixtures: readonly Fixture[] = [
  {
    name: 'an archive, restored to a revision and to its end',
    notInBackup: true,
    async create(user) {
      const location = join(user.cluster.dataDir, 'archive');
      await user.createKeyspace('archived', '--split-key', 'm');
      await user.command.text('keyspace history set archived --retain 24h');
      const kv = await user.kv('archived');
      await kv.atomic().set('a', 0).set('b', 0).set('y', 0).commit();
      const middle = await archive(user, location, async () => {
        await kv.atomic().set('a', 1).set('z', 1).commit();
        const revision = await kv.set('c', 2);
        await kv.atomic().delete('b').set('z', 3).commit();
        await kv.deleteRange({ prefix: 'y' });
        return revision;
      });
      return async (user) => {
        const verified = await user.command.json<{ segments: number }>(['backup', 'verify', '--from', location]);
        assert.ok(verified.segments > 0, 'the archive has no segments');
        same(await restore(user, ['--from', location, '--at', middle]), { a: 1, b: 0, c: 2, y: 0, z: 1 });
        same(await restore(user, ['--from', location, '--at', 'latest']), { a: 1, c: 2, z: 3 });
      };
    },
  },
  {
    name: 'an encrypted backup',
    notInBackup: true,
    async create(user) {
      const [location, keyFile] = [join(user.cluster.dataDir, 'encrypted'), join(user.cluster.dataDir, 'backup.key')];
      writeFileSync(keyFile, randomBytes(32).toString('hex'), { mode: 0o600 });
      const key = ['--encryption-key-file', keyFile];
      await user.createKeyspace('secret');
      const kv = await user.kv('secret');
      await kv.set('a', 'in the backup');
      await user.command.text(['backup', 'create', '--to', location, '--keyspace', 'secret', ...key]);
      await kv.set('a', 'after the backup');
      return async (user) => {
        await assert.rejects(
          user.command.text(['backup', 'list', '--from', location]),
          /are encrypted: pass their key/,
        );
        same(await restore(user, ['--from', location, '--keyspace', 'secret', ...key]), { a: 'in the backup' });
      };
    },
  },
];
