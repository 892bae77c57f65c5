import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Test } from 'tap';
import type { LocalCluster, LocalClusterOptions } from '../../../src/tools/local_cluster/local_cluster.js';
import { type Check, ClusterUser, type Fixture } from './cluster_user.js';
import { buildRelease, type Release, releaseClusterFor } from './releases.js';

const tokenClients = ['--tls-require-certificate', 'false'];
/** Shards do not split or merge automatically, so that their bounds can be compared. */
const fixedShards = ['--shards-per-store', '0', '--shards-merge-bytes', '0', '--shards-split-work', '0'];

/** The options of a cluster that a ClusterUser can connect to. */
export const tokenCluster = { tls: true, placementFlags: [...tokenClients, ...fixedShards], storeFlags: tokenClients };

/** A cluster that a release has created and filled. It requires tokens, and has the keyspace `main`. */
export class ReleasedCluster {
  readonly cluster: LocalCluster;
  /** The directory of the release. */
  readonly released: string;
  /** The client and the command of the release, as an administrator. */
  readonly writer: ClusterUser;
  /** The package from which servers start. */
  readonly #servers: { root: string };
  readonly #checks = new Map<Fixture, Check>();

  private constructor(writer: ClusterUser, servers: { root: string }) {
    this.cluster = writer.cluster;
    this.released = writer.root;
    this.writer = writer;
    this.#servers = servers;
  }

  static async start(t: Test, release: Release, options: LocalClusterOptions): Promise<ReleasedCluster> {
    const released = await buildRelease(release);
    const servers = { root: released };
    const cluster = await releaseClusterFor(t, { ...tokenCluster, ...options, root: () => servers.root });
    const { command: setup } = await ClusterUser.open(cluster, released);
    await setup.text('user set root admin');
    const writer = await ClusterUser.open(cluster, released, (await setup.text('token create root')).trim());
    t.teardown(() => writer.close());
    await writer.command.text('access require');
    await writer.createKeyspace('main', '--split-key', 'm');
    return new ReleasedCluster(writer, servers);
  }

  /** Connects the package at `root` as an administrator, to this cluster or to one that was restored from it. */
  async openUser(t: Test, root: string, cluster = this.cluster): Promise<ClusterUser> {
    const user = await ClusterUser.open(cluster, root, this.writer.options.token);
    t.teardown(() => user.close());
    return user;
  }

  async create(fixtures: readonly Fixture[]): Promise<void> {
    for (const fixture of fixtures) this.#checks.set(fixture, await fixture.create(this.writer));
  }

  async verify(t: Test, user: ClusterUser, applies: (fixture: Fixture) => boolean = () => true): Promise<void> {
    for (const [fixture, check] of this.#checks) if (applies(fixture)) await t.resolves(check(user), fixture.name);
  }

  /** Stops all servers. They start from the package at `root` from now on. */
  async stop(signal: NodeJS.Signals, root: string): Promise<void> {
    await this.writer.close();
    await Promise.all([...this.cluster.stores, ...this.cluster.placements].map((server) => server.kill(signal)));
    this.#servers.root = root;
  }

  async restart(signal: NodeJS.Signals, root: string): Promise<void> {
    await this.stop(signal, root);
    await Promise.all(this.cluster.placements.map((server) => server.start()));
    await Promise.all(this.cluster.stores.map((server) => server.start()));
    // A restarted store serves before placement has its first report, and until then it gets no new replicas.
    if (root === this.released) await this.writer.command.waitUntilHealthy();
  }

  /** The RocksDB bindings that the first placement member and the first store have recorded. */
  readBindings(): unknown[] {
    return ['placement-1/identity.json', 'store-1/identity'].map((path) => {
      const identity = JSON.parse(readFileSync(join(this.cluster.dataDir, path), 'utf8')) as Record<string, unknown>;
      return identity['engineBinding'];
    });
  }
}
