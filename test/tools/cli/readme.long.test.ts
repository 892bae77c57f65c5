import { spawn } from 'node:child_process';
import { join } from 'node:path';
import t from 'tap';
import { startLocalCluster } from '../../../src/tools/local_cluster/local_cluster.js';
import { placementPort } from '../../../src/tools/cli/playground/limits.js';
import { packageRoot } from '../../../src/base/package_root.js';
import { assertMatch } from '../../support/assertions.js';
import { blocks } from '../../support/pages.js';
import { type Ended, ended, skerryInShell } from './support/run_skerry.js';
import { testDirectory } from '../../support/test_directory.js';

/** Runs the examples of the README and the user documentation on a new cluster. Only its port differs. */

function run(command: string, args: readonly string[]): Promise<Ended> {
  return ended(spawn(command, args, { cwd: packageRoot, stdio: ['ignore', 'pipe', 'pipe'] }));
}

t.test('the examples in the documentation', async (t) => {
  const cluster = await startLocalCluster({ stores: 3 });
  t.teardown(() => cluster.stop());
  const here = (text: string): string => text.replaceAll(`127.0.0.1:${placementPort}`, cluster.placement);

  // test/tidy/examples.long.test.ts compiles all examples.
  for (const page of ['README.md', 'docs/client.md', 'docs/integrations.md', 'docs/guide.md']) {
    await t.test(`${page}: the TypeScript examples run unchanged`, async (t) => {
      const code = blocks(page, 'ts').find((block) => !block.includes('skerry/embedded')) ?? '';
      t.match(code, /^import .* from 'skerry';/);
      const directory = testDirectory(t, { 'example.mjs': here(code) });
      assertMatch(t, await run(process.execPath, [join(directory, 'example.mjs')]), { code: 0, stderr: '' });
    });
  }

  // test/packages/first_steps.ts runs the commands of the README and the guide.
  await t.test('the shell examples run, except those that need a specific shard, file or administrator', async (t) => {
    const script = blocks('docs/command_line.md', 'sh').find((block) => block.includes('SKERRY_PLACEMENT=')) ?? '';
    const lines = here(script)
      .replace('--to backups', `--to ${testDirectory(t)}/backups`)
      .split('\n');
    const runnable = lines.filter((line) => !/move-replica|why|policy|drain|access require/.test(line));
    t.ok(runnable.length > 4, 'most of it');
    const commands = runnable.map((line) => line.replace(/^(?:npm exec -- )?skerry(?= )/, () => skerryInShell()));
    const { code, stdout, stderr } = await run('sh', ['-ec', commands.join('\n')]);
    t.equal(code, 0, stderr);
    t.match(stdout.toString(), /^hello/);
  });
});
