import { cpSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { exitCodes } from '../../../src/tools/cli/command_errors.js';
import { AdminClient, MetaClient, SkerryClient } from '../../../src/client/index.js';
import { Pacer } from '../../cluster/pacer.js';
import { clusterFor, eventually, retryUntilDone, shardId, shardsOf } from '../../cluster/support.js';
import { runHosted } from '../cli/support/run_hosted.js';
import type { Ended } from '../cli/support/run_skerry.js';
import { assertMatch } from '../../support/assertions.js';

const cluster = await clusterFor(t, { stores: 4 });
const admin = await AdminClient.connect({ ...cluster.connection, timeoutMs: 60_000 });
const splitKeys = Array.from({ length: 7 }, (_, i) => `key-${i + 1}`);
await admin.createKeyspace('default', { splitKeys, wait: true });
await admin.setKeyspacePolicy('default', {
  ...(await admin.getKeyspacePolicy('default')),
  leaderOn: [{ key: 'host', values: ['h1'] }],
});
const client = await SkerryClient.connect(cluster.connection);
const place = mkdtempSync(join(tmpdir(), 'skerry-backup-'));
t.teardown(() => {
  client.close();
  admin.close();
  rmSync(place, { recursive: true, force: true });
});

const env = { SKERRY_PLACEMENT: cluster.placement };
const backup = (...args: string[]): Promise<Ended> => runHosted(['--timeout', '60000', 'backup', ...args], { env });
/** Keys with their values, over all shards. */
const before = new Map(
  Array.from({ length: 4_000 }, (_, i): [string, string] => [`key-${i % 8}-${i}`, `${i}-`.repeat(60)]),
);

async function entriesOf(keyspace: string): Promise<Map<string, string>> {
  const reader = await SkerryClient.connect({ ...cluster.connection, keyspace });
  const found = new Map<string, string>();
  for await (const { key, value } of reader.scan()) found.set(key.toString(), value.toString());
  reader.close();
  return found;
}

t.test('a backup of a busy cluster contains all previously acknowledged writes', async (t) => {
  await Promise.all([...before].map(([key, value]) => client.set(key, value)));
  await client.set('key-0-short', 'x', { expireInMs: 1_000 });
  await client.set('key-0-long', 'x', { expireInMs: 3_600_000 });
  const pacer = new Pacer(1_000);
  let stopped = false;
  let written = 0;
  const writers = Array.from({ length: 16 }, async (_, lane) => {
    while (!stopped) {
      const at = written++;
      const mutations = [0, 4].map((n) => ({ type: 'set', key: `key-${n}-new-${lane}`, value: `${at}` }) as const);
      await client.batchWrite(mutations, { atomic: true, timeoutMs: 60_000 });
      await pacer.pause();
    }
  });
  // The rate limit makes the backup slow enough for all these events to happen during it.
  const creating = backup('create', '--to', place, '--bytes-per-second', '400000');
  const shards = await shardsOf(admin, 'default');
  await retryUntilDone('a split', () =>
    admin.splitShard({ shardId: shardId(must(shards[1], 'a shard')), splitKey: Buffer.from('key-1-5'), wait: true }),
  );
  await must(cluster.stores[3], 'a store').kill();
  const created = await creating;
  stopped = true;
  await Promise.all(writers);
  t.equal(created.code, 0, created.stderr);
  t.ok(written > 0);
  t.equal((await backup('verify', '--from', place)).code, 0);

  const restored = await backup('restore', '--from', place, '--keyspace', 'default', '--as', 'copy', '--policies');
  t.equal(restored.code, 0, restored.stderr);
  t.strictSame(await admin.getKeyspacePolicy('copy'), await admin.getKeyspacePolicy('default'));
  const copy = await entriesOf('copy');
  for (const [key, value] of before) if (copy.get(key) !== value) t.fail(`${key} is ${copy.get(key) ?? 'missing'}`);
  t.match(restored.stderr, new RegExp(`restored ${copy.size} entries to copy`));
  t.notOk(copy.has('key-0-short'), 'expired entries are not restored');
  t.ok(copy.has('key-0-long'));
  const again = await backup('restore', '--from', place, '--keyspace', 'default', '--as', 'copy');
  assertMatch(t, again, { code: exitCodes.conflict, stderr: /ALREADY_EXISTS/ });
  const exclusions = ['--keyspace', 'default', '--exclude', 'default', '--exclude', 'defualt'];
  assertMatch(t, await backup('restore', '--from', place, ...exclusions), {
    code: exitCodes.notFound,
    stderr: /--exclude defualt matches no keyspace.*no keyspace to restore/s,
  });
});

t.test('users and metadata are restored on request', async (t) => {
  const meta = await MetaClient.connect(cluster.connection);
  await meta.set('flag', 'on');
  await admin.setUser('web', ['admin']);
  await admin.createToken('web');
  t.equal((await backup('create', '--to', place)).code, 0);
  await meta.delete('flag');
  await admin.changeAccess({ $case: 'deleteUser', value: 'web' });
  const back = await backup('restore', '--from', place, '--no-entries', '--access', '--metadata');
  assertMatch(t, back, { code: 0, stderr: /restored 1 user and 1 token/ });
  t.equal((await meta.get('flag'))?.value.toString(), 'on');
  meta.close();
});

t.test('an incremental backup writes what has changed', async (t) => {
  const files = (): number =>
    readdirSync(join(place, 'chunks'), { recursive: true, withFileTypes: true }).filter((f) => f.isFile()).length;
  const filesBefore = files();
  await client.set('key-3-0', 'changed');
  const second = await backup('create', '--to', place, '--incremental', '--keyspace', 'default');
  t.equal(second.code, 0, second.stderr);
  t.ok(files() - filesBefore <= 6, `${files() - filesBefore} new files: those of the shards that were written to`);
  const list = await backup('list', '--from', place, '--output', 'json');
  t.equal((JSON.parse(list.stdout.toString()) as unknown[]).length, 3);
  t.equal((await backup('create', '--to', place, '--incremental', '--keep', '1')).code, 0);
  t.match((await backup('verify', '--from', place)).stderr, /is intact/);
});

t.test('verify detects and names corrupt and missing chunks', async (t) => {
  const chunks = readdirSync(join(place, 'chunks'), { recursive: true, withFileTypes: true }).filter((f) => f.isFile());
  const [flipped, missing] = chunks.map(({ parentPath, name }) => ({ path: join(parentPath, name), name }));
  const { path, name } = must(flipped, 'a chunk');
  const bytes = readFileSync(path);
  bytes[bytes.length >> 1] = (bytes[bytes.length >> 1] ?? 0) ^ 1;
  writeFileSync(path, bytes);
  rmSync(must(missing, 'another chunk').path);
  const verified = await backup('verify', '--from', place);
  t.equal(verified.code, exitCodes.failure);
  t.match(verified.stderr, new RegExp(`${name} is corrupt`));
  t.match(verified.stderr, new RegExp(`${must(missing, 'another chunk').name} is missing`));
});

t.test('a restore reserves its names before it checks the files', async (t) => {
  const empty = join(place, 'without-chunks');
  cpSync(join(place, 'backups'), join(empty, 'backups'), { recursive: true });
  t.equal((await backup('restore', '--from', empty, '--keyspace', 'default', '--as', 'late')).code, exitCodes.failure);
  await t.rejects(entriesOf('late'), /keyspace late is being restored/);
});

t.test('a failed backup is a health problem until the next one succeeds', async (t) => {
  const health = async (): Promise<string> => (await runHosted(['cluster', 'health'], { env })).stdout.toString();
  const json = await runHosted(['cluster', 'health', '--output', 'json'], { env });
  const report = JSON.parse(json.stdout.toString()) as { health: string; healthy: boolean; sound: boolean };
  t.strictSame([report.healthy, report.sound], [report.health === 'sound', report.health === 'sound']);
  const file = join(place, 'file');
  writeFileSync(file, '');
  t.equal((await backup('create', '--to', file)).code, exitCodes.failure);
  t.match(await health(), /the last backup to .*file failed at/);
  rmSync(file);
  t.equal((await backup('create', '--to', file)).code, 0);
  await eventually('the health issue is cleared', async () =>
    (await health()).includes('the last backup') ? null : true,
  );
});
