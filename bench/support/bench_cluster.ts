import {
  type LocalCluster,
  type LocalClusterOptions,
  startLocalCluster,
} from '../../src/tools/local_cluster/local_cluster.js';
import type { ServerProcess } from '../../src/tools/local_cluster/server_process.js';
import { type CreateKeyspaceOptions, SkerryClient } from '../../src/client/index.js';
import { nodeRuntime } from '../../src/base/node_runtime.js';
import { TlsFiles } from '../../src/net/tls/tls_files.js';
import { hibernationMsMax } from './limits.js';
import type { Counters } from './drive.js';
import { cpuSeconds, ownCpuMs, rssBytes } from './process_meters.js';
import { scrape } from './prometheus_text.js';

/** The keyspace that the benchmarks use. */
export const keyspace = 'bench';

interface BenchClusterOptions extends Pick<
  LocalClusterOptions,
  'stores' | 'tls' | 'redis' | 'storeFlags' | 'storeEnvironment' | 'placementFlags' | 'dataDir' | 'root'
> {
  readonly nodeOptions?: string;
}

/** Stores (three by default) and a placement member in separate processes, with helpers for benchmarks. */
export class BenchCluster implements AsyncDisposable {
  readonly local: LocalCluster;
  readonly #clients: SkerryClient[] = [];

  private constructor(local: LocalCluster) {
    this.local = local;
  }

  /** Starts the cluster. `nodeOptions` is appended to NODE_OPTIONS for the stores. */
  static async start(options: BenchClusterOptions = {}): Promise<BenchCluster> {
    const { nodeOptions = '', ...cluster } = options;
    const storeEnvironment = {
      ...options.storeEnvironment,
      NODE_OPTIONS: `${process.env['NODE_OPTIONS'] ?? ''} ${nodeOptions}`,
    };
    return new BenchCluster(await startLocalCluster({ ...cluster, storeEnvironment }));
  }

  /** Creates the keyspace and waits until every shard has had a leader. */
  async createKeyspace(options: Pick<CreateKeyspaceOptions, 'shards' | 'splitKeys' | 'replicas'>): Promise<void> {
    const startMs = performance.now();
    const { initialShards } = await this.local.withAdmin((admin) =>
      admin.createKeyspace(keyspace, { ...options, wait: true }),
    );
    console.log(`${initialShards} shards: created in ${((performance.now() - startMs) / 1_000).toFixed(1)} s`);
  }

  /** Connects a client, which is closed when the cluster stops. */
  async connect(options: { readonly timeoutMs?: number; readonly inFlightOps?: number } = {}): Promise<SkerryClient> {
    const client = await SkerryClient.connect({ ...this.local.connection, keyspace, ...options });
    this.#clients.push(client);
    return client;
  }

  /** Returns each server with its name in reports. */
  servers(): [string, ServerProcess][] {
    const stores = this.local.stores.map((s, i): [string, ServerProcess] => [`store ${i + 1}`, s]);
    return [...stores, ...this.local.placements.map((s, i): [string, ServerProcess] => [`placement ${i + 1}`, s])];
  }

  /** Scrapes the metrics of the running stores. */
  storeMetrics(): Promise<Map<string, number>[]> {
    const running = this.local.stores.filter((store) => store.running);
    const { tls } = this.local.connection;
    const files = typeof tls === 'object' ? new TlsFiles(tls, nodeRuntime(), () => undefined) : null;
    return Promise.all(running.map((store) => scrape(store.ready.metrics ?? '', files?.current().options)));
  }

  /**
   * Returns the CPU seconds of every process (this one is "client") and the named counters summed over all
   * stores.
   */
  async counters(...names: string[]): Promise<Counters> {
    const counters = new Map([['CPU client', ownCpuMs() / 1e3]]);
    for (const [name, server] of this.servers()) {
      if (server.running) counters.set(`CPU ${name}`, cpuSeconds(server.pid));
    }
    if (names.length === 0) return counters;
    for (const metrics of await this.storeMetrics()) {
      for (const name of names) counters.set(name, (counters.get(name) ?? 0) + (metrics.get(name) ?? 0));
    }
    return counters;
  }

  /** Returns the resident size of each running server, in bytes. */
  memory(): Record<string, number> {
    const running = this.servers().filter(([, server]) => server.running);
    return Object.fromEntries(running.map(([name, server]) => [name, rssBytes(server.pid)]));
  }

  /** Waits until all replicas hibernate and returns the elapsed milliseconds. @throws Error on timeout */
  async waitUntilIdle(): Promise<number> {
    const startMs = performance.now();
    for (;;) {
      const stores = await this.storeMetrics();
      const awake = stores.map((m) => (m.get('skerry_groups') ?? 0) - (m.get('skerry_shards_hibernating') ?? 0));
      const tookMs = performance.now() - startMs;
      if (awake.every((count) => count === 0)) return tookMs;
      if (tookMs > hibernationMsMax)
        throw new Error(`some replicas did not hibernate within ${hibernationMsMax} ms: ${awake.join(', ')}`);
      await pause(250);
    }
  }

  async stop(): Promise<void> {
    for (const client of this.#clients) client.close();
    await this.local.stop();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }
}

export function pause(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}
