import { execFile } from 'node:child_process';
import { existsSync, realpathSync } from 'node:fs';
import { delimiter, dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { packageRoot } from '../../src/base/package_root.js';

export const pythonClientRoot: string = join(packageRoot, 'clients', 'python');

/**
 * Finds a virtual environment with the packages of requirements-dev.txt: that of the pytest on the PATH, to
 * which .ci/install_tools links, or the one in .build/tools.
 */
function findEnvironment(): string | undefined {
  const onPath = (process.env['PATH'] ?? '').split(delimiter).map((directory) => join(directory, 'pytest'));
  return [join(packageRoot, '.build', 'tools', 'python', 'bin', 'pytest'), ...onPath]
    .filter((pytest) => existsSync(pytest))
    .map((pytest) => dirname(realpathSync(pytest)))
    .find((bin) => existsSync(join(bin, 'python-grpc-tools-protoc')));
}

const environment = findEnvironment();
export const python: string = join(environment ?? '', 'python');

/** The `skip` option of a test that needs Python. */
export const skipWithoutPython: string | false =
  environment === undefined && 'there is no environment for the Python client: run .ci/install_tools .build/tools';

/** Runs a program and returns its output. @throws Error with the output if it fails */
export async function runProgram(
  [command = '', ...args]: readonly string[],
  cwd = pythonClientRoot,
  env: NodeJS.ProcessEnv = {},
): Promise<string> {
  try {
    return (await promisify(execFile)(command, args, { cwd, env: { ...process.env, ...env } })).stdout;
  } catch (cause) {
    const { stdout, stderr } = cause as { stdout: string; stderr: string };
    // Reports show only the start of a message, and pytest names its failures last.
    const failures = stdout.match(/^(?:FAILED|ERROR|E) .*\n/gm) ?? [];
    const lines = failures.toSorted((a, b) => Number(a.startsWith('E ')) - Number(b.startsWith('E ')));
    throw new Error(`${lines.join('')}${command} ${args.join(' ')} failed:\n${stdout}${stderr}`, { cause });
  }
}
