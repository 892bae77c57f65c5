import { type ChildProcess, execFile, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { createWriteStream } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { freePorts } from '../../../src/tools/local_cluster/free_ports.js';
import { pause } from '../bench_cluster.js';
import { goBinaries, goSources, runGoBuild } from '../go_build.js';
import { EtcdClient } from './etcd_client.js';
import { ttlSeconds, type WatchedTarget } from './target.js';
import { UsageError } from '../workload.js';
import { cpuSeconds, ownCpuMs } from '../process_meters.js';

/** The timeouts for three new members to elect a leader and for a member to exit, in milliseconds. */
const readyMsMax = 120_000;
const stopMsMax = 5_000;
const startsMax = 3;
/** The number of connections to the leader. A single HTTP/2 connection would limit throughput. */
const connections = 4;

export interface EtcdTarget extends WatchedTarget {
  readonly leaderAddress: string;
  readonly members: readonly EtcdMember[];
  /** Sends SIGKILL to every member without waiting. */
  killNow(): void;
}

interface EtcdMember {
  readonly pid: number;
  readonly address: string;
  readonly peerPort: number;
}

interface EtcdOptions {
  /** Additional flags of each member. */
  readonly flags?: readonly string[];
  /** A command that runs each member. */
  readonly launcher?: readonly string[];
  /** Returns the group id of the process of a member. */
  readonly groupIdOf?: (index: number) => number;
}

/**
 * Starts three members of the etcd that requireEtcd() returns, with temporary data directories, loopback ports and
 * default settings. By default, etcd syncs each write on a majority before acknowledging it. Operations go to
 * the leader, which is the fastest route in etcd.
 * @throws UsageError if etcd cannot be built or found
 */
export async function startEtcdTarget(options: EtcdOptions = {}): Promise<EtcdTarget> {
  const binary = requireEtcd();
  for (let attempt = 1; ; attempt++) {
    const cluster = new EtcdCluster(binary, await mkdtemp(join(tmpdir(), 'etcd-bench-')), options);
    try {
      await cluster.start();
      return cluster;
    } catch (error) {
      await cluster.stop();
      // Retry, because another process may have taken a port before the member bound it.
      if (attempt === startsMax) throw error;
    }
  }
}

/** The path of the etcd that this process has built. */
let builtEtcd: string | null = null;

/**
 * Returns the etcd to measure: the program that $ETCD names, or else the release that bench/go/etcd pins. An etcd on
 * the PATH is used only with `ETCD=etcd`, because the packages of Debian and conda-forge are years old.
 * @throws UsageError if etcd cannot be built or found
 */
export function requireEtcd(): string {
  const named = process.env['ETCD'] ?? '';
  if (named === '') return (builtEtcd ??= buildEtcd());
  const { error } = spawnSync(named, ['--version']);
  if (error === undefined) return named;
  throw new UsageError(
    `ETCD names a program that cannot be run (${error.message}). Set it to the path of an etcd binary, or unset ` +
      'it to build the release that bench/go/etcd pins.',
  );
}

function buildEtcd(): string {
  console.log('building etcd; the first build takes a few minutes, and ETCD can name another binary');
  const binary = join(goBinaries, 'etcd');
  // etcd's own releases are built without cgo.
  runGoBuild(join(goSources, 'etcd'), ['-o', binary, '.'], { CGO_ENABLED: '0' });
  return binary;
}

class EtcdCluster implements EtcdTarget {
  readonly dataDir: string;
  name = 'etcd';
  leaderAddress = '';
  readonly #binary: string;
  readonly #members: ChildProcess[] = [];
  readonly #clients: EtcdClient[] = [];
  #leader: EtcdClient | null = null;
  #failure: string | null = null;
  #ports: readonly number[] = [];
  readonly #options: EtcdOptions;
  readonly #onExit = (): void => this.killNow();

  constructor(binary: string, dataDir: string, options: EtcdOptions) {
    this.#options = options;
    this.#binary = binary;
    this.dataDir = dataDir;
  }

  async start(): Promise<void> {
    process.once('exit', this.#onExit);
    const { stdout } = await promisify(execFile)(this.#binary, ['--version'], { env: withoutEtcdSettings() });
    this.name = `etcd ${/etcd Version:\s*(\S+)/.exec(stdout)?.[1] ?? 'of unknown version'}`;
    const ports = await freePorts(6);
    this.#ports = ports;
    const urls = ports.map((port) => `http://127.0.0.1:${port}`);
    const peers = urls.slice(3);
    const cluster = peers.map((url, i) => `m${i + 1}=${url}`).join(',');
    for (const [i, peer] of peers.entries()) this.#spawnMember(i + 1, urls[i] ?? '', peer, cluster);
    for (const port of ports.slice(0, 3)) this.#clients.push(new EtcdClient(`127.0.0.1:${port}`, connections));
    this.#leader = await this.#waitForLeader();
    this.leaderAddress = `127.0.0.1:${ports[this.#clients.indexOf(this.#leader)] ?? 0}`;
  }

  get members(): EtcdMember[] {
    return this.#members.map(({ pid = 0 }, index) => ({
      pid,
      address: `127.0.0.1:${this.#ports[index] ?? 0}`,
      peerPort: this.#ports[3 + index] ?? 0,
    }));
  }

  killNow(): void {
    for (const member of this.#members) member.kill('SIGKILL');
  }

  put(key: string, value: Buffer): Promise<void> {
    return this.#leaderClient().put(key, value);
  }

  get(key: string): Promise<Buffer | null> {
    return this.#leaderClient().get(key);
  }

  async putWithTtl(key: string, value: Buffer): Promise<void> {
    const lease = await this.#leaderClient().grantLease(ttlSeconds);
    await this.#leaderClient().put(key, value, lease);
  }

  putUnless(absent: string, keys: readonly string[], value: Buffer): Promise<boolean> {
    return this.#leaderClient().putUnless(absent, keys, value);
  }

  watch(key: string, isPrefix: boolean, onChange: (value: string) => void): Promise<() => void> {
    const start = Buffer.from(key);
    const end = Buffer.from(isPrefix ? start : []);
    // The keys of the benchmarks end in a byte below 0xff, so the increment cannot overflow.
    if (isPrefix) end.writeUInt8(end.readUInt8(end.length - 1) + 1, end.length - 1);
    return this.#leaderClient().watch(start, end, onChange);
  }

  counters(): Promise<Map<string, number>> {
    const counters = new Map([['CPU client', ownCpuMs() / 1e3]]);
    this.#members.forEach((member, i) => counters.set(`CPU etcd ${i + 1}`, cpuSeconds(member.pid ?? 0)));
    return Promise.resolve(counters);
  }

  figures(): Record<string, number> {
    return {};
  }

  async stop(): Promise<void> {
    process.removeListener('exit', this.#onExit);
    for (const client of this.#clients) client.close();
    await Promise.all(this.#members.map(stopMember));
    await rm(this.dataDir, { recursive: true, force: true });
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  #spawnMember(number: number, client: string, peer: string, cluster: string): void {
    const name = `m${number}`;
    const flags = [
      ...['--name', name, '--data-dir', join(this.dataDir, name)],
      ...['--listen-client-urls', client, '--advertise-client-urls', client],
      ...['--listen-peer-urls', peer, '--initial-advertise-peer-urls', peer],
      ...['--initial-cluster', cluster, '--initial-cluster-state', 'new', '--initial-cluster-token', 'skerry-bench'],
      ...(this.#options.flags ?? []),
    ];
    const [command = '', ...args] = [...(this.#options.launcher ?? []), this.#binary, ...flags];
    // Linux shares CPU time among sessions, so each member gets its own, as Skerry's servers do.
    const child = spawn(command, args, {
      gid: this.#options.groupIdOf?.(number - 1),
      detached: true,
      stdio: ['ignore', 'pipe', 'pipe'],
      env: withoutEtcdSettings(),
    });
    const log = createWriteStream(join(this.dataDir, `${name}.log`));
    child.stdout.pipe(log, { end: false });
    child.stderr.pipe(log, { end: false });
    child.once('error', (error) => (this.#failure ??= `could not be started: ${error.message}`));
    child.once('close', (code, signal) => {
      this.#failure ??= `${name} exited with ${signal ?? `code ${code ?? 'unknown'}`}`;
      log.end();
    });
    this.#members.push(child);
  }

  #leaderClient(): EtcdClient {
    if (this.#leader === null) throw new Error('etcd has not started');
    return this.#leader;
  }

  /** Waits until a member reports that it is the leader, and returns its client. */
  async #waitForLeader(): Promise<EtcdClient> {
    const deadline = performance.now() + readyMsMax;
    while (performance.now() < deadline) {
      if (this.#failure !== null) throw new Error(`etcd: ${this.#failure}`);
      const responses = await Promise.allSettled(this.#clients.map((client) => client.isLeader()));
      const leader = this.#clients[responses.findIndex((result) => result.status === 'fulfilled' && result.value)];
      if (leader !== undefined) return leader;
      await pause(100);
    }
    throw new Error(`three etcd members elected no leader within ${readyMsMax} ms`);
  }
}

/** Returns the environment without ETCD_ variables, so that etcd runs with its default settings. */
function withoutEtcdSettings(): NodeJS.ProcessEnv {
  return Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith('ETCD_')));
}

async function stopMember(member: ChildProcess): Promise<void> {
  if (member.pid === undefined || member.exitCode !== null || member.signalCode !== null) return;
  const timer = setTimeout(() => member.kill('SIGKILL'), stopMsMax);
  const closed = once(member, 'close');
  member.kill('SIGTERM');
  await closed;
  clearTimeout(timer);
}
