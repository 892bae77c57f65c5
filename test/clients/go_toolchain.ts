import { execFile, spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { packageRoot } from '../../src/base/package_root.js';

export const goClientRoot: string = join(packageRoot, 'clients', 'go');

/** The `skip` option of a test that needs Go. */
export const skipWithoutGo: string | false =
  spawnSync('go', ['version']).error === undefined ? false : 'there is no go on the PATH';

/**
 * Runs a command of the Go toolchain and returns its output. Everything is built with the race detector, so
 * that the tests and the checks compile gRPC only once.
 * @throws Error with the output if the command fails
 */
export async function runGo(args: readonly string[], cwd = goClientRoot, env: NodeJS.ProcessEnv = {}): Promise<string> {
  const flags = `${process.env['GOFLAGS'] ?? ''} -race -buildvcs=false`;
  try {
    return (await promisify(execFile)('go', args, { cwd, env: { ...process.env, GOFLAGS: flags, ...env } })).stdout;
  } catch (cause) {
    const { stdout, stderr } = cause as { stdout: string; stderr: string };
    // Reports show only the start of a message, which the passed tests would fill.
    const failures = stdout.replace(/^ *(=== RUN|--- PASS).*\n/gm, '');
    throw new Error(`go ${args.join(' ')} failed:\n${failures}${stderr}`, { cause });
  }
}
