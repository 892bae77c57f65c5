import assert from 'node:assert/strict';
import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { must } from '../../src/base/assert.js';
import { AdminClient, connect } from '../../src/client/index.js';
import { type LocalCluster, startLocalCluster } from '../../src/tools/local_cluster/local_cluster.js';
import type { ServerProcess } from '../../src/tools/local_cluster/server_process.js';
import { leaderOf, shardId, shardsOf } from '../cluster/support.js';
import type { Journal } from './journal.js';
import { Load, prefixes } from './load.js';
import { sliceRandomText } from './writer.js';

export interface ClusterOptions {
  /** Every shard has a replica on each store. */
  readonly stores: number;
  /** The number of clusters that run on the machine at once, including this one. */
  readonly clusters: number;
  /** The built checkout whose servers run. */
  readonly checkout: string;
  /** It is emptied first, and afterwards keeps the logs. */
  readonly directory: string;
}

/** It is shorter than the longest outage, so that the change log is also trimmed meanwhile. */
const retentionMs = 5 * 60_000;
/** The only setting that is not the default. Comparing the replicas after the load would otherwise take minutes. */
const placementFlags = ['--scrub-bytes-per-second', String(2 ** 30)];
const warmUpMs = 4_000;
const importedValueBytes = 256 * 1024;

/** Three placement members and some stores with default settings, under the load. */
export class LoadedCluster {
  readonly local: LocalCluster;
  readonly admin: AdminClient;
  readonly load: Load;
  readonly journal: Journal;
  #importedBytes = 0;

  private constructor(local: LocalCluster, admin: AdminClient, load: Load, journal: Journal) {
    this.local = local;
    this.admin = admin;
    this.load = load;
    this.journal = journal;
  }

  /** Disposing of `resources` stops what was started, even if this call fails. */
  static async start(
    { stores, clusters, checkout, directory }: ClusterOptions,
    journal: Journal,
    resources: AsyncDisposableStack,
  ): Promise<LoadedCluster> {
    rmSync(directory, { recursive: true, force: true });
    const local = await startLocalCluster({
      stores,
      placements: 3,
      placementFlags,
      dataDir: directory,
      root: () => checkout,
    });
    const onExit = (): void => keepOnlyLogs(local, journal);
    process.once('exit', onExit);
    resources.defer(async () => {
      local.killNow();
      await local.stop();
      process.off('exit', onExit);
      keepOnlyLogs(local, journal);
    });
    const admin = resources.adopt(await AdminClient.connect(local.connection), (client) => client.close());
    const splitKeys = prefixes.slice(1).map((prefix) => [prefix]);
    await admin.createKeyspace('default', { splitKeys, replicas: stores, wait: true });
    // The keyspace exists, so this only waits until its leaders are spread.
    await local.createKeyspace('default');
    const kv = await connect(local.connection);
    const load = resources.adopt(new Load(kv, journal, clusters), (started) => started.close());
    await kv.raw.history.setRetention(retentionMs);
    await load.start(admin);
    await sleep(warmUpMs);
    return new LoadedCluster(local, admin, load, journal);
  }

  get servers(): ServerProcess[] {
    return [...this.local.stores, ...this.local.placements];
  }

  get writtenBytes(): number {
    return this.load.writtenBytes + this.#importedBytes;
  }

  /** Returns the stores, beginning with the one that leads the most shards. */
  async rankStores(): Promise<ServerProcess[]> {
    const leaders = (await shardsOf(this.admin, '')).map(leaderOf);
    const countLed = ({ ready }: ServerProcess): number => leaders.filter((id) => id === ready.storeId).length;
    return this.local.stores.toSorted((a, b) => countLed(b) - countLed(a));
  }

  async findPlacementLeader(): Promise<ServerProcess> {
    const leader = (await this.admin.listMembers()).find((member) => member.leader);
    const server = this.local.placements.find(({ ready }) => ready.memberId === leader?.memberId);
    return must(server, 'a placement leader');
  }

  /** Writes new keys to all shards as fast as one caller for each can. */
  async import(bytes: number): Promise<void> {
    await using kv = await connect(this.local.connection);
    const endBytes = this.#importedBytes + bytes;
    const fill = async (prefix: string): Promise<void> => {
      while (this.#importedBytes < endBytes) {
        this.#importedBytes += importedValueBytes;
        const number = this.#importedBytes / importedValueBytes;
        await kv.set([prefix, 'imported', number], sliceRandomText(number, importedValueBytes));
      }
    };
    await Promise.all(prefixes.map(fill));
  }

  /** Ends the load, and checks its data and that all replicas are equal. */
  async verify(): Promise<void> {
    await this.load.stop();
    await this.load.verify();
    for (const { name, running } of this.servers) assert.ok(running, `${name} has exited`);
    for (const shard of await shardsOf(this.admin, '')) {
      const result = await this.admin.verifyShard(shardId(shard));
      assert.ok(result.outcome === 'consistent', `replicas are not equal: ${JSON.stringify(result)}`);
    }
  }
}

function keepOnlyLogs(local: LocalCluster, journal: Journal): void {
  for (const { name } of [...local.stores, ...local.placements]) {
    rmSync(join(local.dataDir, name), { recursive: true, force: true, maxRetries: 3 });
  }
  writeFileSync(join(local.dataDir, 'calls.log'), journal.format());
}
