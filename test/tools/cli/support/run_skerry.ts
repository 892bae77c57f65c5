import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { packageRoot } from '../../../../src/base/package_root.js';

export interface Ended {
  readonly code: number | null;
  readonly signal: NodeJS.Signals | null;
  readonly stdout: Buffer;
  readonly stderr: string;
}

export interface RunOptions {
  readonly input?: string | Buffer;
  readonly env?: Readonly<Record<string, string>>;
  /** If true, standard input is kept open. */
  readonly keepInput?: boolean;
}

/** Starts bin/skerry.js. */
export function startSkerry(args: readonly string[], options: RunOptions = {}): ChildProcess {
  const child = spawn(process.execPath, [`${packageRoot}/bin/skerry.js`, ...args], {
    env: {
      ...process.env,
      SKERRY_PLACEMENT: undefined,
      SKERRY_PROFILE: undefined,
      SKERRY_KEYSPACE: undefined,
      ...options.env,
    },
    stdio: 'pipe',
  });
  if (options.keepInput !== true) child.stdin.end(options.input);
  return child;
}

/** Runs bin/skerry.js until it exits. */
export function runSkerry(args: readonly string[], options: RunOptions = {}): Promise<Ended> {
  return ended(startSkerry(args, options));
}

export function ended(child: ChildProcess): Promise<Ended> {
  const stdout: Buffer[] = [];
  const stderr: Buffer[] = [];
  child.stdout?.on('data', (chunk: Buffer) => stdout.push(chunk));
  child.stderr?.on('data', (chunk: Buffer) => stderr.push(chunk));
  return new Promise((resolve, reject) => {
    child.once('error', reject);
    child.once('close', (code, signal) =>
      resolve({ code, signal, stdout: Buffer.concat(stdout), stderr: Buffer.concat(stderr).toString() }),
    );
  });
}

/** Returns a shell command that runs `skerry`. */
export function skerryInShell(): string {
  return `"${process.execPath}" "${packageRoot}/bin/skerry.js"`;
}

const scriptVersion = spawnSync('script', ['--version'], { encoding: 'utf8' });
/** The reason why onTerminal() is unavailable on this system, or false if it is available. */
export const noTerminal =
  scriptVersion.error === undefined && scriptVersion.stdout.includes('util-linux')
    ? false
    : 'COMMANDS ARE NOT TRIED ON A TERMINAL: there is no script(1) of util-linux, which makes one';

/** Runs a shell command on a pseudo-terminal with `typed` as input, and returns the terminal's output. */
export async function onTerminal(
  command: string,
  typed: string,
  environment: Readonly<Record<string, string>>,
): Promise<string> {
  const env = { ...process.env, ...environment };
  const child = spawn('script', ['--quiet', '--return', '--command', command, '/dev/null'], { env, stdio: 'pipe' });
  child.stdin.write(typed);
  const run = await ended(child);
  child.stdin.end();
  return run.stdout.toString();
}
