import { randomInt } from 'node:crypto';
import { type ConnectOptions, type CreateKeyspaceOptions, SkerryError } from '../client/index.js';
import { validatePositiveInteger } from '../client/arguments.js';
import type { TimerHandle } from '../base/runtime.js';
import type { OwnStore } from '../rpc/own_store.js';
import { invalidArgument } from '../client/errors.js';
import { Cluster, type ClusterStore } from './cluster.js';
import { advanceMsMax, awakeMs, diskBytes, jumpEdgeMs, packetMs, storesMax } from './limits.js';
import { MachineCluster } from './machines/machine_cluster.js';
import type { StoreMachine } from './machines/store_machine.js';
import { LiveClock } from './simulated/live_clock.js';
import { VirtualRuntime } from './simulated/virtual_runtime.js';

export interface TestClusterOptions {
  /** True: servers in processes of their own, see ProcessCluster. */
  readonly processes?: false | undefined;
  /** Default 3. */
  readonly stores?: number | undefined;
  /** Of the keyspace `default`; by default it is ordered and has one shard. */
  readonly keyspace?: CreateKeyspaceOptions | undefined;
  /**
   * Decides what is left to chance in the cluster, such as who is elected, but not when your code calls: a
   * positive integer below 2^32. By default each cluster draws its own: see `cluster.seed`.
   */
  readonly seed?: number | undefined;
}

/** A side of a partition: stores by their ids, the placement service, or the clients of this process. */
export type PartitionMember = number | 'placement' | 'clients';

/** All clients of this process have this name on the network. */
const clientsName = 'clients';

/** The servers' code in this process. Clock, network and disk are simulated, without ports and files. */
export class TestCluster extends Cluster {
  readonly seed: number;
  readonly stores: readonly TestStore[];
  readonly #clock: LiveClock;
  readonly #cluster: MachineCluster;
  readonly #clients: ClientRuntime;
  /** A server ended itself without being told to. */
  #broken: Error | null = null;

  private constructor(clock: LiveClock, seed: number, stores: number) {
    super();
    this.seed = seed;
    this.#clock = clock;
    const shape = { stores, placements: 1, clockDrift: 0, syncMs: 0, diskBytes };
    this.#cluster = new MachineCluster(clock, shape, seed, {
      note: () => undefined,
      unexpected: (error) => void (this.#broken ??= error),
    });
    this.#cluster.net.setWeather(0, 0, packetMs);
    this.#clients = new ClientRuntime(clock, seed);
    this.stores = this.#cluster.stores.map((machine) => new TestStore(machine));
  }

  /** @throws SkerryError INVALID_ARGUMENT */
  static async start({ stores = 3, keyspace, seed = randomInt(1, 2 ** 32) }: TestClusterOptions): Promise<TestCluster> {
    validatePositiveInteger(stores, 'stores', storesMax);
    validatePositiveInteger(seed, 'seed', 2 ** 32 - 1);
    const clock = new LiveClock();
    const cluster = new TestCluster(clock, seed, stores);
    await cluster.#begin({ replicas: Math.min(stores, 3), ...keyspace });
    // follow() skips ahead to the real time. Stores distrust a jump of the clock, but accept a suspension.
    await cluster.#whileSuspended(() => clock.follow());
    return cluster;
  }

  async #begin(keyspace: CreateKeyspaceOptions): Promise<void> {
    const { placements, stores } = this.#cluster;
    // One after the other, so that their ids are in order.
    for (const machine of [...placements, ...stores]) {
      machine.boot();
      await this.#clock.resolve(machine.booted());
    }
    await this.#cluster.createKeyspace('default', keyspace);
  }

  get connection(): ConnectOptions {
    return {
      placement: this.#cluster.around.placementAddresses,
      runtime: this.#clients,
      dial: this.#cluster.net.rpc.dial(clientsName, this.#clients),
    };
  }

  /**
   * Cuts the network between groups: `partition([1], [2, 3])` leaves store 1 alone. Who is in no group
   * reaches everybody: name `'clients'` or `'placement'` to put them on a side. Replaces an earlier
   * partition.
   * @throws SkerryError INVALID_ARGUMENT
   */
  partition(...groups: readonly (readonly PartitionMember[])[]): void {
    const named = groups.map((group) => group.flatMap((member) => this.#namesOf(member)));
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

  /** Ends the partition. */
  heal(): void {
    this.#cluster.net.healAll();
  }

  /**
   * Moves the time of the cluster and its clients ahead, in ms. Resolves when all has happened that falls due
   * until then: entries expire, leases run out, operations reach their deadlines.
   * @throws SkerryError INVALID_ARGUMENT
   */
  async advance(ms: number): Promise<void> {
    if (!(ms >= 0 && ms <= advanceMsMax)) {
      throw invalidArgument('ms', 'OUT_OF_RANGE', `ms must be a number from 0 to ${advanceMsMax}`);
    }
    const untilMs = this.#clock.nowMs + ms;
    await this.#clock.jump(Math.min(ms, jumpEdgeMs));
    for (;;) {
      const leftMs = untilMs - this.#clock.nowMs;
      const idleMs = Math.min(leftMs - jumpEdgeMs, this.#clients.idleMs());
      if (idleMs > awakeMs) await this.#whileSuspended(() => this.#clock.jump(idleMs));
      else if (leftMs > 0) await this.#clock.jump(Math.min(leftMs, awakeMs));
      else return;
    }
  }

  /** Long jumps are nearly all ticks of servers. So these sleep while no client wants anything. */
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

  /** @throws SkerryError INTERNAL: a server ended itself meanwhile, which is a fault of Skerry */
  async stop(): Promise<void> {
    await this.closeClients();
    for (const machine of [...this.#cluster.stores, ...this.#cluster.placements]) machine.kill();
    // Clients that the test made itself may still wait for a deadline.
    this.#clock.unref();
    if (this.#broken === null) return;
    const message = `a simulated server exited unexpectedly; please report this with the seed ${this.seed}`;
    throw new SkerryError('INTERNAL', message, { cause: this.#broken });
  }

  #namesOf(member: PartitionMember): string[] {
    if (member === 'clients') return [clientsName];
    if (member === 'placement') return this.#cluster.placements.map(({ name }) => name);
    const machine = this.#cluster.stores.find(({ storeId }) => storeId === member);
    if (machine !== undefined) return [machine.name];
    const known = this.stores.map(({ id }) => id).join(', ');
    throw invalidArgument('groups', 'UNKNOWN_STORE', `there is no store ${member}; the stores are ${known}`);
  }
}

/** The clients' view of the clock; it knows when they want something next. */
class ClientRuntime extends VirtualRuntime {
  readonly #dueMs = new Set<{ readonly atMs: number }>();

  /** Until a client's next timer; Infinity: they have none. */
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

  /** @internal The process that runs now, for a server that shares it. */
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
