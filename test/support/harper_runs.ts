import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { copyFileSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, dirname, join } from 'node:path';
import { promisify } from 'node:util';
import t from 'tap';
import { packageRoot } from '../../src/base/package_root.js';

/*
 * Runs test files a second time, on the harper binding. npm does not install that binding under Node.js 20,
 * so importing this module installs a newer Node.js and the locked dependencies in a temporary directory.
 * Only the child processes of runFile() use them.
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
export const withBothBindings = { ...process.env, NODE_PATH: await installDependencies(node) };
// With these settings nothing falls back to the other binding.
export const withHarper = {
  ...withBothBindings,
  SKERRY_STORE_ENGINE_BINDING: 'harper',
  SKERRY_PLACEMENT_ENGINE_BINDING: 'harper',
};

/** Runs a file below test/ as a subtest. */
export function runFile(name: string, env: NodeJS.ProcessEnv): void {
  const args = ['--import', './scripts/test_setup.js', join('dist/test', name.replace(/\.ts$/, '.js'))];
  // t.spawn() would record coverage in all descendants, which is slow and exceeds file size limits in tests.
  void t.test(name, { timeout: 600_000 }, async (t) => {
    const child = spawn(node, args, { cwd: packageRoot, env, stdio: ['ignore', 'pipe', 'inherit'] });
    t.teardown(() => void child.kill());
    const exit = once(child, 'exit');
    await t.stdin('on Node.js 24', { tapStream: child.stdout });
    t.same(await exit, [0, null], 'the process exits normally');
  });
}
