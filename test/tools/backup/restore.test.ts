import t from 'tap';
import type { BackupTarget } from '../../../src/tools/backup/backup_target.js';
import { createBackup } from '../../../src/tools/backup/create_backup.js';
import { backupNames, chunkFolder, writeManifest } from '../../../src/tools/backup/manifest.js';
import { restoreKeyspace } from '../../../src/tools/backup/restore_backup.js';
import { planBackup } from '../../../src/tools/backup/restore_plan.js';
import { readLines } from '../../../src/tools/cli/commands/kv_export.js';
import type { KeyspaceClient } from '../../../src/client/core/keyspace_client.js';
import type { KeyEntry } from '../../../src/client/index.js';
import { assertMatch, assertRejects } from '../../support/assertions.js';
import { clusterFor, fullBackup, memoryTarget, plainRestore } from './support/backup_rig.js';
import { parsePolicy } from '../../../src/tools/cli/placement_policy.js';
import { changeShard, shardId, shardsOf, storesOf } from '../../cluster/support.js';

async function entriesOf(client: Pick<KeyspaceClient, 'scan'>): Promise<KeyEntry[]> {
  const entries: KeyEntry[] = [];
  for await (const entry of client.scan()) entries.push(entry);
  return entries;
}

t.test('all keys are restored except locks and their wait queues', async (t) => {
  const { cluster, saved } = await clusterFor(t);
  const kv = await cluster.connect();
  await kv.set(['a', 1], 'x');
  const bytes = Buffer.from('00ff80fe0a', 'hex');
  // These include the first bytes of locks, of wait queue entries, and of the Deno KV queue.
  const keys = ['00', 'fa', 'fa026100', 'fb01', 'fc', 'ff01', 'ffff'].map((hex) => Buffer.from(hex, 'hex'));
  for (const key of keys) await kv.raw.set(key, bytes, { tag: 200 });
  await kv.raw.set(Buffer.from('fa0262', 'hex'), bytes, { expireInMs: 3_600_000 });
  const before = await entriesOf(kv.raw);
  t.equal(before.length, 9);

  await kv.lock('job', { ttl: 600_000 });
  await kv.at('part').lock('job', { ttl: 600_000 });
  const waiting = assertRejects(t, kv.lock('job', { ttl: 600_000 }), { code: 'CLIENT_CLOSED' });
  while ((await entriesOf(kv.raw)).length < before.length + 3);
  const target = memoryTarget();
  const plan = planBackup(await createBackup(saved, target, fullBackup), 'default');
  t.equal(await restoreKeyspace(saved, target, plan, { name: 'copy', ...plainRestore }), 9);
  const copy = await saved.connect('copy');
  const plain = ({ key, value, tag, expiresAtMs }: KeyEntry): object => ({ key, value, tag, expiresAtMs });
  t.strictSame((await entriesOf(copy)).map(plain), before.map(plain));
  copy.close();

  const exported: string[] = [];
  for await (const line of readLines(kv.raw.scan())) exported.push(line);
  t.strictSame(
    exported.map((line) => {
      const { key, encoding } = JSON.parse(line) as { key: string; encoding?: 'base64' };
      return Buffer.from(key, encoding ?? 'utf8');
    }),
    before.map(({ key }) => key),
  );
  kv.raw.close();
  await waiting;
});

t.test('a restore into an existing keyspace changes nothing and names the remedy', async (t) => {
  const { cluster, saved } = await clusterFor(t);
  const kv = await cluster.connect();
  await kv.set('a', 'saved');
  const target = memoryTarget();
  const plan = planBackup(await createBackup(saved, target, fullBackup), 'default');
  await kv.set('a', 'current');
  await assertRejects(t, restoreKeyspace(saved, target, plan, { name: 'default', ...plainRestore }), {
    code: 'ALREADY_EXISTS',
    message: /"default" already exists.* --keyspace default --as NAME/,
  });
  t.equal((await kv.get('a')).value, 'current');
});

