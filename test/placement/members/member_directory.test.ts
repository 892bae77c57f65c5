import { mkdirSync, mkdtempSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t from 'tap';
import {
  loadIdentity,
  MemberDirectoryError,
  prepareDataDirectory,
  saveIdentity,
} from '../../../placement/group/member_directory.js';
import { assertMatch, assertRejects } from '../../support/assertions.js';
import { testDirectory } from '../../support/test_directory.js';

t.test('a first start that crashed while writing its identity can be repeated', async (t) => {
  const path = mkdtempSync(join(tmpdir(), 'skerry-member-'));
  t.teardown(() => rmSync(path, { recursive: true }));
  writeFileSync(join(path, 'identity.json.new'), '{"kind":"plac');
  const { identity } = await prepareDataDirectory(path, 1);
  assertMatch(t, identity, { memberId: 1, takesPart: false });
  t.equal((await prepareDataDirectory(path, 1)).identity.directoryId, identity.directoryId);
});

t.test('other users of the machine cannot read a new directory', async (t) => {
  const path = join(testDirectory(t), 'data');
  await prepareDataDirectory(path, 1);
  t.equal(statSync(path).mode & 0o777, 0o700);
});

t.test('a directory that contains only lost+found counts as empty', async (t) => {
  const path = mkdtempSync(join(tmpdir(), 'skerry-member-'));
  t.teardown(() => rmSync(path, { recursive: true }));
  mkdirSync(join(path, 'lost+found'));
  assertMatch(t, (await prepareDataDirectory(path, 1)).identity, { memberId: 1 });
});

t.test('rejects a directory that has data but no identity', async (t) => {
  const path = mkdtempSync(join(tmpdir(), 'skerry-member-'));
  t.teardown(() => rmSync(path, { recursive: true }));
  mkdirSync(join(path, 'engine'));
  writeFileSync(join(path, 'identity.json.new'), '');
  await assertRejects(t, prepareDataDirectory(path, 1), MemberDirectoryError);
});

t.test('accepts a corrected member list until the member participates', async (t) => {
  const path = join(testDirectory(t), 'data');
  await prepareDataDirectory(path, 1, { transportId: 7 });
  const { identity } = await prepareDataDirectory(path, 1, { transportId: 8 });
  t.equal(identity.transportId, 8);
  assertMatch(t, await loadIdentity(path), { transportId: 8, directoryId: identity.directoryId });
  await saveIdentity(path, { ...identity, takesPart: true });
  assertMatch(t, (await prepareDataDirectory(path, 1, { transportId: 9 })).identity, { transportId: 8 });
});
