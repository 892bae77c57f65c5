import type { MirrorState } from '../../../../src/client/core/history/mirror_access.js';
import { KeyspaceClient } from '../../../../src/client/core/keyspace_client.js';
import { AdminClient, type ConnectOptions, MetaClient } from '../../../../src/client/index.js';
import { MachineCluster } from '../../../../src/testing/machines/machine_cluster.js';
import { type VirtualClock, VirtualRuntime } from '../../../../src/testing/simulated/virtual_runtime.js';
import type { BackupCluster } from '../../../../src/tools/backup/backup_cluster.js';
import type { SwitchoverOptions } from '../../../../src/tools/mirror/promote.js';
import { inspect } from '../../../../src/tools/mirror/standby.js';
import type { Tamper } from './mirror_rig.js';

export const keyspace = 'orders';

/** A cluster on a virtual clock with one keyspace, whose machines can go back to a snapshot. */
export class ModelSite {
  readonly machines: MachineCluster;
  readonly runtime: VirtualRuntime;
  readonly cluster: BackupCluster;
  readonly #connection: ConnectOptions;
  #snapshot: (() => void)[] = [];
  readonly #close: () => void;

  private constructor(
    machines: MachineCluster,
    runtime: VirtualRuntime,
    connection: ConnectOptions,
    admin: AdminClient,
    meta: MetaClient,
  ) {
    this.machines = machines;
    this.runtime = runtime;
    this.#connection = connection;
    const connect: BackupCluster['connect'] = (name, options) =>
      KeyspaceClient.connect({ ...connection, ...options, keyspace: name, pinKeyspace: true });
    this.cluster = { admin, meta, runtime, connect };
    this.#close = () => [admin, meta].forEach((client) => client.close());
  }

  static async start(clock: VirtualClock, seed: number, stores = 1): Promise<ModelSite> {
    const shape = { stores, placements: 1, clockDrift: 0, syncMs: 0, diskBytes: 2 ** 32 };
    const unexpected = (error: Error): never => {
      throw error;
    };
    const machines = new MachineCluster(clock, shape, seed, { log: () => undefined, unexpected });
    for (const machine of [...machines.placements, ...machines.stores]) {
      machine.boot();
      await clock.resolve(machine.booted());
    }
    await machines.createKeyspace(keyspace, { replicas: 1, splitKeys: ['m'] });
    const runtime = new VirtualRuntime(clock, seed);
    const dial = machines.net.rpc.dial('clients', runtime);
    const connection = { placement: machines.environment.placementAddresses, runtime, dial };
    const admin = await clock.resolve(AdminClient.connect(connection));
    const site = new ModelSite(
      machines,
      runtime,
      connection,
      admin,
      await clock.resolve(MetaClient.connect(connection)),
    );
    await clock.resolve(site.with((client) => client.history.setRetention(3_600_000)));
    return site;
  }

  async connect(tamper?: Tamper): Promise<KeyspaceClient> {
    const client = await KeyspaceClient.connect({ ...this.#connection, keyspace, pinKeyspace: true });
    tamper?.(client);
    return client;
  }

  async with<T>(use: (client: KeyspaceClient) => Promise<T>): Promise<T> {
    const client = await this.connect();
    return use(client).finally(() => client.close());
  }

  state(): Promise<MirrorState> {
    return this.with(inspect);
  }

  /** The options of a command that has this site as its standby. */
  options(source: ModelSite, tamper?: Tamper, sourceTamper = tamper): SwitchoverOptions {
    return {
      cluster: { ...this.cluster, connect: () => this.connect(tamper) },
      name: keyspace,
      log: () => undefined,
      sourceName: keyspace,
      connectSource: () => source.connect(sourceTamper),
      sourceMeta: source.cluster.meta,
    };
  }

  takeSnapshot(): void {
    this.#snapshot = [...this.machines.placements, ...this.machines.stores].map((machine) => {
      const storage = machine.copyStorage();
      return () => machine.restoreStorage(storage);
    });
  }

  /** With a name, the servers accept the restore. */
  async rollBack(acceptRestore?: string): Promise<void> {
    const all = [...this.machines.placements, ...this.machines.stores];
    for (const machine of all) machine.kill();
    for (const restore of this.#snapshot) restore();
    for (const machine of all) {
      machine.acceptRestore = acceptRestore;
      machine.boot();
      await machine.booted();
    }
  }

  stop(): void {
    this.#close();
    for (const machine of [...this.machines.stores, ...this.machines.placements]) machine.kill();
  }
}
