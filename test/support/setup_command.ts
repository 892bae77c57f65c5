import { spawn, type SpawnOptions } from 'node:child_process';
import { ended } from '../tools/cli/support/run_skerry.js';
import { registryEnv } from './registry_env.js';

/** The largest installation takes about a minute on a busy machine. */
const attemptMsMax = 300_000;
const attemptsMax = 2;

/**
 * Runs a repeatable command that prepares a test, and returns its standard output. npm can hang, so a command
 * that does not end in time is killed and started again. A command that fails is not repeated.
 */
export async function runSetupCommand(
  command: string,
  args: readonly string[],
  { timeout = attemptMsMax, ...options }: Pick<SpawnOptions, 'cwd' | 'env' | 'timeout'>,
): Promise<string> {
  const name = [command, ...args].join(' ');
  for (let attempt = 1; ; attempt++) {
    const child = spawn(command, args, { ...options, stdio: ['ignore', 'pipe', 'pipe'] });
    const timer = setTimeout(() => {
      child.kill('SIGKILL');
      // A descendant of the command can keep the pipes open.
      child.stdout.destroy();
      child.stderr.destroy();
    }, timeout);
    const { code, signal, stdout, stderr } = await ended(child).finally(() => clearTimeout(timer));
    if (code === 0) return stdout.toString();
    const outcome = child.killed ? `did not end within ${timeout} ms` : `ended with ${signal ?? code ?? ''}`;
    const message = `${name} ${outcome} in attempt ${attempt}\n${stdout.toString()}${stderr}`;
    if (!child.killed || attempt === attemptsMax) throw new Error(message);
    console.error(message);
  }
}

/** Installs third-party packages without their scripts. */
export async function npmInstall(cwd: string, args: readonly string[], env: NodeJS.ProcessEnv = {}): Promise<void> {
  // npm would accept the incomplete packages of a killed attempt.
  const script = 'rm -rf node_modules && exec npm install --ignore-scripts --no-audit --no-fund --prefer-offline "$@"';
  await runSetupCommand('sh', ['-c', script, 'sh', ...args], { cwd, env: { ...registryEnv, ...env } });
}
