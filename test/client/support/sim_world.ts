import type { Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import {
  type AdminClient,
  connect,
  type ConnectOptions,
  type CreateKeyspaceOptions,
  type Kv,
  SkerryClient,
} from '../../../src/client/index.js';
import { VirtualRuntime } from '../../../src/testing/simulated/virtual_runtime.js';
import { SimCluster } from '../../sim/cluster.js';
import { keyspaceName } from '../../sim/workload.js';
import { SimClock } from '../../sim/sim_clock.js';

/** Three stores and a placement member in this process, on virtual time, with real clients. */
export class SimWorld {
  readonly clock = new SimClock();
  readonly cluster: SimCluster;
  #clients = 0;

  /** `prepare` can configure the stores before they start. */
  static async start(
    keyspace: CreateKeyspaceOptions,
    prepare?: (stores: SimCluster['stores']) => void,
  ): Promise<SimWorld> {
    const world = new SimWorld(3);
    prepare?.(world.cluster.stores);
    await world.cluster.begin(keyspace);
    return world;
  }

  /** Starts a cluster with one store. */
  static async startSingle(keyspace: CreateKeyspaceOptions = {}): Promise<SimWorld> {
    const world = new SimWorld(1);
    const { machines } = world.cluster;
    for (const machine of machines) machine.boot();
    await world.clock.until(() => machines.every(({ state }) => state === 'running'), 'the cluster starts');
    await world.admin((admin) => admin.createKeyspace(keyspaceName, { ...keyspace, replicas: 1, wait: true }));
    return world;
  }

  private constructor(stores: number) {
    const shape = { stores, placements: 1, clockDrift: 0, syncMs: 1 };
    this.cluster = new SimCluster(this.clock, shape, 1, {
      log: () => undefined,
      unexpected: (error) => {
        throw error;
      },
    });
  }

  newProcess(rate = 1): VirtualRuntime {
    return new VirtualRuntime(this.clock, ++this.#clients, { rate, offsetMs: 0 });
  }

  /** Returns the options for a client in a simulated process. `name` is its name on the network. */
  options(runtime = this.newProcess(), name = `client-${this.#clients}`): ConnectOptions & { keyspace: string } {
    const { net, placementAddresses: placement } = this.cluster.environment;
    return { placement, keyspace: keyspaceName, runtime, dial: net.rpc.dial(name, runtime) };
  }

  connect(options: Partial<ConnectOptions> = {}): Promise<SkerryClient> {
    return this.resolve(SkerryClient.connect({ ...this.options(), ...options }));
  }

  /**
   * Connects a client whose close() the stores do not notice, as when it freezes behind a proxy. Its locks
   * stay until their deadline.
   */
  connectSilent(): Promise<SkerryClient> {
    const runtime = this.newProcess();
    const dial = this.cluster.net.rpc.dial(`client-${this.#clients}`, runtime);
    return this.connect({
      runtime,
      dial: (address) => {
        const channel = dial(address);
        const duplex = channel.duplex.bind(channel);
        channel.duplex = (method, handlers) => Object.assign(duplex(method, handlers), { cancel: () => undefined });
        channel.close = () => undefined;
        return channel;
      },
    });
  }

  resolve<T>(promise: Promise<T>): Promise<T> {
    return this.clock.resolve(promise);
  }

  /** Sleeps in virtual time, inside test(). */
  pass(ms: number): Promise<void> {
    return new Promise((resolve) => this.clock.addTimer(ms, resolve));
  }

  /** Runs a test while advancing virtual time, so that its promises settle. */
  test(t: Test, name: string, body: (t: Test, kv: Kv) => Promise<void>): Promise<unknown> {
    const run = async (t: Test): Promise<void> => {
      await using kv = await connect(this.options());
      await body(t, kv);
    };
    return t.test(name, (t) => this.resolve(run(t)));
  }

  async admin(change: (admin: AdminClient) => Promise<unknown>): Promise<void> {
    const admin = await this.resolve(this.cluster.admin());
    await this.resolve(change(admin));
    admin.close();
  }

  /** Drops all responses from stores to this client, until the network is healed. */
  dropResponses(name: string): void {
    for (const store of this.cluster.stores) this.cluster.net.cut(store.name, name);
  }

  /** The shards of the clients' keyspace, in the order of their keys. */
  shardIds(): number[] {
    return this.cluster.shards().map(({ shardId }) => shardId);
  }

  /** The machine of the store that leads a shard. */
  leaderOf(shardId: number): SimCluster['stores'][number] {
    const leads = this.cluster.running().find(({ store }) => store.multi.group(shardId)?.isLeader() === true);
    return must(leads, 'a leader').machine;
  }

  /** The number of open watches over all stores. */
  get watches(): number {
    return this.cluster.running().reduce((sum, { store }) => sum + store.kv.watches.count, 0);
  }
}
