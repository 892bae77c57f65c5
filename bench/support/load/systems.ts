import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { copyFileSync, readFileSync, writeFileSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { Redis } from 'ioredis';
import { connect } from '../../../src/client/index.js';
import { freePorts } from '../../../src/tools/local_cluster/free_ports.js';
import { startLocalCluster } from '../../../src/tools/local_cluster/local_cluster.js';
import { packageRoot } from '../../../src/base/package_root.js';
import { goBinaries, goSources, runGoBuild } from '../go_build.js';
import { etcdQuotaBytes } from '../limits.js';
import { startEtcdTarget } from '../peers/etcd_target.js';
import { scrape } from '../prometheus_text.js';
import type { Figures } from '../report.js';
import { UsageError } from '../workload.js';
import { LoadGenerator } from './generator.js';
import type { DataReader } from './load_check.js';
import { getFromDragonboat, jsonReaderOf, readerOf } from './readers.js';

/** A running system with a connected load generator. */
export interface System {
  readonly generators: readonly LoadGenerator[];
  readonly serverPids: readonly number[];
  /** Observes the servers during a round, and returns more figures when its load has ended. */
  readonly observe?: (load: Promise<unknown>) => Promise<Figures>;
}

export interface Skerry extends System {
  readonly metricsAddresses: readonly string[];
  /** Whether the client of this build has `kv.transaction()`. */
  readonly hasTransactions: boolean;
  /** Starts more Node.js client processes. */
  startClients(count: number): Promise<System>;
  /** Starts Skerry's Go client, by default that of this checkout. */
  startGoClient(clientRoot?: string): Promise<System>;
  /** Starts a Go client that calls the gateway. */
  startGatewayClient(): Promise<System>;
  /** Starts a Go client of the Redis port of one store. The cluster needs the option `redis`. */
  startRedisClient(): Promise<System>;
  /** Starts an asyncio process that uses the Python client. */
  startPythonClient(python: string, clientRoot?: string): Promise<System>;
}

/** The figure that is 1 while the member to which etcd's client is connected leads. */
export const isLeader = 'connected to the leader';

/** Builds programs of bench/go. @throws UsageError if Go is not installed or the build fails */
export function buildGoPrograms(...names: readonly ('load' | 'dragonboat')[]): void {
  console.log(`building the Go programs (${names.join(', ')}); the first build takes a few minutes`);
  runGoBuild(goSources, ['-o', `${goBinaries}/`, ...names.map((name) => `./${name}`)]);
}

/** Builds bench/go/load with the Go client of another checkout, and returns its path. */
function buildLoadWith(clientRoot: string): string {
  const program = join(goBinaries, 'baseline');
  const module = readFileSync(join(goSources, 'go.mod'), 'utf8');
  writeFileSync(
    `${program}.mod`,
    module.replace('../../clients/go', JSON.stringify(join(clientRoot, 'clients', 'go'))),
  );
  copyFileSync(join(goSources, 'go.sum'), `${program}.sum`);
  execFileSync('go', ['build', `-modfile=${program}.mod`, '-o', program, './load'], { cwd: goSources });
  return program;
}

/** Starts bench/go/load, which buildGoPrograms() has built. */
export function startGoGenerator(
  system: string,
  addresses: readonly string[],
  reader: DataReader,
  ...flags: string[]
): Promise<LoadGenerator> {
  const args = [`-system=${system}`, `-addresses=${addresses.join(',')}`, ...flags];
  return LoadGenerator.start(join(goBinaries, 'load'), args, reader);
}

/** Returns an interpreter for the Python client, preferably $PYTHON. @throws UsageError if there is none */
export function findPython(): string {
  const candidates = [
    process.env['PYTHON'] ?? join(packageRoot, '.build', 'tools', 'python', 'bin', 'python'),
    'python3',
  ];
  const found = candidates.find((python) => spawnSync(python, ['-c', 'import grpc, google.rpc']).status === 0);
  if (found !== undefined) return found;
  throw new UsageError('Activate a virtual environment with the packages of clients/python/requirements-dev.txt.');
}

/** Starts systems and their load generators, and stops them in reverse order when it is disposed. */
export class Systems implements AsyncDisposable {
  readonly #cleanups: (() => PromiseLike<unknown>)[] = [];

  /**
   * Starts three stores and a placement member from the checkout in `root`, and creates the default keyspace.
   */
  async startSkerry(
    options: { root?: string; shards?: number; storeFlags?: readonly string[]; redis?: boolean } = {},
  ): Promise<Skerry> {
    const { root = packageRoot, shards, storeFlags, redis } = options;
    console.log(`starting Skerry from ${root}`);
    const cluster = await startLocalCluster({ root: () => root, storeFlags, redis });
    this.#cleanups.push(() => cluster.stop());
    await cluster.withAdmin((admin) => admin.createKeyspace('default', { shards, wait: true }));
    const kv = await connect(cluster.connection);
    this.#cleanups.push(() => kv.close());
    const [jsonReader, byteReader] = [jsonReaderOf(kv), readerOf((key) => kv.raw.get(key))];
    const serverPids = [...cluster.stores, ...cluster.placements].map(({ pid }) => pid);
    const clientUrl = pathToFileURL(join(root, 'dist', 'src', 'client', 'index.js')).href;
    const args = [fileURLToPath(new URL('./node_generator.js', import.meta.url)), clientUrl, cluster.placement];
    const startClients = async (count: number): Promise<System> => {
      const started = Array.from({ length: count }, () =>
        this.#own(LoadGenerator.start(process.execPath, args, jsonReader)),
      );
      return { generators: await Promise.all(started), serverPids };
    };
    const startGoClient = async (clientRoot?: string): Promise<System> => {
      const program = clientRoot === undefined ? join(goBinaries, 'load') : buildLoadWith(clientRoot);
      const flags = ['-system=skerry', `-addresses=${cluster.placementAddresses.join(',')}`];
      return { generators: [await this.#own(LoadGenerator.start(program, flags, byteReader))], serverPids };
    };
    const startGatewayClient = async (): Promise<System> => {
      const addresses = cluster.stores.map(({ address }) => address);
      return { generators: [await this.#own(startGoGenerator('skerry-gateway', addresses, byteReader))], serverPids };
    };
    const startPythonClient = async (python: string, clientRoot = packageRoot): Promise<System> => {
      const root = join(packageRoot, 'clients', 'python');
      const command = [
        `PYTHONPATH=${join(clientRoot, 'clients', 'python', 'src')}`,
        python,
        join(root, 'tools', 'load.py'),
      ];
      const started = LoadGenerator.start('env', [...command, cluster.placement], byteReader);
      return { generators: [await this.#own(started)], serverPids };
    };
    const startRedisClient = async (): Promise<System> => {
      const port = Number(new URL(cluster.redisUrls[0] ?? '').port);
      return { generators: [await this.startRedisClient('redis', port)], serverPids };
    };
    const first = await startClients(1);
    const hasTransactions = first.generators.some(({ readyLine }) => readyLine.includes('transactions'));
    return {
      ...first,
      metricsAddresses: cluster.stores.map(({ ready }) => ready.metrics ?? ''),
      hasTransactions,
      startClients,
      startGoClient,
      startGatewayClient,
      startRedisClient,
      startPythonClient,
    };
  }

  /** Starts a cluster and a Go client of its gateway. With TLS, each call also has a deadline. */
  async startGateway(root: string, shards: number, tls: boolean): Promise<System> {
    const cluster = await startLocalCluster({ root: () => root, tls });
    this.#cleanups.push(() => cluster.stop());
    await cluster.withAdmin((admin) => admin.createKeyspace('default', { shards, wait: true }));
    const kv = await connect(cluster.connection);
    this.#cleanups.push(() => kv.close());
    const files = cluster.connection.tls as Record<'ca' | 'cert' | 'key', string> | undefined;
    const flags = files === undefined ? [] : ['-deadlines', `-tls=${files.ca},${files.cert},${files.key}`];
    const addresses = cluster.stores.map(({ address }) => address);
    const started = startGoGenerator(
      'skerry-gateway',
      addresses,
      readerOf((key) => kv.raw.get(key)),
      ...flags,
    );
    return { generators: [await this.#own(started)], serverPids: cluster.stores.map(({ pid }) => pid) };
  }

  /** Starts three members of etcd, and etcd's Go client. `name` includes the version. */
  async startEtcd(): Promise<System & { readonly name: string }> {
    console.log('starting etcd');
    const etcd = await startEtcdTarget({ flags: ['--quota-backend-bytes', String(etcdQuotaBytes)] });
    this.#cleanups.push(() => etcd.stop());
    // The leader is the fastest route.
    const generator = await this.#own(
      startGoGenerator(
        'etcd',
        [etcd.leaderAddress],
        readerOf((key) => etcd.get(key)),
      ),
    );
    const observe = async (load: Promise<unknown>): Promise<Figures> => {
      await load;
      return { [isLeader]: (await scrape(etcd.leaderAddress)).get('etcd_server_is_leader') ?? NaN };
    };
    return { name: etcd.name, observe, generators: [generator], serverPids: etcd.members.map(({ pid }) => pid) };
  }

  /** Starts three members of the server in bench/go/dragonboat, and its pipelining Go client. */
  async startDragonboat(shards: number): Promise<System> {
    console.log('starting dragonboat');
    const directory = await mkdtemp(join(tmpdir(), 'dragonboat-'));
    this.#cleanups.push(() => rm(directory, { recursive: true, force: true }));
    const ports = await freePorts(6);
    const all = ports.map((port) => `127.0.0.1:${port}`);
    const [addresses, raft] = [all.slice(0, 3), all.slice(3).join(',')];
    const serverPids = addresses.map((address, i) => {
      const flags = { id: i + 1, address, raft, shards, dir: join(directory, String(i + 1)) };
      const args = Object.entries(flags).map(([name, value]) => `-${name}=${value}`);
      // Linux shares CPU time among sessions, so each server gets its own, as Skerry's servers do.
      const member = spawn(join(goBinaries, 'dragonboat'), args, {
        detached: true,
        stdio: ['ignore', 'ignore', 'inherit'],
      });
      const closed = once(member, 'close');
      const kill = (): void => void member.kill('SIGKILL');
      process.once('exit', kill);
      this.#cleanups.push(() => {
        process.removeListener('exit', kill);
        kill();
        return closed;
      });
      return member.pid ?? 0;
    });
    const reader = readerOf((key) => getFromDragonboat(ports[0] ?? 0, key));
    return { generators: [await this.#own(startGoGenerator('dragonboat', addresses, reader))], serverPids };
  }

  /** Starts a Go client of the Redis protocol. In cluster mode, it routes each command by its slot. */
  async startRedisClient(system: 'redis' | 'redis-cluster', port: number): Promise<LoadGenerator> {
    const client = new Redis(port, '127.0.0.1', { protocol: 2 });
    this.#cleanups.push(() => {
      client.disconnect();
      return Promise.resolve();
    });
    const reader = readerOf((key) => client.getBuffer(key));
    return this.#own(startGoGenerator(system, [`127.0.0.1:${port}`], reader));
  }

  async #own(started: Promise<LoadGenerator>): Promise<LoadGenerator> {
    const generator = await started;
    this.#cleanups.push(() => generator[Symbol.asyncDispose]());
    return generator;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const cleanup of this.#cleanups.splice(0).reverse()) await cleanup();
  }
}
