import t from 'tap';
import type { BackupTarget } from '../../../src/tools/backup/backup_target.js';
import { createBackup } from '../../../src/tools/backup/create_backup.js';
import { restoreSilenceMs } from '../../../src/tools/backup/limits.js';
import { restoreKeyspace } from '../../../src/tools/backup/restore_backup.js';
import { planBackup, planPointInTime } from '../../../src/tools/backup/restore_plan.js';
import { SegmentWriter } from '../../../src/tools/backup/segment_writer.js';
import { revisionText } from '../../../src/net/wire/row_codec.js';
import { selectRestore } from '../../../src/tools/cli/commands/backup_selection.js';
import { must } from '../../../src/base/assert.js';
import { assertMatch, assertRejects } from '../../support/assertions.js';
import { clusterFor, fullBackup, listEntries, memoryTarget, plainRestore } from './support/backup_rig.js';

const { cluster, saved } = await clusterFor(t, { keyspace: { splitKeys: ['b', 'c', 'd', 'e', 'f', 'g', 'h'] } });
const { raw } = await cluster.connect();
for (const key of 'abcdefgh') await raw.set(key, key);
await raw.history.setRetention(3_600_000);
await saved.admin.setKeyspaceLimits('default', { storageBytes: 1_000_000 });
const target = memoryTarget();
const backup = await createBackup(saved, target, fullBackup);
const plan = planBackup(backup, 'default');
const original = await listEntries(raw);

async function entriesOf(name: string): Promise<string[]> {
  const client = await saved.connect(name);
  return listEntries(client).finally(() => client.close());
}

/** Skips the time for which a restore waits for an earlier one. */
function log(text: string): void {
  if (text.startsWith('waiting')) setImmediate(() => void cluster.advance(restoreSilenceMs));
}

function readingWith(beforeRead: (reads: number) => unknown): BackupTarget {
  let reads = 0;
  return { ...target, get: async (name) => Promise.resolve(beforeRead(++reads)).then(() => target.get(name)) };
}

async function interrupt(name: string): Promise<void> {
  const failing = readingWith(async (reads) => {
    if (reads < 8) return;
    await cluster.advance(3_000);
    throw new Error('the network is down');
  });
  await t.rejects(restoreKeyspace(saved, failing, plan, { ...plainRestore, name }), /the network is down/);
}

t.test('an interrupted restore stays hidden, and the next run continues it', async (t) => {
  await interrupt('copy');
  await assertRejects(t, saved.connect('copy'), { details: { reason: 'KEYSPACE_RESTORING' } });
  t.ok((await saved.admin.clusterStatus()).findings.some((text) => text.includes('copy is being restored')));
  const { manifest } = await createBackup(saved, memoryTarget(), fullBackup);
  assertMatch(t, manifest.keyspaces, [{ name: 'default' }], 'a backup leaves it out');
  let reads = 0;
  const counting = readingWith((count) => (reads = count));
  t.equal(await restoreKeyspace(saved, counting, plan, { ...plainRestore, log, name: 'copy' }), 8);
  t.ok(reads < 8, 'it does not start from the beginning');
  t.strictSame(await entriesOf('copy'), original);
  assertMatch(t, await saved.admin.getKeyspaceLimits('copy'), { storageBytes: 1_000_000 });
});

t.test('a restore of something else replaces an abandoned keyspace', async (t) => {
  await interrupt('part');
  await restoreKeyspace(saved, target, plan, { ...plainRestore, log, name: 'part', prefix: Buffer.from('h') });
  t.strictSame(await entriesOf('part'), ['h=h 0 0']);
});

t.test('a second run does not write beside one that is still running', async (t) => {
  const options = { ...plainRestore, log, name: 'twice' };
  const slow = readingWith(
    (reads) => reads === 1 && assertRejects(t, restoreKeyspace(saved, target, plan, options), { code: 'RUNNING' }),
  );
  t.equal(await restoreKeyspace(saved, slow, plan, options), 8);
});

t.test('range deletions that exceed the memory limit are applied in several passes', async (t) => {
  const { keyspaceId, cut } = must(plan.keyspace.consistent, 'a cut');
  const writer = new SegmentWriter(target, { clusterId: raw.clusterId, keyspaceId }, saved.runtime, cut);
  for (const key of 'aceg') {
    await raw.set(`${key}1`, 'deleted');
    await raw.deleteRange({ prefix: key });
    await raw.set(`${key}2`, 'kept');
  }
  await writer.catchUp(raw.history);
  const latest = await planPointInTime(target, [backup], 'default', 'latest', String);
  t.equal(
    await restoreKeyspace(saved, target, latest, { ...plainRestore, name: 'passes', deletedRangesBytes: 500 }),
    8,
  );
  t.strictSame(await entriesOf('passes'), await listEntries(raw));
});

t.test('a restore can stop directly before a revision', async (t) => {
  const at = `before ${revisionText(plan.revision + 1)}`;
  const { plans } = await selectRestore(target, undefined, { exclude: [], entries: true, at });
  t.equal(plans[0]?.revision, plan.revision);
});
