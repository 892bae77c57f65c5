import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { copyFileSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { delimiter, dirname, join } from 'node:path';
import t from 'tap';
import { z } from 'zod';
import { packageRoot } from '../../src/base/package_root.js';
import { harperPackage } from '../../src/storage/rocksdb/harper_module.js';
import { buildOnce } from './build_once.js';
import { npmInstall, runSetupCommand } from './setup_command.js';

/*
 * Runs test files a second time, on the harper binding. npm does not install that binding under Node.js 20,
 * so importing this module installs a newer Node.js and that binding in .build/harper, where later
 * runs reuse them. Only the child processes of runFile() use them.
 */
const nodeVersion = '24.24.0';

t.setTimeout(1_190_000);

/** The package `node` would start a second npm to install this one. */
const nodePackage = `node-${process.platform === 'darwin' && process.arch === 'arm64' ? 'bin-' : ''}${process.platform}-${process.arch}`;
const nodePath = `node/node_modules/${nodePackage}/bin/node`;

async function installDependencies(cwd: string, dependencies: object, env?: NodeJS.ProcessEnv): Promise<void> {
  writeFileSync(join(cwd, 'package.json'), JSON.stringify({ private: true, dependencies }));
  await npmInstall(cwd, [], env);
}

async function installNode(directory: string): Promise<void> {
  const cwd = join(directory, 'node');
  mkdirSync(cwd);
  await installDependencies(cwd, { [nodePackage]: nodeVersion });
}

/**
 * Installs only the binding, in the versions of the lock file. npm runs under the `node` on its PATH, and
 * selects the optional dependencies for that version.
 */
async function installBinding(directory: string): Promise<void> {
  const cwd = join(directory, 'dependencies');
  mkdirSync(cwd);
  copyFileSync(join(packageRoot, 'package-lock.json'), join(cwd, 'package-lock.json'));
  const manifest = z.object({ optionalDependencies: z.record(z.string(), z.string()) });
  const { optionalDependencies } = manifest.parse(JSON.parse(readFileSync(join(packageRoot, 'package.json'), 'utf8')));
  const path = `${dirname(join(directory, nodePath))}${delimiter}${process.env['PATH'] ?? ''}`;
  await installDependencies(cwd, { [harperPackage]: optionalDependencies[harperPackage] }, { PATH: path });
  // npm does not fail if the download of an optional dependency does, and the binary is one.
  const check = ['--eval', `require('${harperPackage}')`];
  await runSetupCommand(join(directory, nodePath), check, { cwd });
}

const lockFile = readFileSync(join(packageRoot, 'package-lock.json'), 'utf8');
const installation = await buildOnce(`harper/${nodeVersion}`, [lockFile], async (directory) => {
  await installNode(directory);
  await installBinding(directory);
});
const node = join(installation, nodePath);
export const withBothBindings = {
  ...process.env,
  NODE_PATH: join(installation, 'dependencies/node_modules'),
  // The tests start many processes, which would all compile the same modules.
  NODE_COMPILE_CACHE: join(installation, 'compile-cache'),
};
// With these settings nothing falls back to the other binding.
export const withHarper = {
  ...withBothBindings,
  SKERRY_STORE_ENGINE_BINDING: 'harper',
  SKERRY_PLACEMENT_ENGINE_BINDING: 'harper',
};

/** Runs a file below test/ as a subtest. */
export function runFile(name: string, env: NodeJS.ProcessEnv): void {
  // Tap names directories after the arguments, and the file may be running on the other binding.
  const args = ['--import', './scripts/test_setup.js', join('dist/test', name.replace(/\.ts$/, '.js')), 'harper'];
  // t.spawn() would record coverage in all descendants, which is slow and exceeds file size limits in tests.
  void t.test(name, { timeout: 1_190_000 }, async (t) => {
    const child = spawn(node, args, { cwd: packageRoot, env, stdio: ['ignore', 'pipe', 'inherit'] });
    t.teardown(() => void child.kill());
    // After a timeout of the whole file, tap exits without the teardown.
    process.once('exit', () => child.kill());
    const exit = once(child, 'exit');
    await t.stdin('on Node.js 24', { tapStream: child.stdout });
    t.strictSame(await exit, [0, null], 'the process exits normally');
  });
}
