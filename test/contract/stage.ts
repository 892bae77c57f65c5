import { execFile } from 'node:child_process';
import { readdirSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import type { Test } from 'tap';
import { must } from '../../src/base/assert.js';
import { packageRoot } from '../../src/base/package_root.js';
import { certificatePaths } from '../../src/tools/certificates/certificates.js';
import { freePorts } from '../../src/tools/local_cluster/free_ports.js';
import { type LocalCluster, startLocalCluster } from '../../src/tools/local_cluster/local_cluster.js';
import { runGo } from '../clients/go_toolchain.js';
import { python } from '../clients/python_toolchain.js';
import { type ClientWorker, spawnWorker } from '../clients/workers.js';
import { changeShard, eventually, leaderOf, shardId } from '../cluster/support.js';
import { DenoKvDriver } from './drivers/deno_kv.js';
import { GatewayDriver } from './drivers/gateway.js';
import type { ProcessSettings } from './drivers/main.js';
import { RedisDriver } from './drivers/redis.js';
import type { DriverTarget } from './drivers/target.js';
import type { EntryPoint, EntryPointName } from './entry_points.js';
import { Link, type LinkRoute } from './link.js';
import { type ProxiedPort, startNginx } from './nginx.js';

/** CHECKOUT names another built checkout, whose servers and clients are then tested. */
export const root: string = resolve(process.env['CHECKOUT'] ?? packageRoot);

type Model = EntryPoint['model'];
const models: readonly Model[] = ['native', 'redis', 'deno'];

/** The port of one store for one data model. */
interface StorePort {
  readonly store: number;
  readonly model: Model;
  readonly link: Link;
  /** The port on which the store listens, and those of the proxy in front of it. */
  readonly ports: Readonly<Record<'direct' | ProxiedPort['mode'], number>>;
}

/** The state of the network. By default, everything is connected directly. */
export interface Network {
  /** The proxy in front of the stores, for clients. Redis and Deno KV always get the one for TCP. */
  readonly proxy?: ProxiedPort['mode'] | undefined;
  /** If true, clients reach only the first store, so that all of their streams open there. */
  readonly onlyFirst?: boolean;
  /** If true, the first store and the others cannot reach each other. */
  readonly isCutOff?: boolean;
  /** Changes the route of the clients. */
  readonly reroute?: (model: Model, route: NonNullable<LinkRoute>) => LinkRoute;
}

export interface DriverOptions {
  /** The keyspace of the native data model. `large` has one replica of each shard, on the first store. */
  readonly keyspace?: 'default' | 'large' | 'halves';
  readonly token?: string;
}

/** What the scenarios need that also apply to an embedded database. */
export type Venue = Pick<Stage, 'tls' | 'storePid' | 'setNetwork' | 'startDriver' | 'startObserver'>;

/**
 * The cluster that all scenarios share: three stores, each port behind a link and optionally behind nginx.
 *
 *     drivers ─▶ links ─▶ (nginx) ─▶ store 1, which suffers the faults
 *     observers ───────────────────▶ store 2
 */
export class Stage {
  readonly cluster: LocalCluster;
  #adminToken: string | undefined;
  readonly #ports: readonly StorePort[];
  #network: Network = {};

  private constructor(cluster: LocalCluster, ports: readonly StorePort[]) {
    this.cluster = cluster;
    this.#ports = ports;
  }

  static async start(t: Test, hasTls: boolean): Promise<Stage> {
    const ports: StorePort[] = [];
    for (const store of [1, 2, 3]) {
      for (const model of models) {
        const [direct = 0, tcp = 0, http2 = 0, goaway = 0] = await freePorts(4);
        const link = await Link.listen();
        link.route(() => ({ port: direct }));
        const http = model === 'native' ? { http2, goaway } : { http2: tcp, goaway: tcp };
        ports.push({ store, model, link, ports: { direct, tcp, ...http } });
      }
    }
    const cluster = await startLocalCluster({
      stores: 1,
      tls: hasTls,
      root: () => root,
      placementFlags: ['--balance', 'false'],
      storeEnvironment: { NODE_OPTIONS: `--import ${new URL('source_address.js', import.meta.url).href}` },
      storeFlags: (number) => ports.filter(({ store }) => store === number).flatMap(toFlags),
    });
    let stopNginx = (): Promise<void> => Promise.resolve();
    t.teardown(async () => {
      await stopNginx();
      await cluster.stop();
      for (const { link } of ports) link.close();
    });
    const stage = new Stage(cluster, ports);
    if (hasTls) stage.#adminToken = (await cluster.withAdmin((admin) => admin.createToken('admin'))).token;
    await cluster.createKeyspace('large', { splitKeys: ['wide/2', 'wide/3', 'wide/4'] });
    await cluster.addStore();
    await cluster.addStore();
    await cluster.withAdmin((admin) => admin.createKeyspace('default', { splitKeys: [], wait: true }));
    await stage.skerry('keyspace history set default --retain 1h');
    const proxied = ports.flatMap(({ model, ports }): ProxiedPort[] => {
      const modes = model === 'native' ? (['tcp', 'http2', 'goaway'] as const) : (['tcp'] as const);
      return modes.map((mode) => ({ mode, listen: ports[mode], target: ports.direct }));
    });
    const { tls } = stage;
    const server = certificatePaths(cluster.certificates, 'store');
    stopNginx = await startNginx(cluster.dataDir, proxied, tls && { server, client: tls });
    await stage.#buildGoWorker();
    return stage;
  }

  get tls(): DriverTarget['tls'] {
    return this.cluster.connection.tls as DriverTarget['tls'];
  }

  /** The process of the first store. */
  get storePid(): number {
    return must(this.cluster.stores[0], 'a store').pid;
  }

  /** Runs the command line, and returns its output. */
  async skerry(command: string, token?: string): Promise<string> {
    const env = { ...process.env, ...this.cluster.environment, SKERRY_TOKEN: token };
    const args = [join(root, 'bin/skerry.js'), ...command.split(' '), '--timeout', '60000'];
    return (await promisify(execFile)(process.execPath, args, { env, maxBuffer: Infinity })).stdout.trim();
  }

  setNetwork(network: Network): void {
    this.#network = network;
    const { proxy, onlyFirst = false, isCutOff = false, reroute } = network;
    for (const { store, model, link, ports } of this.#ports) {
      link.route((source) => {
        if (source === 0) {
          if (onlyFirst && store !== 1) return null;
          const route = { port: ports[proxy ?? 'direct'] };
          return reroute === undefined ? route : reroute(model, route);
        }
        return isCutOff && (source === 1) !== (store === 1) ? null : { port: ports.direct };
      });
    }
  }

  /** Resets all connections from clients to stores. */
  resetClients(): void {
    for (const { link } of this.#ports) link.reset(0);
  }

  /** The JavaScript client has its streams at the leader of their shard. */
  async leadAtFirstStore(): Promise<void> {
    await this.cluster.withAdmin((admin) =>
      changeShard(
        admin,
        'default',
        ([shard]) => shard,
        async (shard) => {
          const storeId = must(this.cluster.stores[0]?.ready.storeId, 'a store id');
          if (leaderOf(shard) === storeId) return true;
          await admin.transferLeader({ shardId: shardId(shard), storeId, wait: false });
          return null;
        },
      ),
    );
  }

  /** Starts a driver. Those that do not route use the first store. */
  startDriver(name: EntryPointName, { keyspace = 'default', token }: DriverOptions = {}): ClientWorker {
    const { tls, cluster } = this;
    const at = (model: Model): DriverTarget => ({
      address: this.#find(1, model).link.address,
      keyspace,
      tls,
      token: token ?? this.#chooseToken(model),
    });
    const runInNode = (settings: Omit<ProcessSettings, 'root'>): ClientWorker => {
      const main = fileURLToPath(new URL('drivers/main.js', import.meta.url));
      return spawnWorker(name, [process.execPath, main, JSON.stringify({ ...settings, root })]);
    };
    const settings = { CA: tls?.ca, CERT: tls?.cert, KEY: tls?.key, TOKEN: token };
    const env = ['env', ...Object.entries(settings).map(([key, value = '']) => `SKERRY_TEST_${key}=${value}`)];
    const pythonWorker = [
      `PYTHONPATH=${join(root, 'clients/python/src')}`,
      python,
      '-B',
      join(packageRoot, 'clients/python/tools/worker.py'),
    ];
    switch (name) {
      case 'JavaScript': {
        const storeProtocol = (this.#network.proxy ?? 'tcp') === 'tcp' ? 'tcp' : 'grpc';
        return runInNode({ ...at('native'), address: cluster.placement, driver: 'JavaScript', storeProtocol });
      }
      case 'Embedded':
        throw new Error('an embedded database has its own stage');
      case 'Go':
        return spawnWorker(name, [...env, 'GORACE=atexit_sleep_ms=0', this.#goWorker, cluster.placement, keyspace]);
      case 'Python (asyncio)':
        return spawnWorker(name, [...env, ...pythonWorker, cluster.placement, keyspace]);
      case 'Python (blocking)':
        return spawnWorker(name, [...env, ...pythonWorker, cluster.placement, keyspace, 'blocking']);
      case 'Gateway':
        return runInNode({ ...at('native'), driver: 'gateway' });
      case 'Redis':
        return new RedisDriver(at('redis'));
      case 'Deno KV':
        return new DenoKvDriver(at('deno'));
    }
  }

  /** Starts a client of the second store, which no link or proxy affects. */
  startObserver(model: Model, { keyspace = 'default', token }: DriverOptions = {}): ClientWorker {
    return connectDriver(model, {
      address: `127.0.0.1:${this.#find(2, model).ports.direct}`,
      keyspace,
      tls: this.tls,
      token: token ?? this.#chooseToken(model),
    });
  }

  /** The address at which a client reaches the gateway of the first store. */
  get gatewayAddress(): string {
    return this.#find(1, 'native').link.address;
  }

  /** Waits until the frontends have created their keyspaces, and serve again after a fault. */
  async waitUntilServing(): Promise<void> {
    for (const { model, ports } of this.#ports) {
      const client = connectDriver(model, {
        address: `127.0.0.1:${ports.direct}`,
        keyspace: 'default',
        tls: this.tls,
        token: this.#chooseToken(model),
      });
      const isServed = async (): Promise<boolean> =>
        (await client.call({ op: 'get', key: 'a', timeoutMs: 5_000 })).error === undefined;
      await eventually(`the port ${ports.direct} serves`, async () => (await isServed()) || null).finally(() =>
        client.close(),
      );
    }
  }

  /** Deno KV always sends a token, which takes precedence over the certificate, so with TLS it must be valid. */
  #chooseToken(model: Model): string | undefined {
    return model === 'deno' ? this.#adminToken : undefined;
  }

  #find(store: number, model: Model): StorePort {
    return must(
      this.#ports.find((one) => one.store === store && one.model === model),
      'a port',
    );
  }

  get #goWorker(): string {
    return join(this.cluster.dataDir, 'worker');
  }

  /** The overlay compiles the current worker with the client of another checkout. */
  async #buildGoWorker(): Promise<void> {
    const [worker, overlay] = ['clients/go/internal/worker', join(this.cluster.dataDir, 'overlay.json')];
    const files = readdirSync(join(packageRoot, worker)).map((name) => join(worker, name));
    const replaced = Object.fromEntries(files.map((file) => [join(root, file), join(packageRoot, file)]));
    writeFileSync(overlay, JSON.stringify({ Replace: replaced }));
    await runGo(['build', '-overlay', overlay, '-o', this.#goWorker, './internal/worker'], join(root, 'clients/go'));
  }
}

export function connectDriver(model: Model, target: DriverTarget): ClientWorker {
  return new { native: GatewayDriver, redis: RedisDriver, deno: DenoKvDriver }[model](target);
}

function toFlags({ model, link, ports }: StorePort): string[] {
  const address = `127.0.0.1:${ports.direct}`;
  if (model === 'deno') return ['--deno-kv-address', address];
  const prefix = model === 'redis' ? '--redis-' : '--';
  return [`${prefix}address`, address, `${prefix}advertise-address`, link.address];
}
