import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { rowsIn } from '../../../../store/snapshots/shard_snapshot.js';
import { supportedVersions } from '../../../../src/model/cluster_version.js';
import { silentLogger } from '../../../../src/base/logger.js';
import { type AdminClient, MetaClient, SkerryClient } from '../../../../src/client/index.js';
import type { Engine } from '../../../../src/storage/engine.js';
import { firstKey } from '../../../../src/storage/keys.js';
import { MemoryEngine } from '../../../../src/storage/memory/memory_engine.js';
import { openEngine } from '../../../../src/storage/open_engine.js';
import { type BindingName, bindingNames, loadBinding } from '../../../../src/storage/rocksdb/load_binding.js';
import type { Machine } from '../../../../src/testing/machines/machine.js';
import { MachineCluster } from '../../../../src/testing/machines/machine_cluster.js';
import { VirtualClock, VirtualRuntime } from '../../../../src/testing/simulated/virtual_runtime.js';

const wanted = bindingNames.filter((name) => name === (process.env['SKERRY_STORE_ENGINE_BINDING'] ?? name));
export const binding: BindingName = (await loadBinding(wanted)).name;

/** The data directories of a cluster. */
export interface Directories {
  /** In the order of the store ids, which start at 1. */
  readonly stores: string[];
  readonly placement: string;
  readonly all: string[];
}

/** A simulated cluster that can be stopped at any instant, and then written to real data directories. */
export class CrashableCluster extends MachineCluster {
  #clients = 0;

  static async start(seed: number, stores = 3): Promise<CrashableCluster> {
    const shape = { stores, placements: 1, clockDrift: 0, syncMs: 2, diskBytes: 2 ** 32 };
    const unexpected = (error: Error): never => {
      throw error;
    };
    const cluster = new CrashableCluster(new VirtualClock(), shape, seed, { log: () => undefined, unexpected });
    for (const machine of [...cluster.placements, ...cluster.stores]) {
      machine.boot();
      await cluster.clock.resolve(machine.booted());
    }
    const isCurrent = (): boolean => cluster.stores.every((s) => s.clusterVersion.active === supportedVersions.max);
    await cluster.clock.until(isCurrent, 'the stores use the latest cluster version');
    return cluster;
  }

  /** The options of a new client, whose network name is `client-N`. */
  connection() {
    const runtime = new VirtualRuntime(this.clock, this.prng.nextU32());
    const dial = this.net.rpc.dial(`client-${++this.#clients}`, runtime);
    return { placement: this.environment.placementAddresses, runtime, dial };
  }

  client(keyspace: string): Promise<SkerryClient> {
    return this.clock.resolve(SkerryClient.connect({ ...this.connection(), keyspace }));
  }

  async setMetadata(key: string, value: string): Promise<void> {
    const meta = await this.clock.resolve(MetaClient.connect(this.connection()));
    await this.clock.resolve(meta.set(key, value));
    meta.close();
  }

  async withAdmin<T>(use: (admin: AdminClient) => Promise<T>): Promise<T> {
    const admin = await this.clock.resolve(this.admin());
    return this.clock.resolve(use(admin)).finally(() => admin.close());
  }

  /** Cuts the power of all machines, and writes their disks to directories under `parent`. */
  async crash(parent: string): Promise<Directories> {
    for (const machine of [...this.stores, ...this.placements]) machine.powerCut();
    const stores: string[] = [];
    for (const machine of this.stores) {
      const { storeId, clusterId, clusterVersion } = machine;
      const path = join(parent, `store-${storeId}`);
      await this.#write(machine, path, 'raftlog');
      const identity = { formatVersion: 4, clusterId, storeId, clusterVersion, engineBinding: binding };
      writeFileSync(join(path, 'identity'), JSON.stringify({ ...identity, directoryId: machine.name, incarnation: 1 }));
      stores.push(path);
    }
    const placement = join(parent, 'placement');
    for (const machine of this.placements) await this.#write(machine, placement, 'raft');
    const identity = { kind: 'placement', format: 1, memberId: 1, directoryId: 'member', engineBinding: binding };
    writeFileSync(join(placement, 'identity.json'), JSON.stringify(identity));
    return { stores, placement, all: [...stores, placement] };
  }

  async #write(machine: Machine, path: string, logName: string): Promise<void> {
    for (const name of machine.disk.paths()) {
      const file = join(path, name.replace(/^\/raftlog/, logName));
      mkdirSync(dirname(file), { recursive: true });
      writeFileSync(file, machine.disk.contents(name));
    }
    // The machine's engine responds only while its process runs, so its rows are read through another one.
    const memory = new MemoryEngine({}, machine.engine.contents);
    await withEngine(path, async (engine) => {
      const batch = engine.newBatch();
      for await (const { key, value } of rowsIn(memory, { start: firstKey, end: Buffer.alloc(0) }))
        batch.put(key, value);
      await engine.write(batch);
    });
  }
}

/** Opens the engine of a data directory. Opening moves the rows of earlier runs into table files. */
export async function withEngine(directory: string, use: (engine: Engine) => Promise<void>): Promise<void> {
  const engine = await openEngine({ binding, path: join(directory, 'engine'), onFatal: () => undefined }, silentLogger);
  await use(engine);
  await engine.sync();
  await engine.close();
}