t.test('only one of two simultaneous backups runs', async (t) => {
  const { cluster, saved } = await clusterFor(t);
  const kv = await cluster.connect();
  await kv.set('a', '1');
  const target = memoryTarget();
  const both = await Promise.allSettled([
    createBackup(saved, target, fullBackup),
    createBackup(saved, target, fullBackup),
  ]);
  const made = both.flatMap((one) => (one.status === 'fulfilled' ? [one.value.name] : []));
  t.equal(made.length, 1);
  assertMatch(
    t,
    both,
    both[0].status === 'fulfilled'
      ? [Object, { reason: { code: 'RUNNING' } }]
      : [{ reason: { code: 'RUNNING' } }, Object],
  );
  t.strictSame([await backupNames(target), await backupNames(target, true)], [made, []]);
});

t.test('no backup begins while another one removes chunks', async (t) => {
  const { cluster, saved } = await clusterFor(t);
  const kv = await cluster.connect();
  const target = memoryTarget();
  await kv.set('a', 'old');
  const first = await createBackup(saved, target, fullBackup);
  await kv.set('a', 'new');
  let chunks = 0;
  const remove = async (name: string): Promise<void> => {
    if (name.startsWith(chunkFolder)) {
      chunks++;
      // Wait for longer than the timeout after which a backup counts as interrupted.
      await cluster.advance(120_000);
      await assertRejects(t, createBackup(saved, target, { ...fullBackup, incremental: true }), { code: 'RUNNING' });
    }
    await target.remove(name);
  };
  const { removed } = await createBackup(saved, { ...target, remove }, { ...fullBackup, keep: 1 });
  t.strictSame(removed, [first.name]);
  t.equal(chunks, 1);
  t.strictSame(await backupNames(target, true), []);
});

t.test('a new backup sorts last, even if earlier ones had a wrong clock', async (t) => {
  const { cluster, saved } = await clusterFor(t);
  const target = memoryTarget();
  const { name, manifest } = await createBackup(saved, target, fullBackup);
  const future = `2099${name.slice(4)}`;
  await writeManifest(target, future, manifest);
  await writeManifest(target, future, { ...manifest, endedAt: '2099-01-01T00:00:00.000Z' }, true);
  let polls = 0;
  const get: BackupTarget['get'] = (file) => {
    // The backup waits to see whether this checkpoint is still being updated.
    if (file.endsWith('.part.json') && polls++ === 0) setImmediate(() => void cluster.advance(60_000));
    return target.get(file);
  };
  const next = await createBackup(saved, { ...target, get }, { ...fullBackup, keep: 1 });
  t.strictSame(next.removed, [name, future]);
  t.strictSame([await backupNames(target), await backupNames(target, true)], [[next.name], []]);
});

t.test('a failed checkpoint is reported and repeated, and does not fail the backup', async (t) => {
  const { cluster, saved } = await clusterFor(t);
  await (await cluster.connect()).set('a', 1);
  const target = memoryTarget();
  let checkpoints = 0;
  const put: BackupTarget['put'] = async (file, content) => {
    if (file.endsWith('.part.json') && ++checkpoints === 2) throw new Error('the disk is busy');
    if (file.startsWith(chunkFolder) && checkpoints === 1) await cluster.advance(25_000);
    await target.put(file, content);
  };
  const warnings: string[] = [];
  const { name } = await createBackup(
    saved,
    { ...target, put },
    { ...fullBackup, warn: (text) => warnings.push(text) },
  );
  t.strictSame([await backupNames(target), await backupNames(target, true)], [[name], []]);
  assertMatch(t, warnings, [/checkpoint.*the disk is busy/]);
  t.ok(checkpoints >= 3, 'the next checkpoint was written');
});

t.test('a backup prunes nothing if another one started while it was paused', async (t) => {
  const { saved } = await clusterFor(t);
  const target = memoryTarget();
  const first = await createBackup(saved, target, fullBackup);
  const connect = async (keyspace: string): Promise<KeyspaceClient> => {
    await writeManifest(target, `${first.name}-other`, first.manifest, true);
    return saved.connect(keyspace);
  };
  const second = await createBackup({ ...saved, connect }, target, { ...fullBackup, keep: 1 });
  t.strictSame(second.removed, []);
  t.strictSame(await backupNames(target), [first.name, second.name]);
});

