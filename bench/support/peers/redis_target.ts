import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { promisify } from 'node:util';
import { freePorts } from '../../../src/tools/local_cluster/free_ports.js';
import { slots } from '../../../src/frontends/redis/data/rows.js';
import { UsageError } from '../workload.js';

const missing =
  'redis-server and redis-benchmark must be on the PATH. On Debian and Ubuntu, install them with ' +
  '"apt-get install redis-server redis-tools".';

/** A single Redis server that syncs each write before replying, with a temporary data directory. */
export class RedisServerProcess implements AsyncDisposable {
  readonly port: number;
  readonly pid: number;
  readonly #child: ChildProcess;
  readonly #directory: string;

  private constructor(child: ChildProcess, port: number, directory: string) {
    this.#child = child;
    this.#directory = directory;
    this.pid = child.pid ?? 0;
    this.port = port;
  }

  /** @throws UsageError if Redis is not installed */
  static async start(): Promise<RedisServerProcess> {
    const directory = await mkdtemp(join(tmpdir(), 'redis-bench-'));
    const [port = 0] = await freePorts(1);
    const synced = ['--appendonly', 'yes', '--appendfsync', 'always', '--save', ''];
    const address = ['--bind', '127.0.0.1', '--port', String(port), '--dir', directory];
    const child = spawn('redis-server', [...address, ...synced], { stdio: ['ignore', 'pipe', 'inherit'] });
    process.once('exit', () => child.kill('SIGKILL'));
    const failed = once(child, 'error').then(() => Promise.reject(new UsageError(missing)));
    await Promise.race([failed, waitUntilReady(child)]);
    return new RedisServerProcess(child, port, directory);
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
  throw new Error('redis-server exited before it was ready');
}

export interface RedisLoad {
  readonly command: 'set' | 'get';
  readonly clients: number;
  readonly pipeline: number;
  readonly requests: number;
  readonly valueBytes: number;
  readonly keys: number;
  /** Whether the clients run in cluster mode and send each request to the leader of its slot. */
  readonly isCluster: boolean;
}

/** Runs redis-benchmark and returns the requests per second and the latency in milliseconds. */
export async function redisBenchmark(port: number, load: RedisLoad): Promise<Record<string, number>> {
  const { command, clients, pipeline, requests, valueBytes, keys, isCluster } = load;
  // In cluster mode, -r is the number of keys per slot.
  const keysNamed = isCluster ? Math.ceil(keys / slots) : keys;
  const numbers = { p: port, c: clients, P: pipeline, n: requests, d: valueBytes, r: keysNamed };
  const flags = Object.entries(numbers).flatMap(([name, value]) => [`-${name}`, String(value)]);
  const all = [...flags, ...(isCluster ? ['--cluster'] : []), '-t', command, '--csv'];
  const { stdout } = await promisify(execFile)('redis-benchmark', all);
  // "test","rps","avg_latency_ms","min_latency_ms","p50_latency_ms","p95_latency_ms","p99_latency_ms",...
  const line = stdout.split('\n').find((one) => one.toLowerCase().startsWith(`"${command}"`)) ?? '';
  const [, rate, , , p50, , p99] = line.split(',').map((field) => Number(field.replaceAll('"', '')));
  if (rate === undefined || p50 === undefined || p99 === undefined) throw new Error(`redis-benchmark: ${stdout}`);
  return { 'requests/s': rate, 'p50 ms': p50, 'p99 ms': p99 };
}
