import { execFile } from 'node:child_process';
import { copyFileSync, mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, dirname, join } from 'node:path';
import { promisify } from 'node:util';
import t from 'tap';
import { packageRoot } from '../../src/config/package_root.js';

/*
 * Runs the tests of RocksDB and of crashes a second time, on the harper binding. npm does not install that
 * binding under Node.js 20, so this test installs a newer Node.js and the locked dependencies in a temporary
 * directory. Only its child processes use them.
 */
const nodeVersion = '24.24.0';
const run = promisify(execFile);

t.setTimeout(600_000);

const directory = mkdtempSync(join(tmpdir(), 'skerry-harper-'));
t.teardown(() => rmSync(directory, { recursive: true }));

async function installNode(): Promise<string> {
  const cwd = join(directory, 'node');
  mkdirSync(cwd);
  const manifest = { private: true, dependencies: { node: nodeVersion }, allowScripts: { node: true } };
  writeFileSync(join(cwd, 'package.json'), JSON.stringify(manifest));
  await run('npm', ['install', '--no-audit', '--prefer-offline'], { cwd });
  return join(cwd, 'node_modules/node/bin/node');
}

/** npm runs under the `node` on its PATH, and selects the optional dependencies for that version. */
async function installDependencies(node: string): Promise<string> {
  const cwd = join(directory, 'dependencies');
  mkdirSync(cwd);
  for (const name of ['package.json', 'package-lock.json']) copyFileSync(join(packageRoot, name), join(cwd, name));
  const env = { ...process.env, PATH: `${dirname(node)}${delimiter}${process.env['PATH'] ?? ''}` };
  await run('npm', ['ci', '--omit=dev', '--ignore-scripts', '--no-audit', '--prefer-offline'], { cwd, env });
  return join(cwd, 'node_modules');
}

const node = await installNode();
const withBothBindings = { ...process.env, NODE_PATH: await installDependencies(node) };
// With these settings nothing falls back to the other binding.
const withHarper = {
  ...withBothBindings,
  SKERRY_STORE_ENGINE_BINDING: 'harper',
  SKERRY_PLACEMENT_ENGINE_BINDING: 'harper',
};

function runFile(name: string, env: NodeJS.ProcessEnv): void {
  const args = ['--import', './scripts/test_setup.js', join('dist/test', name.replace(/\.ts$/, '.js'))];
  void t.spawn(node, args, { cwd: packageRoot, env, timeout: 600_000 }, name);
}

// The other files of the engine suite do not open a production binding.
const opensRocksdb = /^(rocksdb_(?!dev_)|batch_applier|space_reclaimer).*\.test\.ts$/;
for (const name of readdirSync(join(packageRoot, 'test/engine'))) {
  if (opensRocksdb.test(name)) runFile(`engine/${name}`, withHarper);
}
for (const name of ['store_kill', 'kill_all', 'power_cut']) runFile(`cluster/${name}.long.test.ts`, withHarper);
runFile('cluster/binding_selection.ts', withBothBindings);
