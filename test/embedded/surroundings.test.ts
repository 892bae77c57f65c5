import { chmodSync, mkdirSync, realpathSync, rmSync } from 'node:fs';
import { dirname, join } from 'node:path';
import t from 'tap';
import { shortenSocketDirectory } from '../../src/embedded/sockets/short_path.js';
import { toThreadEnvironment } from '../../src/embedded/thread_environment.js';
import { assertThrows } from '../support/assertions.js';
import { testDirectory } from '../support/test_directory.js';

t.test("threads get Yarn's hooks, but no other preload", async (t) => {
  const yarn = '--require "/my app/.pnp.cjs" --experimental-loader=file:///app/.pnp.loader.mjs';
  const NODE_OPTIONS = `-r agent ${yarn} --import "./my agent.mjs" --no-warnings --inspect`;
  t.strictSame(toThreadEnvironment({ NODE_OPTIONS, TZ: 'UTC' }), { NODE_OPTIONS: `${yarn} --no-warnings`, TZ: 'UTC' });
});

t.test('a long directory of sockets gets a link in a private directory', async (t) => {
  const parent = realpathSync(testDirectory(t));
  const run = join(parent, 'long'.repeat(40));
  mkdirSync(run);
  t.equal(shortenSocketDirectory('/short/run', parent), '/short/run');
  const link = shortenSocketDirectory(run, parent);
  t.ok(link.length < parent.length + 50);
  t.equal(shortenSocketDirectory(run, parent), link);
  rmSync(dirname(link), { recursive: true });
  t.equal(realpathSync(shortenSocketDirectory(run, parent)), run);
  chmodSync(dirname(link), 0o777);
  assertThrows(t, () => shortenSocketDirectory(run, parent), { message: /is not a private directory/ });
});
