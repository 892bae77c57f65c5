import t from 'tap';
import { packageRoot } from '../../src/base/package_root.js';
import { crashFixtures } from './support/crash_fixtures.js';
import { entryFixtures } from './support/entry_fixtures.js';
import { historyFixture } from './support/history_fixtures.js';
import { ReleasedCluster } from './support/released_cluster.js';
import { requiresRelease } from './support/releases.js';

/*
 * The directories that 317fdd80 wrote with the second binding. harper_binding.long.test.ts runs this file.
 * The other kinds of data are rows like these to a binding, and the stored_data tests cover them with the
 * first.
 */

t.setTimeout(570_000);

void t.test('the harper directories of 317fdd80 stay readable', requiresRelease('317fdd80'), async (t) => {
  const source = await ReleasedCluster.start(t, '317fdd80', { stores: 1 });
  t.strictSame(source.readBindings(), ['harper', 'harper']);
  await source.create(entryFixtures);
  await source.restart('SIGTERM', source.released);
  await source.create([historyFixture, ...crashFixtures]);
  // The current servers must learn the binding from the directories.
  delete process.env['SKERRY_STORE_ENGINE_BINDING'];
  delete process.env['SKERRY_PLACEMENT_ENGINE_BINDING'];
  await source.restart('SIGKILL', packageRoot);
  const user = await source.openUser(t, packageRoot);
  await user.command.waitUntilHealthy();
  await source.verify(t, user);
  t.strictSame(source.readBindings(), ['harper', 'harper']);
});
