import { readFileSync } from 'node:fs';
import { Redis } from 'ioredis';
import type * as DenoAdapter from '../../../src/frontends/deno_kv/adapter.js';
import { must } from '../../../src/base/assert.js';
import { certificatePaths } from '../../../src/tools/certificates/certificates.js';
import type { LocalCluster } from '../../../src/tools/local_cluster/local_cluster.js';
import type * as Skerry from '../../../src/client/index.js';
import { SkerryCommand } from './command.js';
import { importEntry } from './releases.js';

export type RedisCall = (command: string, ...args: (string | number)[]) => Promise<unknown>;

/** The clients and the command of one version, connected to a cluster that has TLS. */
export class ClusterUser {
  readonly cluster: LocalCluster;
  readonly library: typeof Skerry;
  readonly command: SkerryCommand;
  readonly options: Skerry.ConnectOptions;
  readonly caFile: string;
  readonly root: string;
  readonly #keyspaces = new Map<string, Promise<Skerry.Kv>>();
  readonly #clients: { close(): unknown }[] = [];

  private constructor(cluster: LocalCluster, root: string, library: typeof Skerry, token: string | undefined) {
    this.cluster = cluster;
    this.library = library;
    this.root = root;
    this.caFile = certificatePaths(cluster.certificates, 'ca').cert;
    this.options = { placement: cluster.placementAddresses, token, tls: { ca: this.caFile }, timeoutMs: 60_000 };
    const environment = { SKERRY_PLACEMENT: cluster.placement, SKERRY_TLS_CA: this.caFile };
    this.command = new SkerryCommand(root, token === undefined ? environment : { ...environment, SKERRY_TOKEN: token });
  }

  /** `root` is the directory of the version. */
  static async open(cluster: LocalCluster, root: string, token?: string): Promise<ClusterUser> {
    return new ClusterUser(cluster, root, await importEntry(root), token);
  }

  /** `flags` are those of `skerry keyspace create`. */
  async createKeyspace(name: string, ...flags: string[]): Promise<void> {
    const replicas = this.cluster.stores.length < 3 ? ['--replicas', '1'] : [];
    await this.command.text(['keyspace', 'create', name, ...replicas, ...flags]);
  }

  kv(keyspace = 'main'): Promise<Skerry.Kv> {
    const kv = this.#keyspaces.get(keyspace) ?? this.#own(this.library.connect({ ...this.options, keyspace }));
    this.#keyspaces.set(keyspace, kv);
    return kv;
  }

  kvWithToken(token: string | undefined): Promise<Skerry.Kv> {
    return this.#own(this.library.connect({ ...this.options, token, keyspace: 'main' }));
  }

  admin(): Promise<Skerry.AdminClient> {
    return this.#own(this.library.AdminClient.connect(this.options));
  }

  metadata(): Promise<Skerry.MetaClient> {
    return this.#own(this.library.MetaClient.connect(this.options));
  }

  async denoKv(): Promise<DenoAdapter.Kv> {
    const { openKv } = await importEntry<typeof DenoAdapter>(this.root, './adapters/deno-kv');
    return this.#own(openKv({ ...this.options, keyspace: 'deno' }));
  }

  async redis(storeIndex: number): Promise<RedisCall> {
    const { hostname: host, port } = new URL(must(this.cluster.redisUrls.at(storeIndex), 'a Redis URL'));
    const tls = { ca: readFileSync(this.caFile) };
    const client = new Redis({
      host,
      port: Number(port),
      tls,
      password: this.options.token,
      lazyConnect: true,
      protocol: 2,
    });
    this.#clients.push({ close: () => client.disconnect() });
    await client.connect();
    return (command, ...args) => client.call(command, ...args);
  }

  async close(): Promise<void> {
    this.#keyspaces.clear();
    await Promise.all(this.#clients.splice(0).map(async (client) => client.close()));
  }

  async #own<Client extends { close(): unknown }>(connecting: Promise<Client>): Promise<Client> {
    const client = await connecting;
    this.#clients.push(client);
    return client;
  }
}

/** Verifies stored data. It changes nothing that another check reads, so several clients can run it. */
export type Check = (user: ClusterUser) => Promise<void>;

/** One kind of stored data. */
export interface Fixture {
  readonly name: string;
  /** Backups do not contain this data. */
  readonly notInBackup?: true;
  /** The check consumes the data, so it can run only once in a cluster. */
  readonly consumed?: true;
  /** The current client converts the data, after which the released one must refuse it. */
  readonly converted?: true;
  create(user: ClusterUser): Promise<Check>;
}
