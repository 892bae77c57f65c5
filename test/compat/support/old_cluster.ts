import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { packageRoot } from '../../../src/base/package_root.js';
import { connect, type Kv } from '../../../src/client/index.js';
import { versionHoldKey } from '../../../src/model/cluster_version.js';
import type { LocalCluster } from '../../../src/tools/local_cluster/local_cluster.js';
import type { ServerProcess } from '../../../src/tools/local_cluster/server_process.js';
import { eventually } from '../../cluster/support.js';
import { SkerryCommand } from './command.js';
import { buildRelease, importEntry, type Release, releaseClusterFor } from './releases.js';
import { UpgradeSteps } from './upgrade.js';

const timeoutMs = 60_000;

/** Three stores of a release with two shards and a held version. Each start of a server names its release. */
export class OldCluster {
  readonly cluster: LocalCluster;
  /** The directory of the release. */
  readonly released: string;
  readonly steps: UpgradeSteps;
  readonly #servers: { root: string };
  readonly #written = new Map<string, string>();

  private constructor(cluster: LocalCluster, servers: { root: string }) {
    this.cluster = cluster;
    this.released = servers.root;
    this.steps = new UpgradeSteps(cluster);
    this.#servers = servers;
  }

  static async start(t: Test, release: Release, placements: number): Promise<OldCluster> {
    const servers = { root: await buildRelease(release) };
    const placementFlags = ['--shards-merge-bytes', '0', '--shards-per-store', '0'];
    const cluster = await releaseClusterFor(t, { stores: 3, placements, placementFlags, root: () => servers.root });
    const command = new SkerryCommand(servers.root, cluster.environment);
    await command.text('keyspace create default --split-key m');
    await command.text(['meta', 'set', versionHoldKey, 'held']);
    await command.waitUntilHealthy();
    return new OldCluster(cluster, servers);
  }

  get connection(): LocalCluster['connection'] & { readonly timeoutMs: number } {
    return { ...this.cluster.connection, timeoutMs };
  }

  member(number: number): ServerProcess {
    return must(this.cluster.placements[number - 1], 'a member');
  }

  store(number: number): ServerProcess {
    return must(this.cluster.stores[number - 1], 'a store');
  }

  startOld(...servers: ServerProcess[]): Promise<unknown> {
    return this.#start(this.released, servers);
  }

  startCurrent(...servers: ServerProcess[]): Promise<unknown> {
    return this.#start(packageRoot, servers);
  }

  #start(root: string, servers: readonly ServerProcess[]): Promise<unknown> {
    this.#servers.root = root;
    return Promise.all(servers.map((server) => server.start()));
  }

  killAll(): Promise<unknown> {
    return Promise.all([...this.cluster.stores, ...this.cluster.placements].map((server) => server.kill()));
  }

  /** Writes to both shards with the client of the package at `root`. */
  async write(root: string, name: string): Promise<void> {
    const kv = await (await importEntry(root)).connect(this.connection);
    try {
      for (const key of [`a/${name}`, `z/${name}`]) this.#written.set(key, `${key} at ${await kv.set(key, key)}`);
    } finally {
      await kv.close();
    }
  }

  /** Checks the value and the revision of everything that write() has stored. */
  async checkEntries(t: Test, when: string): Promise<void> {
    await using kv: Kv = await connect(this.connection);
    const entries = await kv.getMany([...this.#written.keys()]);
    t.strictSame(
      entries.map(({ value, revision }) => `${String(value)} at ${String(revision)}`),
      [...this.#written.values()],
      when,
    );
  }

  /** Checks a cluster whose servers all run the current release. */
  async checkUpgraded(t: Test): Promise<void> {
    await this.steps.command.waitUntilHealthy();
    await this.write(packageRoot, 'upgraded');
    await this.checkEntries(t, 'every entry is there');
    await t.resolves(this.steps.command.verifyAllShards(), 'all replicas are equal');
  }

  identityPath({ name }: ServerProcess): string {
    return join(this.cluster.dataDir, name, name.startsWith('store') ? 'identity' : 'identity.json');
  }

  readIdentity(server: ServerProcess): Record<string, unknown> {
    return JSON.parse(readFileSync(this.identityPath(server), 'utf8')) as Record<string, unknown>;
  }
}

export function untilLogged({ name, logFile }: ServerProcess, pattern: RegExp): Promise<true> {
  return eventually(`${name} logs ${pattern.source}`, () =>
    Promise.resolve(pattern.test(readFileSync(logFile, 'utf8')) || null),
  );
}
