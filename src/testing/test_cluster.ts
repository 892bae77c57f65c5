import { type ConnectOptions, type CreateKeyspaceOptions, SkerryError } from '../client/index.js';
import { validatePositiveInteger } from '../client/core/arguments.js';
import type { TimerHandle } from '../base/runtime.js';
import type { OwnStore } from '../net/rpc/own_store.js';
import { invalidArgument } from '../client/errors.js';
import { Cluster, type ClusterStore } from './cluster.js';
import { advanceMsMax, awakeMs, diskBytes, faultEdgeMs, jumpEdgeMs, packetMs, seedMax } from './limits.js';
import { MachineCluster } from './machines/machine_cluster.js';
import type { StoreMachine } from './machines/store_machine.js';
import { takeSeed } from './seeds.js';
import { LiveClock } from './simulated/live_clock.js';
import { VirtualRuntime } from './simulated/virtual_runtime.js';
import { listStoreLabels, type TestStoreOptions } from './store_labels.js';
import { type Duration, toMs } from '../client/core/time_values.js';

export interface TestClusterOptions extends TestStoreOptions {
  /** Pass true to run the servers as separate processes instead. See ProcessCluster. */
  readonly processes?: false | undefined;
  /** Options for the keyspace `default`. By default it is ordered and has one shard. */
  readonly keyspace?: CreateKeyspaceOptions | undefined;
  /**
   * Seeds the random choices of the cluster, such as which replica is elected. It does not control the timing
   * of your own calls. It must be a positive integer below 2^32. By default each cluster picks a random seed,
   * which is available as `cluster.seed`. If the environment variable SKERRY_TEST_SEED is set, the first
   * cluster uses that seed instead, and each further cluster uses the next one.
   */
  readonly seed?: number | undefined;
}

/** A member of a partition group: a store id, the placement service, or all clients in this process. */
export type PartitionMember = number | 'placement' | 'clients';

/** The network name that all clients in this process share. */
const clientsName = 'clients';

/**
 * A test cluster that runs the real server code in this process. The clock, network and disks are simulated,
 * so it needs no ports or files.
 */
export class TestCluster extends Cluster {
  readonly seed: number;
  readonly stores: readonly TestStore[];
  readonly #clock: LiveClock;
  readonly #cluster: MachineCluster;
  readonly #clients: ClientRuntime;
  /** The error of the first server that exited unexpectedly. */
  #failure: Error | null = null;