t.test('a keyspace that is dropped during a backup is skipped, even if it is recreated', async (t) => {
  const { saved } = await clusterFor(t);
  for (const name of ['gone', 'other']) await saved.admin.createKeyspace(name, { replicas: 1, wait: true });
  const connect = async (keyspace: string): Promise<KeyspaceClient> => {
    if (keyspace !== 'default') {
      await saved.admin.dropKeyspace(keyspace);
      if (keyspace === 'other') await saved.admin.createKeyspace(keyspace, { hash: true, replicas: 1, wait: true });
    }
    return saved.connect(keyspace);
  };
  const { manifest } = await createBackup({ ...saved, connect }, memoryTarget(), fullBackup);
  t.strictSame(
    manifest.keyspaces.map(({ name }) => name),
    ['default'],
  );
  const wanted = { ...fullBackup, keyspaces: ['other'] };
  await assertRejects(t, createBackup({ ...saved, connect }, memoryTarget(), wanted), { code: 'NOT_FOUND' });
});

t.test('ranges and overrides are restored with the policies, and their loss is reported otherwise', async (t) => {
  const policy = parsePolicy('{ voters: 1, ranges: [{ prefix: [tenant, 7], voters: 3 }] }');
  const { saved } = await clusterFor(t, { stores: 3, keyspace: { policy } });
  const { admin } = saved;
  await changeShard(
    admin,
    'default',
    ([first]) => first,
    (shard) => {
      const storeId = 1 + ((storesOf(shard)[0] ?? 0) % 3);
      return admin.addReplica({ shardId: shardId(shard), storeId, learner: false, wait: true });
    },
  );
  const target = memoryTarget();
  const backup = await createBackup(saved, target, fullBackup);
  assertMatch(t, (await target.get(`backups/${backup.name}.json`))?.toString(), /^\{"format":6,/);
  const plan = planBackup(backup, 'default');
  const readRules = async (name: string) => ({
    ranges: (await admin.getKeyspacePolicy(name)).ranges,
    overrides: (await admin.listReplicaOverrides(name)).map(({ endKey, voters }) => ({ endKey, voters })),
  });
  await restoreKeyspace(saved, target, plan, { ...plainRestore, name: 'copy', policies: true });
  t.strictSame(await readRules('copy'), await readRules('default'));
  assertMatch(t, await readRules('copy'), { ranges: [{ voters: 3 }], overrides: [{ voters: 2 }] });

  await restoreKeyspace(saved, target, plan, { ...plainRestore, name: 'small', policies: true, replicas: 1 });
  t.strictSame(
    (await shardsOf(admin, 'small')).map((shard) => storesOf(shard).length),
    [1, 1, 1],
  );
  await restoreKeyspace(saved, target, plan, { ...plainRestore, name: 'plain' });
  t.strictSame(await readRules('plain'), { ranges: undefined, overrides: [] });
  await restoreKeyspace(saved, target, plan, { ...plainRestore, name: 'kept', policies: undefined });
  t.strictSame(await readRules('kept'), await readRules('default'), 'by default');
});

t.test('locations and exclusions are restored', async (t) => {
  const policy = parsePolicy('{ voters: 1, ranges: [{ prefix: a, locations: [{ on: { host: { not: gone } } }] }] }');
  const { saved } = await clusterFor(t, { stores: 1, keyspace: { policy } });
  const target = memoryTarget();
  const backup = await createBackup(saved, target, fullBackup);
  assertMatch(t, (await target.get(`backups/${backup.name}.json`))?.toString(), /^\{"format":6,/);
  await restoreKeyspace(saved, target, planBackup(backup, 'default'), {
    ...plainRestore,
    name: 'copy',
    policies: undefined,
  });
  t.strictSame((await saved.admin.getKeyspacePolicy('copy')).ranges, policy.ranges);
});
