import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { promisify } from 'node:util';
import { hasCode } from '../../../src/base/thrown.js';
import { freePorts } from '../../../src/tools/local_cluster/free_ports.js';
import { UsageError } from '../workload.js';

const missing =
  'valkey-server must be on the PATH. Install it with "micromamba create -p DIR -c conda-forge valkey-server".';

/** A single Valkey server that syncs each write before replying, with a temporary data directory. */
export class RedisServerProcess implements AsyncDisposable {
  /** The name and the version of the server. */
  readonly name: string;
  readonly port: number;
  readonly pid: number;
  readonly #child: ChildProcess;
  readonly #directory: string;

  private constructor(name: string, child: ChildProcess, port: number, directory: string) {
    this.name = name;
    this.#child = child;
    this.#directory = directory;
    this.pid = child.pid ?? 0;
    this.port = port;
  }

  /** @throws UsageError if Valkey is not installed */
  static async start(): Promise<RedisServerProcess> {
    const { stdout } = await promisify(execFile)('valkey-server', ['--version']).catch((error: unknown) => {
      throw hasCode(error, 'ENOENT') ? new UsageError(missing) : error;
    });
    const directory = await mkdtemp(join(tmpdir(), 'redis-bench-'));
    const [port = 0] = await freePorts(1);
    const synced = ['--appendonly', 'yes', '--appendfsync', 'always', '--save', ''];
    const address = ['--bind', '127.0.0.1', '--port', String(port), '--dir', directory];
    const child = spawn('valkey-server', [...address, ...synced], {
      // Linux shares CPU time among sessions, so the server gets its own, as Skerry's servers do.
      detached: true,
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    process.once('exit', () => child.kill('SIGKILL'));
    await waitUntilReady(child);
    // A server whose log is not read would block once the pipe is full.
    child.stdout.resume();
    return new RedisServerProcess(`Valkey ${/v=(\S+)/.exec(stdout)?.[1] ?? ''}`, child, port, directory);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    const exited = once(this.#child, 'exit');
    this.#child.kill('SIGKILL');
    await exited;
    await rm(this.#directory, { recursive: true, force: true });
  }
}

async function waitUntilReady(child: ChildProcess): Promise<void> {
  for await (const line of createInterface({ input: child.stdout ?? process.stdin })) {
    if (line.includes('Ready to accept connections')) return;
  }
  throw new Error('valkey-server exited before it was ready');
}
