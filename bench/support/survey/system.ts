import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import type * as Client from '../../../src/client/index.js';
import type * as Local from '../../../src/tools/local_cluster/local_cluster.js';
import { pause } from '../bench_cluster.js';
import { ownCpuMs, sumCpuUs } from '../process_meters.js';

const timeoutMs = 60_000;
/** Followers apply their entries once per tick. */
const applyDelayMs = 220;
const startUpMs = 4_000;
const idleSampleMs = 3_000;
const keptOutputChars = 400;

/** A program that a case has started. */
export interface SurveyCommand extends AsyncDisposable {
  readonly child: ChildProcessWithoutNullStreams;
  /** Resolves with the exit code and the end of the output. */
  readonly ended: Promise<{ readonly code: unknown; readonly output: string }>;
}

/** The cluster and the client of one built checkout. */
export class SurveyedSystem implements AsyncDisposable {
  readonly name: string;
  readonly root: string;
  readonly cluster: Local.LocalCluster;
  readonly kv: Client.Kv;
  /** For the files of the cases. */
  readonly directory: string = mkdtempSync(join(tmpdir(), 'survey-'));
  /** Releases what the cases have opened. */
  readonly resources: AsyncDisposableStack = new AsyncDisposableStack();
  /** The share of a core that the servers use without load. */
  idleShare = 0;
  emptyDiskBytes = 0;
  readonly #connect: typeof Client.connect;
  readonly #children = new Set<{ readonly pid: number }>();
  #names = 0;

  private constructor(name: string, root: string, cluster: Local.LocalCluster, kv: Client.Kv, client: typeof Client) {
    this.name = name;
    this.root = root;
    this.cluster = cluster;
    this.kv = this.resources.use(kv);
    this.#connect = client.connect;
  }

  static async start(name: string, root: string): Promise<SurveyedSystem> {
    const { startLocalCluster } = (await importFrom(root, 'tools/local_cluster/local_cluster.js')) as typeof Local;
    const client = (await importFrom(root, 'client/index.js')) as typeof Client;
    const cluster = await startLocalCluster({ redis: true, storeFlags: ['--deno-kv-address', '127.0.0.1:0'] });
    const kv = await client.connect({ ...cluster.connection, timeoutMs });
    await kv.set('greeting', 'hello');
    return new SurveyedSystem(name, root, cluster, kv, client);
  }

  async measureIdleUse(): Promise<void> {
    await pause(startUpMs);
    const [beforeUs, startMs] = [this.#readServersCpuUs(), performance.now()];
    await pause(idleSampleMs);
    this.idleShare = (this.#readServersCpuUs() - beforeUs) / 1_000 / (performance.now() - startMs);
    const { dataDir } = this.cluster;
    // Blocks include the space that a file has reserved beyond its end.
    const countBlocks = (name: string): number => statSync(join(dataDir, name), { throwIfNoEntry: false })?.blocks ?? 0;
    const names = readdirSync(dataDir, { recursive: true, encoding: 'utf8' });
    this.emptyDiskBytes = 512 * names.reduce((sum, name) => sum + countBlocks(name), 0);
  }

  async measure(work: () => Promise<number>): Promise<Record<'items' | 'serverUs' | 'clientUs' | 'wallMs', number>> {
    await pause(applyDelayMs);
    const [serversUs, clientsUs, startMs] = [this.#readServersCpuUs(), this.#readClientsCpuUs(), performance.now()];
    const items = await work();
    const wallMs = performance.now() - startMs;
    await pause(applyDelayMs);
    const clientUs = this.#readClientsCpuUs() - clientsUs;
    const idleUs = this.idleShare * (performance.now() - startMs) * 1_000;
    return { items, serverUs: Math.max(0, this.#readServersCpuUs() - serversUs - idleUs), clientUs, wallMs };
  }

  /** Returns a name that no case has used. */
  newName(): string {
    return `n${this.#names++}`;
  }

  async newKeyspace({ hasHistory = false } = {}): Promise<{ readonly keyspace: string; readonly kv: Client.Kv }> {
    const keyspace = this.newName();
    await this.cluster.withAdmin((admin) => admin.createKeyspace(keyspace, { wait: true }));
    const kv = this.resources.use(await this.#connect({ ...this.cluster.connection, keyspace, timeoutMs }));
    if (hasHistory) await kv.raw.history.setRetention(3_600_000);
    return { keyspace, kv };
  }

  /** Starts a program in the checkout, with the address of the cluster in its environment. */
  startCommand(program: string, args: readonly string[], environment: NodeJS.ProcessEnv = {}): SurveyCommand {
    const env = { ...process.env, ...this.cluster.environment, ...environment };
    const child = spawn(program, args, { cwd: this.root, env });
    const running = { pid: child.pid ?? process.pid };
    const kill = (): boolean => child.kill('SIGKILL');
    this.#children.add(running);
    process.once('exit', kill);
    child.once('exit', () => {
      this.#children.delete(running);
      process.removeListener('exit', kill);
    });
    let output = '';
    for (const stream of [child.stdout, child.stderr])
      stream.on('data', (chunk: Buffer) => (output = (output + chunk.toString()).slice(-keptOutputChars)));
    const ended = once(child, 'close').then(([code]: unknown[]) => ({ code, output }));
    const stop = async (): Promise<void> => {
      kill();
      await ended;
    };
    return this.resources.use({ child, ended, [Symbol.asyncDispose]: stop });
  }

  /** Runs Node.js in the checkout. */
  async runNode(...args: string[]): Promise<void> {
    const { code, output } = await this.startCommand(process.execPath, args).ended;
    if (code !== 0) throw new Error(`${args.slice(0, 3).join(' ')} has exited with ${String(code)}: ${output}`);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.resources.disposeAsync();
    await this.cluster.stop();
  }

  #readServersCpuUs(): number {
    return sumCpuUs([...this.cluster.stores, ...this.cluster.placements]);
  }

  /** This process, its running commands, and those that have exited. */
  #readClientsCpuUs(): number {
    const stat = readFileSync('/proc/self/stat', 'utf8');
    // cutime and cstime are fields 16 and 17 of the line, in hundredths of a second.
    const [userTicks, systemTicks] = stat
      .slice(stat.lastIndexOf(')') + 2)
      .split(' ')
      .slice(13, 15);
    return ownCpuMs() * 1_000 + (Number(userTicks) + Number(systemTicks)) * 10_000 + sumCpuUs([...this.#children]);
  }
}

/** Imports a compiled module of a checkout. `file` is relative to `src`. */
export function importFrom(root: string, file: string): Promise<unknown> {
  return import(pathToFileURL(join(root, 'dist/src', file)).href);
}

/** Returns a function that makes its result once for each system and size. */
export function oncePerSystem<T>(
  make: (system: SurveyedSystem, size: number) => T,
): (system: SurveyedSystem, size?: number) => T {
  const made = new Map<string, T>();
  return (system, size = 0) => made.getOrInsertComputed(`${system.name} ${size}`, () => make(system, size));
}
