import { mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t from 'tap';
import { BackupError } from '../../../src/tools/backup/backup_target.js';
import { KnownChunks } from '../../../src/tools/backup/copy_shards.js';
import {
  backupNames,
  chunkName,
  type Manifest,
  readManifest,
  writeManifest,
} from '../../../src/tools/backup/manifest.js';
import { openTarget } from '../../../src/tools/backup/open_target.js';
import { applyRetention, planRetention } from '../../../src/tools/backup/retention.js';
import { must } from '../../../src/base/assert.js';
import { assertMatch, assertRejects, assertThrows } from '../../support/assertions.js';

const hash = (letter: string): string => letter.repeat(64);

function manifestWith(...hashes: string[]): Manifest {
  const chunks = hashes.map((sha256, at) => ({
    start: Buffer.from([at]).toString('base64'),
    sha256,
    entries: 1,
    bytes: 1,
  }));
  const time = new Date(0).toISOString();
  const shards = [{ start: '', end: '', revision: 1, chunks }];
  const keyspaces = [{ name: 'default', isHash: false, replicas: 3, policy: '', shards }];
  return { clusterId: 7, startedAt: time, endedAt: time, keyspaces };
}

function placeFor(t: { teardown(fn: () => void): unknown }): string {
  const place = mkdtempSync(join(tmpdir(), 'skerry-backup-'));
  t.teardown(() => rmSync(place, { recursive: true, force: true }));
  return place;
}

t.test('a directory target stores whole files by name', async (t) => {
  const place = placeFor(t);
  const target = openTarget(place, {});
  t.strictSame(await target.list('chunks'), []);
  t.equal(await target.get('chunks/ab/one'), null);
  await target.put('chunks/ab/one', Buffer.from('1'));
  await target.put('chunks/aa/two', Buffer.from('2'));
  writeFileSync(join(place, 'chunks/ab/three.9-1.tmp'), 'a crash left it');
  t.strictSame(await target.list('chunks'), ['chunks/aa/two', 'chunks/ab/one']);
  await target.remove('chunks/ab/one');
  await target.remove('chunks/ab/one');
  t.strictSame(await target.list('chunks'), ['chunks/aa/two']);
  await assertRejects(t, openTarget(join(place, 'chunks/aa/two'), {}).put('x', Buffer.alloc(0)), { code: 'PLACE' });
});

t.test('invalid locations are rejected with a hint', async (t) => {
  assertThrows(t, () => openTarget('ftp://host/x', {}), { code: 'PLACE', message: /a directory or an s3/ });
  assertThrows(t, () => openTarget('s3://', {}), { code: 'PLACE', message: /specify a bucket/ });
  assertThrows(t, () => openTarget('backups', {}, { sse: 'AES256' }), { code: 'PLACE', message: /needs an s3/ });
});

t.test('pruning removes old backups and the chunks that only they use', async (t) => {
  const place = placeFor(t);
  const target = openTarget(place, {});
  for (const letter of ['a', 'b', 'c']) await target.put(chunkName(hash(letter)), Buffer.from(letter));
  await writeManifest(target, '1', manifestWith(hash('a'), hash('b')));
  await writeManifest(target, '2', manifestWith(hash('b'), hash('c')));
  await writeManifest(target, '20270105T104107Z-0003', manifestWith(hash('c')), true);
  t.strictSame(await backupNames(target), ['1', '2']);
  t.strictSame(await backupNames(target, true), ['20270105T104107Z-0003']);
  const keepNewest = async (keep: number): Promise<string[]> => {
    const { clusterId, keyspaces: saved } = manifestWith();
    const keyspaces = saved.map(({ name }) => ({ name, keyspaceId: 1, isSaved: true }));
    const job = { keep, clusterId, keyspaces, coversCluster: true, nowMs: 0, warn: (text: string) => t.fail(text) };
    const plan = must(await planRetention(target, job), 'a plan');
    await applyRetention(target, plan);
    return plan.expired.map(({ name }) => name);
  };
  t.strictSame(await keepNewest(2), []);
  t.strictSame(await keepNewest(1), ['1']);
  t.strictSame(await target.list('chunks'), [chunkName(hash('b')), chunkName(hash('c'))]);
  await assertRejects(t, readManifest(target, '1'), { code: 'NOT_FOUND' });
  const file = join(place, 'backups/2.json');
  writeFileSync(file, readFileSync(file, 'utf8').replace('"replicas":3', '"replicas":2'));
  await assertRejects(t, readManifest(target, '2'), { code: 'DAMAGED', cause: { message: /checksum/ } });
  t.ok(new BackupError('CLOCK', 'x') instanceof Error);
});

t.test('a backup reuses the chunk boundaries of the previous one', async (t) => {
  const known = new KnownChunks(manifestWith(hash('a'), hash('b')).keyspaces);
  assertMatch(t, known.at(Buffer.from([0])), { chunk: { sha256: hash('a') }, next: Buffer.from([1]) });
  assertMatch(t, known.at(Buffer.from([1])), { chunk: { sha256: hash('b') }, next: Buffer.alloc(0) });
  assertMatch(t, known.at(Buffer.from([0, 7])), { chunk: null, next: Buffer.from([1]) });
  assertMatch(t, known.at(Buffer.from([9])), { chunk: null, next: Buffer.alloc(0) });
});

t.test('only the owner can read the files and directories of a backup', async (t) => {
  const root = join(placeFor(t), 'new');
  await openTarget(root, {}).put('chunks/ab/one', Buffer.from('1'));
  const modes = ['', 'chunks', 'chunks/ab', 'chunks/ab/one'].map((name) => statSync(join(root, name)).mode & 0o777);
  t.strictSame(modes, [0o700, 0o700, 0o700, 0o600]);
});
