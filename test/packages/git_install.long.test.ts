import { cpSync, existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import t from 'tap';
import { packageRoot } from '../../src/base/package_root.js';
import { Projects } from './projects.js';
import { checkExamples } from './readme_programs.js';

/** npm installs a git URL by running `npm install` and `npm pack` in a clone, so this covers both commands. */

const projects = new Projects();
t.teardown(() => projects.remove());
const isClone = (await projects.run(packageRoot, 'sh', ['-c', 'git rev-parse HEAD'])).code === 0;
const skip = isClone ? await projects.skip() : 'this is not a git clone, or git is not installed';

/** The development dependencies that scripts/build.js needs. */
const buildTools = [
  '@aws-sdk/client-s3',
  '@smithy/core',
  '@types/node',
  '@typescript/native',
  'chrono-node',
  'csv-parse',
  'esbuild',
];

/** npm would install all test tools in the clone too. `npm ci` has installed those from the same lock file. */
function removeTestTools(file: string): void {
  const manifest = JSON.parse(readFileSync(file, 'utf8')) as { devDependencies: Record<string, string> };
  const kept = Object.entries(manifest.devDependencies).filter(([name]) => buildTools.includes(name));
  writeFileSync(file, JSON.stringify({ ...manifest, devDependencies: Object.fromEntries(kept) }));
}

t.test('an install from a git URL runs the playground and the examples of the README', { skip }, async (t) => {
  // Commit the working tree to a new repository, so that uncommitted changes are tested too.
  const repository = join(projects.root, 'repository');
  const listed = await projects.run(packageRoot, 'git', ['ls-files', '-z', '-co', '--exclude-standard']);
  for (const file of listed.stdout.toString().split('\0')) {
    if (file !== '' && existsSync(join(packageRoot, file))) cpSync(join(packageRoot, file), join(repository, file));
  }
  removeTestTools(join(repository, 'package.json'));
  const settings = ['user.name=test', 'user.email=test@example.net', 'commit.gpgsign=false', 'core.hooksPath=none'];
  for (const args of [['init'], ['add', '.'], ['commit', '--message', 'Test']]) {
    await projects.succeeds(t, repository, 'git', [...settings.flatMap((one) => ['-c', one]), ...args]);
  }

  const directory = await projects.createWith(t, 'app', [
    'npm',
    'install',
    '--allow-git=root',
    `git+${pathToFileURL(repository).href}`,
  ]);
  t.strictSame(readdirSync(join(directory, 'node_modules/skerry/dist')).sort(), [
    'native',
    'placement',
    'programs',
    'src',
    'store',
  ]);
  const references = await projects.run(directory, 'grep', [
    '-rl',
    '^//# sourceMappingURL',
    'node_modules/skerry/dist',
  ]);
  t.strictSame([references.code, references.stdout.toString()], [1, ''], 'no file refers to a source map');
  const addon = 'dist/native/accelerator.node';
  const isAccelerated = existsSync(join(directory, 'node_modules/skerry', addon));
  t.equal(isAccelerated, existsSync(join(packageRoot, addon)), 'it has the accelerator where a clone has it');
  t.notOk(existsSync(join(directory, 'node_modules/skerry-client')));
  t.notOk(existsSync(join(directory, 'node_modules/@aws-sdk')));
  t.notOk(existsSync(join(directory, 'node_modules/rocksdb')));
  const loadS3 = `const { loadS3 } = await import('./node_modules/skerry/dist/src/tools/backup/s3_client.js');
    const { client } = await loadS3({ endpoint: 'http://127.0.0.1:1', region: 'north' });
    console.log(await client.config.region());`;
  const printed = await projects.succeeds(t, directory, process.execPath, ['--input-type=module', '--eval', loadS3]);
  t.equal(printed, 'north\n', 'the bundled AWS SDK needs no other package');
  await checkExamples(t, projects, directory, ['npx', '--no']);
});
