import { type ChildProcess, spawn } from 'node:child_process';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { exitCodes } from '../../../src/base/config/exit_codes.js';
import { runHosted } from '../../tools/cli/support/run_hosted.js';
import { type Ended, ended } from '../../tools/cli/support/run_skerry.js';
import { eventually } from '../../cluster/support.js';

type Environment = Readonly<Record<string, string>>;
/** A string is split at spaces. */
type Arguments = string | readonly string[];

/** A command costs far more than the other conditions that tests poll, so it is repeated less often. */
const commandPauseMs = 400;

/** Starts Node.js without inherited Skerry settings, which could point at another cluster. */
export function startNode(args: readonly string[], environment: Environment = {}, cwd?: string): ChildProcess {
  const inherited = Object.entries(process.env).filter(([name]) => !name.startsWith('SKERRY_'));
  const env = { ...Object.fromEntries(inherited), ...environment };
  return spawn(process.execPath, args, { env, cwd, stdio: ['ignore', 'pipe', 'pipe'] });
}

export function runNode(args: readonly string[], environment: Environment = {}, cwd?: string): Promise<Ended> {
  return ended(startNode(args, environment, cwd));
}

/** Like eventually(), for a condition that runs commands. */
export function pollCommand<T>(what: string, ask: () => Promise<T | null>): Promise<T> {
  return eventually(what, async () => (await ask()) ?? sleep(commandPauseMs, null));
}

/** The `skerry` command of the package at `root`, connected to one cluster. */
export class SkerryCommand {
  readonly #root: string;
  readonly #environment: Environment;

  constructor(root: string, environment: Environment) {
    this.#root = root;
    this.#environment = environment;
  }

  run(args: Arguments): Promise<Ended> {
    // The default timeout is too short for a loaded machine.
    const line = [...split(args), '--timeout', '60000'];
    return runHosted(line, { env: this.#environment }, this.#root);
  }

  /** Starts the command in its own process, for one that needs signals or opens a data directory. */
  start(args: Arguments): ChildProcess {
    return startNode([join(this.#root, 'bin/skerry.js'), ...split(args), '--timeout', '60000'], this.#environment);
  }

  async waitUntilHealthy(): Promise<void> {
    let report = '';
    await pollCommand('a healthy cluster', async () => {
      const { code, stdout, stderr } = await this.run('cluster health');
      report = `${stdout.toString()}${stderr}`;
      return code === 0 ? true : null;
    }).catch((cause: unknown) => Promise.reject(new Error(`the cluster is not healthy: ${report}`, { cause })));
  }

  /** Returns the standard output. Throws unless the command succeeds. */
  async text(args: Arguments): Promise<string> {
    const { code, stdout, stderr } = await this.run(args);
    if (code === 0) return stdout.toString();
    throw new Error(`skerry ${split(args).join(' ')} exited with ${String(code)}: ${stderr}${stdout.toString()}`);
  }

  /** Throws if replicas differ. A replica that is being moved cannot be compared, so that is waited out. */
  async verifyAllShards(): Promise<void> {
    let report = '';
    const { code, stdout, stderr } = await pollCommand('every replica was compared', async () => {
      const run = await this.run('shard verify --all');
      report = `${run.stdout.toString()}${run.stderr}`;
      return run.code === exitCodes.unavailable ? null : run;
    }).catch((cause: unknown) => Promise.reject(new Error(`some replicas were not compared: ${report}`, { cause })));
    if (code !== 0) throw new Error(`skerry shard verify exited with ${String(code)}: ${stderr}${stdout.toString()}`);
  }

  async json<T = unknown>(args: Arguments): Promise<T> {
    return JSON.parse(await this.text([...split(args), '--output', 'json'])) as T;
  }
}

function split(args: Arguments): readonly string[] {
  return typeof args === 'string' ? args.split(' ') : args;
}

export async function collect<T>(items: AsyncIterable<T>): Promise<T[]> {
  const all: T[] = [];
  for await (const item of items) all.push(item);
  return all;
}
