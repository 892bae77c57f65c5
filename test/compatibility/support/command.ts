import { type ChildProcess, fork, spawn } from 'node:child_process';
import { exitCodes } from '../../../src/base/exit_codes.js';
import { type Ended, ended } from '../../cli/support/run_skerry.js';
import { eventually } from '../../cluster/support.js';
import type { CommandRequest } from './command_host.js';

type Environment = Readonly<Record<string, string>>;
/** A string is split at spaces. */
type Arguments = string | readonly string[];

/** Leaves out inherited Skerry settings, which could point at another cluster. */
function buildEnvironment(environment: Environment): NodeJS.ProcessEnv {
  const inherited = Object.entries(process.env).filter(([name]) => !name.startsWith('SKERRY_'));
  return { ...Object.fromEntries(inherited), ...environment };
}

export function runNode(args: readonly string[], environment: Environment = {}, cwd?: string): Promise<Ended> {
  const env = buildEnvironment(environment);
  return ended(spawn(process.execPath, args, { env, cwd, stdio: ['ignore', 'pipe', 'pipe'] }));
}

/** The processes of command_host.ts that wait for a command, by package root. They exit with this process. */
const idleHosts = new Map<string, ChildProcess[]>();

function startHost(root: string): ChildProcess {
  return fork(new URL('command_host.js', import.meta.url), [root], {
    env: buildEnvironment({}),
    execArgv: [],
    serialization: 'advanced',
    stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
  });
}

async function runInHost(root: string, request: CommandRequest): Promise<Ended> {
  const idle = idleHosts.get(root) ?? [];
  idleHosts.set(root, idle);
  const host = idle.pop() ?? startHost(root);
  host.ref();
  const result = await new Promise<Ended>((resolve, reject) => {
    const onExit = (): void => reject(new Error(`skerry ${request.args.join(' ')} crashed`));
    host.once('exit', onExit).once('message', (reply: Ended) => {
      host.off('exit', onExit);
      resolve(reply);
    });
    host.send(request, (error) => {
      if (error !== null) reject(error);
    });
  });
  host.unref();
  host.channel?.unref();
  idle.push(host);
  return result;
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
    return runInHost(this.#root, { args: line, env: buildEnvironment(this.#environment) });
  }

  /** Returns the standard output. Throws unless the command succeeds. */
  async text(args: Arguments): Promise<string> {
    const { code, stdout, stderr } = await this.run(args);
    if (code === 0) return stdout.toString();
    throw new Error(`skerry ${split(args).join(' ')} exited with ${String(code)}: ${stderr}${stdout.toString()}`);
  }

  /** Throws if replicas differ. A replica that is being moved cannot be compared, so that is waited out. */
  async verifyAllShards(): Promise<void> {
    const { code, stdout, stderr } = await eventually('every replica was compared', async () => {
      const run = await this.run('shard verify --all');
      return run.code === exitCodes.unavailable ? null : run;
    });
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
