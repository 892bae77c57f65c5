import t, { type Test } from 'tap';
import type { BackupCluster } from '../../../src/tools/backup/backup_cluster.js';
import { createBackup, type CreateOptions, listExpiredBackups } from '../../../src/tools/backup/create_backup.js';
import {
  backupNames,
  chunkName,
  keyspaceChunks,
  type NamedManifest,
  writeManifest,
} from '../../../src/tools/backup/manifest.js';
import { planBackup } from '../../../src/tools/backup/restore_plan.js';
import { verifyBackup } from '../../../src/tools/backup/verify_backup.js';
import { selectRestore } from '../../../src/tools/cli/commands/backup_selection.js';
import { must } from '../../../src/base/assert.js';
import { assertMatch } from '../../support/assertions.js';
import { clusterFor, fullBackup, memoryTarget, restoreAndList } from './support/backup_rig.js';

const { cluster, saved } = await clusterFor(t);

async function fill(name: string, value: string, into: BackupCluster = saved): Promise<void> {
  const exists = (await into.admin.listKeyspaces()).some((one) => one.name === name);
  if (!exists) await into.admin.createKeyspace(name, { replicas: 1, wait: true });
  const client = await into.connect(name);
  await client.set('key', value).finally(() => client.close());
}

function setUp(t: Test) {
  t.teardown(async () => {
    for (const { name } of await saved.admin.listKeyspaces()) await saved.admin.dropKeyspace(name);
  });
  const target = memoryTarget();
  const warnings: string[] = [];
  const common = { ...fullBackup, incremental: true, warn: (text: string) => void warnings.push(text) };
  const backUp = (options: Partial<CreateOptions> = {}, from = saved) =>
    createBackup(from, target, { ...common, ...options });
  const damage = (backup: NamedManifest, name: string): Promise<void> => {
    const [chunk] = keyspaceChunks(planBackup(backup, name).keyspace);
    return target.put(chunkName(must(chunk, 'a chunk').sha256), Buffer.alloc(0));
  };
  return { target, warnings, common, backUp, damage };
}

t.test('a job keeps the backups of other keyspaces and of other clusters', async (t) => {
  const { target, backUp } = setUp(t);
  for (const name of ['orders', 'sessions']) await fill(name, name);
  const orders = [await backUp({ keyspaces: ['orders'] }), await backUp({ keyspaces: ['orders'] })];
  const first = await backUp({ keyspaces: ['sessions'], keep: 1 });
  t.strictSame((await backUp({ keyspaces: ['sessions'], keep: 1 })).removed, [first.name]);
  const { saved: replacement } = await clusterFor(t);
  await fill('orders', 'empty', replacement);
  t.strictSame((await backUp({ keep: 1 }, replacement)).removed, []);
  for (const backup of orders)
    t.strictSame(await restoreAndList(saved, target, planBackup(backup, 'orders')), ['key=orders 0 0']);
});

t.test('a keyspace that was dropped and created again keeps its newest restorable backup', async (t) => {
  const { target, backUp, damage } = setUp(t);
  const backups = [];
  for (const value of ['old', 'intact', 'damaged']) {
    await fill('orders', value);
    backups.push(await backUp());
  }
  await damage(must(backups[2], 'a backup'), 'orders');
  await saved.admin.dropKeyspace('orders');
  await fill('orders', 'new');
  const { name } = await backUp({ keep: 1 });
  t.strictSame(await backupNames(target), [...backups.slice(1).map((one) => one.name), name]);
});

t.test('backups are kept by age, and a dry run names the others', async (t) => {
  const { target, common, backUp } = setUp(t);
  await fill('orders', 'a');
  const old = await backUp();
  await cluster.advance(60_000);
  const recent = await backUp();
  const policy = { keepWithinMs: 50_000 };
  assertMatch(t, await listExpiredBackups(saved, target, { ...common, ...policy }), [{ name: old.name }]);
  t.strictSame(await backupNames(target), [old.name, recent.name]);
  t.strictSame((await backUp(policy)).removed, [old.name]);
});

t.test("other programs' files and damaged manifests stay, and stop no backup", async (t) => {
  const { target, warnings, backUp } = setUp(t);
  await fill('orders', 'a');
  const damaged = `backups/${(await backUp()).name}.json`;
  const revision = '0'.repeat(20);
  const files = [
    'chunks/logs/a.gz',
    chunkName('a'.repeat(64)),
    'backups/z.json',
    'backups/a.part.json',
    `archive/x/chunks/${revision}`,
    damaged,
  ];
  for (const name of files) await target.put(name, Buffer.from('{}'));
  const first = await backUp({ keep: 1 });
  t.strictSame((await backUp({ keep: 1 })).removed, [first.name]);
  for (const name of files) t.equal(String(await target.get(name)), '{}', name);
  t.strictSame(warnings, Array(2).fill(`${damaged} is corrupt`));
});

t.test('an incremental backup writes a damaged chunk again', async (t) => {
  const { target, warnings, backUp, damage } = setUp(t);
  await fill('orders', 'a');
  const first = await backUp();
  await damage(first, 'orders');
  for (const { manifest } of [await backUp(), first])
    t.strictSame((await verifyBackup(target, manifest, () => undefined)).problems, []);
  assertMatch(t, warnings, [/is damaged; it is written again/]);
});

t.test('an incomplete salvage replaces no backup, in a restore or in the retention', async (t) => {
  const { target, backUp } = setUp(t);
  await fill('orders', 'a');
  const [complete, salvage] = [await backUp(), await backUp()];
  const manifest = { ...salvage.manifest, isIncomplete: true };
  await writeManifest(target, salvage.name, manifest);
  for (const point of [{}, { at: 'latest' }]) {
    const flags = { exclude: [], entries: true, ...point };
    t.equal((await selectRestore(target, undefined, flags)).backup.name, complete.name);
    t.equal((await selectRestore(target, salvage.name, flags)).backup.name, salvage.name);
  }
  t.strictSame((await backUp({ keep: 2 })).removed, []);
});
