import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import t from 'tap';
import { packageRoot } from '../../src/base/package_root.js';

/* Runs test files a second time, on the harper binding. */

t.setTimeout(1_190_000);

export const withBothBindings = {
  ...process.env,
  // The tests start many processes, which would all compile the same modules.
  NODE_COMPILE_CACHE: join(packageRoot, '.build/harper/compile-cache'),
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
    const child = spawn(process.execPath, args, { cwd: packageRoot, env, stdio: ['ignore', 'pipe', 'inherit'] });
    t.teardown(() => void child.kill());
    // After a timeout of the whole file, tap exits without the teardown.
    process.once('exit', () => child.kill());
    const exit = once(child, 'exit');
    await t.stdin('on harper', { tapStream: child.stdout });
    t.strictSame(await exit, [0, null], 'the process exits normally');
  });
}
