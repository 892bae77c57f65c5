import { mkdtemp, mkdir, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { z } from 'zod';
import { realNowMs, realTimers } from '../../base/real_time.js';
import { replaceFile } from '../../base/replace_file.js';
import { hasCode } from '../../base/thrown.js';
import { AdminClient, type ConnectOptions } from '../../client/index.js';
import { certificatePaths, loopbackNames, revokedPath, writeCertificates } from '../certificates/certificates.js';
import { freePorts, releasePorts } from './free_ports.js';
import { keyspaceReadyMsMax, portAttemptsMax } from './limits.js';
import { ServerProcess } from './server_process.js';

/**
 * A cluster of real server processes on the loopback interface, with real data directories. The playground,
 * the process tests and the benchmarks use it.
 *
 *     const cluster = await startLocalCluster({ stores: 3 });
 *     await cluster.createKeyspace('default', { shards: 16 });
 *     ... SkerryClient.connect({ placement: cluster.placementAddresses }) ...
 *     await cluster.stores[0].kill();          // SIGKILL
 *     await cluster.stores[0].start();         // same address, same data
 *     await cluster.stop();                    // stops all servers, removes a temporary data directory
 */
export interface LocalClusterOptions {
  /** The number of stores. Default: 3. */
  readonly stores?: number | undefined;
  /** The number of placement members. Default: 1. */
  readonly placements?: number | undefined;
  /** The preferred port of the first placement member. Default: any free port. */
  readonly placementPort?: number | undefined;
  /** A data directory that is kept after stop(). By default, a temporary one is used and removed. */
  readonly dataDir?: string | undefined;
  /** If true, servers and clients use TLS with generated certificates. */
  readonly tls?: boolean | undefined;
  /** If true, stores also serve Redis clients. */
  readonly redis?: boolean | undefined;
  /** The preferred Redis port of the first store. Default: any free port. */
  readonly redisPort?: number | undefined;
  /** Additional flags for every server of this kind. A function receives the store's number, from 1. */
  readonly storeFlags?: readonly string[] | ((number: number) => readonly string[]) | undefined;
  readonly placementFlags?: readonly string[] | undefined;
  /** Additional environment variables of every store. */
  readonly storeEnvironment?: Readonly<Record<string, string>> | undefined;
  /** Returns the directory of the package to run, at each start of a server. Default: this package. */
  readonly root?: (() => string) | undefined;
  /** A client that can manage the servers of `root`. Default: that of this package. */
  readonly adminClient?: Pick<typeof AdminClient, 'connect'> | undefined;
  /** Called with a message for each step. */
  readonly onProgress?: ((message: string) => void) | undefined;
  /** Aborts the startup, and stops the servers that have already started. */
  readonly signal?: AbortSignal | undefined;
}

/** Saved in the data directory, so that applications find placement at the same addresses after a restart. */
const layout = z.object({ placementPorts: z.array(z.number()), stores: z.number() });
type Layout = z.infer<typeof layout>;

export async function startLocalCluster(options: LocalClusterOptions = {}): Promise<LocalCluster> {
  const temporary = options.dataDir === undefined;
  const dataDir = options.dataDir ?? (await mkdtemp(join(tmpdir(), 'skerry-')));
  await mkdir(dataDir, { recursive: true });
  const cluster = new LocalCluster(dataDir, temporary, options);
  const giveUp = (): void => cluster.killNow();
  options.signal?.addEventListener('abort', giveUp, { once: true });
  try {
    await cluster.start();
    options.signal?.throwIfAborted();
    return cluster;
  } catch (error) {
    await cluster.stop();
    throw error;
  } finally {
    options.signal?.removeEventListener('abort', giveUp);
  }
}

export class LocalCluster {
  readonly dataDir: string;
  readonly placements: ServerProcess[] = [];
  readonly stores: ServerProcess[] = [];
  readonly #temporary: boolean;
  readonly #options: LocalClusterOptions;
  #placementPorts: readonly number[] = [];
  readonly #reservedPorts: number[] = [];
  readonly #onExit = (): void => this.killNow();

  /** Use startLocalCluster(). */
  constructor(dataDir: string, temporary: boolean, options: LocalClusterOptions) {
    this.dataDir = dataDir;
    this.#temporary = temporary;
    this.#options = options;
    process.once('exit', this.#onExit);
  }

  /** Sends SIGKILL to every server without waiting. */
  killNow(): void {
    for (const server of [...this.stores, ...this.placements]) server.killNow();
  }

  get placementAddresses(): string[] {
    return this.#placementPorts.map((port) => `127.0.0.1:${port}`);
  }

  /** The dashboard URL, or an empty string if this build has no dashboard. */
  get dashboard(): string {
    return this.placements[0]?.ready.dashboard ?? '';
  }

  /** The placement addresses in the format of SKERRY_PLACEMENT. */
  get placement(): string {
    return this.placementAddresses.join(',');
  }

  /** The directory of the certificates, if `tls` is set. */
  get certificates(): string {
    return join(this.dataDir, 'certs');
  }

  /** The options that a client needs to connect. */
  get connection(): Pick<ConnectOptions, 'placement' | 'tls'> {
    const placement = this.placementAddresses;
    return this.#options.tls === true ? { placement, tls: this.#adminFiles } : { placement };
  }

  get #adminFiles(): { ca: string; cert: string; key: string } {
    return { ca: certificatePaths(this.certificates, 'ca').cert, ...certificatePaths(this.certificates, 'user-admin') };
  }

  /** The Redis URL of each running store. */
  get redisUrls(): string[] {
    const scheme = this.#options.tls === true ? 'rediss' : 'redis';
    const running = this.stores.filter((store) => store.running);
    return running.flatMap(({ ready }) => (ready.redis === undefined ? [] : [`${scheme}://${ready.redis}`]));
  }

  /** The connection settings as environment variables. Empty values override those of another cluster. */
  get environment(): Readonly<Record<string, string>> {
    const { ca = '', cert = '', key = '' } = this.#options.tls === true ? this.#adminFiles : {};
    const skerry = {
      SKERRY_PLACEMENT: this.placement,
      SKERRY_PROFILE: '',
      SKERRY_TLS_CA: ca,
      SKERRY_TLS_CERT: cert,
      SKERRY_TLS_KEY: key,
    };
    return this.#options.redis === true ? { ...skerry, REDIS_URL: this.redisUrls[0] ?? '' } : skerry;
  }

  #tlsFlags(role: 'store' | 'placement'): string[] {
    if (this.#options.tls !== true) return [];
    const { cert, key } = certificatePaths(this.certificates, role);
    const others = [
      '--tls-ca',
      certificatePaths(this.certificates, 'ca').cert,
      '--tls-revoked',
      revokedPath(this.certificates),
    ];
    return ['--tls-cert', cert, '--tls-key', key, ...others];
  }

  #reportProgress(message: string): void {
    this.#options.onProgress?.(message);
  }

  async start(): Promise<void> {
    const kept = await this.#readLayout();
    if (this.#options.tls === true) {
      await writeCertificates({ directory: this.certificates, hosts: loopbackNames, users: ['admin'], days: 365 });
    }
    await this.#startPlacements(kept);
    const stores = Math.max(this.#options.stores ?? 3, kept?.stores ?? 0);
    // Start them sequentially, so that their ids are in the order of their names.
    while (this.stores.length < stores) await this.#startStore();
    await this.#writeLayout();
    await this.#untilRegistered();
    // The stores would otherwise create this keyspace themselves, with three replicas.
    if (this.#options.redis === true && stores < 3) await this.createKeyspace('redis');
  }

  async #reservePorts(count: number, requested?: number): Promise<number[]> {
    const ports = await freePorts(count, requested);
    this.#reservedPorts.push(...ports);
    this.#options.signal?.throwIfAborted();
    return ports;
  }

  async #startPlacements(kept: Layout | null): Promise<void> {
    const count = kept?.placementPorts.length ?? this.#options.placements ?? 1;
    for (let attempt = 1; ; attempt++) {
      const keptPorts = attempt === 1 ? kept?.placementPorts : undefined;
      this.#placementPorts = keptPorts ?? (await this.#reservePorts(count, this.#options.placementPort));
      const members = this.placementAddresses.map((address, i) => `${i + 1}=${address}`).join(',');
      const servers = this.placementAddresses.map((address, i) => this.#placementServer(i + 1, address, members));
      this.placements.push(...servers);
      // Started together, because members wait for each other.
      const outcomes = await Promise.allSettled(servers.map((server) => server.start()));
      const failed = outcomes.find((o) => o.status === 'rejected');
      if (failed === undefined) break;
      await Promise.all(servers.map((server) => server.stop()));
      this.placements.length = 0;
      const isInUse = String(failed.reason).includes('in use');
      if (!isInUse || attempt === portAttemptsMax) throw failed.reason;
    }
    for (const server of this.placements)
      this.#reportProgress(`${server.name} serves on ${server.address} (pid ${server.pid})`);
    const { placementPort: requested } = this.#options;
    if (requested !== undefined && !this.#placementPorts.includes(requested)) {
      this.#reportProgress(
        `Port ${requested} is taken: use ${this.placement} where the documentation says 127.0.0.1:${requested}`,
      );
    }
    if (this.dashboard !== '') this.#reportProgress(`See it live in a browser: ${this.dashboard}`);
  }

  #placementServer(memberId: number, address: string, members: string): ServerProcess {
    const name = `placement-${memberId}`;
    return new ServerProcess({
      name,
      binary: 'skerry-placement',
      logFile: join(this.dataDir, `${name}.log`),
      root: this.#options.root,
      flags: () => [
        ...['--member-id', String(memberId), '--members', members, '--address', address],
        ...['--data-dir', join(this.dataDir, name), '--metrics-address', '127.0.0.1:0'],
        ...this.#tlsFlags('placement'),
        ...(this.#options.placementFlags ?? []),
      ],
    });
  }

  async #startStore(): Promise<ServerProcess> {
    const [port = 0] = await this.#reservePorts(1);
    const number = this.stores.length + 1;
    const name = `store-${number}`;
    const { storeFlags = [] } = this.#options;
    const [redisPort = 0] = number === 1 ? await this.#reservePorts(1, this.#options.redisPort) : [];
    const server = new ServerProcess({
      name,
      binary: 'skerry-store',
      logFile: join(this.dataDir, `${name}.log`),
      root: this.#options.root,
      environment: this.#options.storeEnvironment,
      flags: () => [
        ...['--address', `127.0.0.1:${port}`, '--placement', this.placement],
        // Every store gets its own host label, as if it ran on its own machine.
        ...['--data-dir', join(this.dataDir, name), '--labels', `host=h${number}`],
        ...['--metrics-address', '127.0.0.1:0', ...this.#tlsFlags('store')],
        ...(this.#options.redis === true ? ['--redis-address', `127.0.0.1:${redisPort}`] : []),
        ...(typeof storeFlags === 'function' ? storeFlags(number) : storeFlags),
      ],
    });
    this.stores.push(server);
    await server.start();
    this.#reportProgress(
      `${name} serves on ${server.address} (pid ${server.pid}, store id ${server.ready.storeId ?? 'unknown'})`,
    );
    return server;
  }

  /** Adds a store with an empty data directory. Resolves once it has registered with placement. */
  async addStore(): Promise<ServerProcess> {
    const server = await this.#startStore();
    await this.#writeLayout();
    await this.#untilRegistered();
    return server;
  }

  async #untilRegistered(): Promise<void> {
    await this.withAdmin((admin) =>
      this.#until('all stores are registered', async () => {
        const known = new Set((await admin.listStores()).map((store) => store.address));
        return this.stores.every((server) => !server.running || known.has(server.address));
      }),
    );
  }

  /** Creates a keyspace and waits until its shards have leaders that are spread over the stores. */
  async createKeyspace(
    name: string,
    options: { shards?: number; splitKeys?: string[]; replicas?: number } = {},
  ): Promise<void> {
    // Three replicas need three stores.
    const replicas = options.replicas ?? (this.stores.length < 3 ? 1 : 3);
    await this.withAdmin(async (admin) => {
      const existing = (await admin.listKeyspaces()).some((keyspace) => keyspace.name === name);
      if (!existing) await admin.createKeyspace(name, { ...options, replicas, wait: true });
      await this.#until(`keyspace ${name} has a leader for every shard`, () => leadersAreSpread(admin, name));
    });
  }

  async withAdmin<T>(use: (admin: AdminClient) => Promise<T>): Promise<T> {
    const { adminClient = AdminClient } = this.#options;
    const admin = await adminClient.connect({ ...this.connection, timeoutMs: 30_000 });
    try {
      return await use(admin);
    } finally {
      admin.close();
    }
  }

  async #readLayout(): Promise<Layout | null> {
    try {
      return layout.parse(JSON.parse(await readFile(join(this.dataDir, 'playground.json'), 'utf8')));
    } catch (error) {
      if (hasCode(error, 'ENOENT')) return null;
      throw new Error(`${this.dataDir}/playground.json is unreadable or invalid: use an empty data directory`, {
        cause: error,
      });
    }
  }

  async #writeLayout(): Promise<void> {
    const content: Layout = { placementPorts: [...this.#placementPorts], stores: this.stores.length };
    await replaceFile(join(this.dataDir, 'playground.json'), JSON.stringify(content));
  }

  /** Polls every 100 ms until the condition holds. */
  async #until(what: string, condition: () => Promise<boolean>): Promise<void> {
    const deadline = realNowMs() + keyspaceReadyMsMax;
    while (!(await condition())) {
      this.#options.signal?.throwIfAborted();
      if (realNowMs() > deadline) {
        throw new Error(`timed out after ${keyspaceReadyMsMax} ms waiting until ${what}`);
      }
      await new Promise<void>((resolve) => realTimers.timeout(100, resolve));
    }
  }

  /** Stops every server, stores first, and removes a temporary data directory. */
  async stop(): Promise<void> {
    await Promise.all(this.stores.map((server) => server.stop()));
    await Promise.all(this.placements.map((server) => server.stop()));
    await releasePorts(this.#reservedPorts.splice(0));
    process.removeListener('exit', this.#onExit);
    if (this.#temporary) await rm(this.dataDir, { recursive: true, force: true });
  }
}

/** Whether every shard has a leader, and each store's leader count is within 10% (at least 1) of the mean. */
async function leadersAreSpread(admin: AdminClient, keyspace: string): Promise<boolean> {
  const leaders = new Map<number, number>();
  let shards = 0;
  for await (const { route } of admin.listShards(keyspace)) {
    shards++;
    for (const { storeId } of route?.shard?.replicas ?? []) leaders.set(storeId, leaders.get(storeId) ?? 0);
    const leader = route?.leaderStoreId ?? 0;
    if (leader === 0) return false;
    leaders.set(leader, (leaders.get(leader) ?? 0) + 1);
  }
  const share = shards / leaders.size;
  return shards > 0 && [...leaders.values()].every((led) => Math.abs(led - share) <= Math.max(1, share * 0.1));
}
