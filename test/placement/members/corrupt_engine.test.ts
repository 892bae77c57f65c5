import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { lockMemberDirectory } from '../../../placement/group/member_directory.js';
import { placementConfigSchema } from '../../../placement/placement_config.js';
import { recoverMember } from '../../../placement/rebuild/recover_member.js';
import { nodeRuntime } from '../../../src/base/node_runtime.js';
import { markCorrupt } from '../../../src/storage/rocksdb/rebuild.js';
import { assertRejects } from '../../support/assertions.js';
import { startMember } from '../support/running_members.js';
import { testDirectory } from '../../support/test_directory.js';
import { placementMigration } from '../../../src/migration/placement/index.js';

t.test('a member whose engine lost rows in a rebuild neither starts nor serves as a survivor', async (t) => {
  const root = testDirectory(t);
  const dataDir = join(root, 'member-1');
  const enginePath = join(dataDir, 'engine');
  const run = async (): Promise<void> => (await startMember(root)).stop();
  await run();
  markCorrupt(enginePath);
  await t.resolves(run(), 'a rebuild that loses nothing is harmless');

  for (const name of readdirSync(enginePath).filter((name) => name.endsWith('.sst'))) {
    const table = join(enginePath, name);
    writeFileSync(table, readFileSync(table).fill(0x55, 8, 16));
  }
  markCorrupt(enginePath);
  for (let start = 1; start <= 2; start++) {
    await assertRejects(t, run(), { name: 'MemberDirectoryError', message: /lost rows.*member remove 1/ });
  }
  // A plan does not bind this address.
  const config = placementConfigSchema.parse({ memberId: 1, members: { 1: '127.0.0.1:4000' }, dataDir });
  const plan = recoverMember({
    config,
    runtime: nodeRuntime(),
    migration: placementMigration,
    seeds: [],
    planId: null,
  });
  await assertRejects(t, plan, /lost rows.*use another surviving member/);
});

t.test('neither a member nor a recovery writes to a locked directory', async (t) => {
  const root = testDirectory(t);
  const dataDir = join(root, 'member-1');
  const lock = lockMemberDirectory(dataDir);
  await assertRejects(t, startMember(root), { name: 'DirectoryInUseError' });
  const config = placementConfigSchema.parse({ memberId: 1, members: { 1: '127.0.0.1:4000' }, dataDir });
  const recovery = recoverMember({
    config,
    runtime: nodeRuntime(),
    migration: placementMigration,
    seeds: [],
    planId: 'any',
  });
  await assertRejects(t, recovery, { name: 'PlacementRecoveryError', message: /is running in/ });
  t.strictSame(readdirSync(dataDir), []);
  lock.release();
});
