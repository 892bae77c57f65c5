import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { packageRoot } from '../../src/base/package_root.js';
import { UsageError } from './workload.js';

export const goSources = join(packageRoot, 'bench', 'go');
export const goBinaries = join(packageRoot, '.build', 'bench');

/**
 * Runs `go build` with these arguments in a module. Go's cache makes this quick after the first time.
 * @throws UsageError if Go is not installed or the build fails
 */
export function runGoBuild(module: string, args: readonly string[], settings: NodeJS.ProcessEnv = {}): void {
  const env = { ...process.env, ...settings };
  const { status, error } = spawnSync('go', ['build', ...args], { cwd: module, env, stdio: 'inherit' });
  if (error !== undefined) {
    throw new UsageError(
      `Go cannot be run (${error.message}). Install Go 1.27 or newer from https://go.dev/dl, or with ` +
        '"micromamba create -p DIR -c conda-forge go", and add its bin directory to the PATH.',
    );
  }
  if (status === 0) return;
  throw new UsageError(
    `The programs in ${module} did not build. They need Go 1.27, a C compiler, and at first a Go module proxy.`,
  );
}
