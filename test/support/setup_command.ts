import { spawn, spawnSync, type SpawnOptions } from 'node:child_process';
import { ended } from '../tools/cli/support/run_skerry.js';
import { registryEnv } from './registry_env.js';

/** The largest installation takes about a minute on a busy machine. */
const commandMsMax = 600_000;

/**
 * The environment of npm and pnpm. By default npm waits five minutes for a download that has stalled, and
 * then does so twice more, which looks like a hang.
 */
export const installerEnv: NodeJS.ProcessEnv = {
  ...registryEnv,
  npm_config_audit: 'false',
  npm_config_fund: 'false',
  npm_config_prefer_offline: 'true',
  npm_config_fetch_timeout: '60000',
  npm_config_fetch_retry_mintimeout: '1000',
};

/**
 * Runs a command that prepares a test, and returns its standard output. If the command hangs, the error lists
 * what each process was waiting for.
 */
export async function runSetupCommand(
  command: string,
  args: readonly string[],
  { timeout = commandMsMax, ...options }: Pick<SpawnOptions, 'cwd' | 'env' | 'timeout'>,
): Promise<string> {
  const child = spawn(command, args, { ...options, stdio: ['ignore', 'pipe', 'pipe'] });
  let processes = '';
  const timer = setTimeout(() => {
    processes = spawnSync('ps', ['-o', 'pid,ppid,stat,wchan,time,comm', '-A'], { encoding: 'utf8' }).stdout;
    child.kill('SIGKILL');
    // A descendant of the command can keep the pipes open.
    child.stdout.destroy();
    child.stderr.destroy();
  }, timeout);
  const { code, signal, stdout, stderr } = await ended(child).finally(() => clearTimeout(timer));
  if (code === 0) return stdout.toString();
  const outcome = child.killed ? `did not end within ${timeout} ms` : `ended with ${signal ?? code ?? ''}`;
  throw new Error(`${[command, ...args].join(' ')} ${outcome}\n${stdout.toString()}${stderr}${processes}`);
}

/** Installs third-party packages without their scripts. */
export async function npmInstall(cwd: string, args: readonly string[], env: NodeJS.ProcessEnv = {}): Promise<void> {
  await runSetupCommand('npm', ['install', '--ignore-scripts', ...args], { cwd, env: { ...installerEnv, ...env } });
}
