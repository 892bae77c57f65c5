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

/** Declarations that the shorter snippets of docs/client.md assume. */
const around = `
import type { Kv } from 'skerry';
declare const kv: Kv;
declare const id: string, address: string;
declare function migrate(options: { signal: AbortSignal }): Promise<void>;
declare function schedule(signal: AbortSignal): Promise<void>;
`;

function run(command: string, args: readonly string[]): Promise<Ended> {
  return ended(spawn(command, args, { cwd: packageRoot, stdio: ['ignore', 'pipe', 'pipe'] }));
}

t.test('the examples in the documentation', async (t) => {
  const cluster = await startLocalCluster({ stores: 3 });
  t.teardown(() => cluster.stop());
  const here = (text: string): string => text.replaceAll(`127.0.0.1:${placementPort}`, cluster.placement);

  const programs = new Map(
    ['README.md', 'docs/client.md', 'docs/integrations.md', 'docs/guide.md'].map((page, i) => [
      page,
      [`${i}.mts`, `${i}.mjs`] as const,
    ]),
  );
  const files: Record<string, string> = {};
  for (const [page, names] of programs) {
    const code = blocks(page, 'ts').find((block) => !block.includes('skerry/embedded')) ?? '';
    t.match(code, /^import .* from 'skerry';/);
    for (const name of names) files[name] = here(code);
  }
  const snippets = [
    ...blocks('docs/client.md', 'ts').slice(1),
    ...blocks('docs/deno_kv.md', 'ts'),
    ...blocks('docs/guide.md', 'ts').slice(0, 1),
  ];
  for (const [i, code] of snippets.entries()) {
    files[`snippet${i}.mts`] = `${code.startsWith('import ') ? '' : around}${code}`;
  }
  const directory = testDirectory(t, files);

  await t.test('the TypeScript examples type-check', async (t) => {
    const flags = '--ignoreConfig --noEmit --strict --skipLibCheck --module nodenext --target es2022 --types node';
    const pages = Object.keys(files).filter((name) => name.endsWith('.mts'));
    const types = await run(process.execPath, [
      'node_modules/@typescript/native/bin/tsc',
      ...flags.split(' '),
      ...pages.map((name) => join(directory, name)),
    ]);
    t.equal(types.stdout.toString(), '');
  });

  for (const [page, [, program]] of programs) {
    await t.test(`${page}: the TypeScript examples run unchanged`, async (t) => {
      assertMatch(t, await run(process.execPath, [join(directory, program)]), { code: 0, stderr: '' });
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