  private constructor(clock: LiveClock, seed: number, stores: number) {
    super();
    this.seed = seed;
    this.#clock = clock;
    const shape = { stores, placements: 1, clockDrift: 0, syncMs: 0, diskBytes };
    this.#cluster = new MachineCluster(clock, shape, seed, {
      log: () => undefined,
      unexpected: (error) => void (this.#failure ??= error),
    });
    this.#cluster.net.setConditions(0, 0, packetMs);
    this.#clients = new ClientRuntime(clock, seed);
    this.stores = this.#cluster.stores.map((machine) => new TestStore(machine));
  }

  /** @throws SkerryError INVALID_ARGUMENT */
  static async start({ keyspace, seed = takeSeed(), ...options }: TestClusterOptions): Promise<TestCluster> {
    const labels = listStoreLabels(options);
    const stores = labels.length;
    validatePositiveInteger(seed, 'seed', seedMax);
    const clock = new LiveClock();
    const cluster = new TestCluster(clock, seed, stores);
    for (const [at, machine] of cluster.#cluster.stores.entries()) machine.labels = labels[at] ?? [];
    await cluster.#begin({ replicas: keyspace?.policy?.voters ?? Math.min(stores, 3), ...keyspace });
    // follow() skips ahead to the real time. Stores distrust a jump of the clock, but accept a suspension.
    await cluster.#whileSuspended(() => clock.follow());
    return cluster;
  }

  async #begin(keyspace: CreateKeyspaceOptions): Promise<void> {
    const { placements, stores } = this.#cluster;
    // Boot the machines one at a time, so that their ids are assigned in order.
    for (const machine of [...placements, ...stores]) {
      machine.boot();
      await this.#clock.resolve(machine.booted());
    }
    await this.#cluster.createKeyspace('default', keyspace);
  }

  get connection(): ConnectOptions {
    return {
      placement: this.#cluster.environment.placementAddresses,
      runtime: this.#clients,
      dial: this.#cluster.net.rpc.dial(clientsName, this.#clients),
    };
  }

  now(): number {
    return this.#clients.wallMs();
  }

  /**
   * Cuts the network between the groups: `partition([1], [2, 3])` isolates store 1 from stores 2 and 3. A
   * member that is in no group can still reach all others, so name `'clients'` or `'placement'` to put them
   * on one side. The call replaces any earlier partition.
   * @throws SkerryError INVALID_ARGUMENT
   */
  partition(...groups: readonly (readonly PartitionMember[])[]): void {
    const named = groups.map((group) => group.flatMap((member) => this.#hostNames(member)));
    const all = named.flat();
    if (named.length < 2 || named.some((group) => group.length === 0) || new Set(all).size < all.length) {
      throw invalidArgument(
        'groups',
        'NO_PARTITION',
        'a partition needs at least two groups, and no member may be in more than one',
      );
    }
    const { net } = this.#cluster;
    net.healAll();
    for (const group of named) {
      for (const from of group) for (const to of all) if (!group.includes(to)) net.cut(from, to);
    }
  }

  /** Removes the network partition. */
  heal(): void {
    this.#cluster.net.healAll();
  }

  /**
   * Advances the time of the cluster and its clients by a duration. Resolves after everything that is
   * due in that time has happened: entries and leases expire, and operations reach their deadlines.
   * @throws SkerryError INVALID_ARGUMENT
   */
  async advance(duration: Duration): Promise<void> {
    const ms = toMs(duration, 'ms');
    if (!(ms >= 0 && ms <= advanceMsMax)) {
      throw invalidArgument('ms', 'OUT_OF_RANGE', `ms must be a number from 0 to ${advanceMsMax}`);
    }
    const untilMs = this.#clock.nowMs + ms;
    const { net, stores } = this.#cluster;
    const hasFault = net.cutCount > 0 || stores.some(({ runtime }) => runtime?.isPaused !== false);
    await this.#clock.jump(Math.min(ms, hasFault ? faultEdgeMs : jumpEdgeMs));
    for (;;) {
      const leftMs = untilMs - this.#clock.nowMs;
      const idleMs = Math.min(leftMs - jumpEdgeMs, this.#clients.idleMs());
      if (idleMs > awakeMs) await this.#whileSuspended(() => this.#clock.jump(idleMs));
      else if (leftMs > 0) await this.#clock.jump(Math.min(leftMs, awakeMs));
      else return;
    }
  }

  /** Suspends the servers while time passes. Otherwise their ticks would dominate the cost of a long jump. */
  async #whileSuspended(passTime: () => Promise<void> | void): Promise<void> {
    const { net, stores, placements } = this.#cluster;
    const servers = [net, ...stores, ...placements].flatMap(({ runtime }) => runtime ?? []);
    const awake = servers.filter((runtime) => !runtime.isPaused);
    for (const runtime of awake) runtime.sleep();
    await passTime();
    for (const runtime of awake) runtime.resume();
  }

  override clear(): Promise<void> {
    this.heal();
    return super.clear();
  }

  /**
   * Stops the cluster and closes the clients that `connect()` created.
   * @throws SkerryError INTERNAL if a server exited unexpectedly during the test, which is a bug in Skerry
   */
  async stop(): Promise<void> {
    await this.closeClients();
    for (const machine of [...this.#cluster.stores, ...this.#cluster.placements]) machine.kill();
    // Clients that the test created itself may still be waiting for a deadline.
    this.#clock.unref();
    if (this.#failure === null) return;
    const message = `a simulated server exited unexpectedly; please report this with the seed ${this.seed}`;
    throw new SkerryError('INTERNAL', message, { cause: this.#failure });
  }

  #hostNames(member: PartitionMember): string[] {
    if (member === 'clients') return [clientsName];
    if (member === 'placement') return this.#cluster.placements.map(({ name }) => name);
    const machine = this.#cluster.stores.find(({ storeId }) => storeId === member);
    if (machine !== undefined) return [machine.name];
    const known = this.stores.map(({ id }) => id).join(', ');
    throw invalidArgument('groups', 'UNKNOWN_STORE', `there is no store ${member}; the stores are ${known}`);
  }
}

/** The runtime of the clients. It tracks when their next timer is due. */
class ClientRuntime extends VirtualRuntime {
  readonly #dueMs = new Set<{ readonly atMs: number }>();

  /** Returns the time until the next client timer, or Infinity if there is none. */
  idleMs(): number {
    return [...this.#dueMs].reduce((first, { atMs }) => Math.min(first, atMs), Infinity) - this.nowMs();
  }

  override after(delayMs: number, fn: () => void): TimerHandle {
    const due = { atMs: this.nowMs() + delayMs };
    this.#dueMs.add(due);
    const timer = super.after(delayMs, () => {
      this.#dueMs.delete(due);
      fn();
    });
    return {
      cancel: () => {
        this.#dueMs.delete(due);
        timer.cancel();
      },
    };
  }
}

class TestStore implements ClusterStore {
  readonly #machine: StoreMachine;

  constructor(machine: StoreMachine) {
    this.#machine = machine;
  }

  get id(): number {
    return this.#machine.storeId;
  }

  /** @internal The running store, for a frontend that shares its process. */
  get ownStore(): OwnStore | undefined {
    return this.#machine.store?.kv;
  }

  kill(): Promise<void> {
    this.#machine.kill();
    return Promise.resolve();
  }

  stall(): Promise<void> {
    this.#machine.pause();
    return Promise.resolve();
  }

  async start(): Promise<void> {
    this.#machine.resume();
    this.#machine.boot();
    await this.#machine.booted();
  }
}
