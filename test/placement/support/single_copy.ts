import { must } from '../../../src/base/assert.js';
import { type AdminClient, connect, type Kv, SkerryError } from '../../../src/client/index.js';
import { ReplicaRole, type Shard } from '../../../src/gen/skerry/v1/meta.js';
import { MachineCluster } from '../../../src/testing/machines/machine_cluster.js';
import type { StoreMachine } from '../../../src/testing/machines/store_machine.js';
import { VirtualRuntime } from '../../../src/testing/simulated/virtual_runtime.js';
import { SimClock } from '../../sim/sim_clock.js';

const keyspace = 'default';
const writeIntervalMs = 40;
const waitMsMax = 300_000;

export interface SingleCopyOptions {
  /** The stores that run at first, of `stores` in all. The default is all. */
  readonly running?: number;
  readonly stores: number;
  readonly voters: number;
  readonly seed: number;
}

/** A simulated cluster with one shard, and a client that writes to it all the time. */
export class SingleCopy {
  readonly clock: SimClock;
  readonly cluster: MachineCluster;
  readonly admin: AdminClient;
  readonly shardId: number;
  readonly #kv: Kv;
  readonly #writing: Promise<void>;
  readonly #written: string[] = [];
  #isStopped = false;
  #writeStartedMs = 0;
  #longestMs = 0;

  static async start({ stores, running = stores, voters, seed }: SingleCopyOptions): Promise<SingleCopy> {
    const clock = new SimClock();
    const hooks = {
      log: (): void => undefined,
      unexpected: (error: Error): void => {
        throw error;
      },
    };
    const cluster = new MachineCluster(clock, { stores, placements: 1, clockDrift: 0, syncMs: 2 }, seed, hooks);
    for (const [at, machine] of cluster.stores.entries()) machine.labels = [{ key: 'host', value: `h${at}` }];
    for (const machine of [...cluster.placements, ...cluster.stores.slice(0, running)]) {
      machine.boot();
      await clock.resolve(machine.booted());
    }
    const admin = await clock.resolve(cluster.admin());
    await clock.resolve(admin.setSettings({ 'pause.balancing': true, 'pause.splits': true }));
    await cluster.createKeyspace(keyspace, { replicas: voters, splitKeys: [] });
    const runtime = new VirtualRuntime(clock, seed);
    const dial = cluster.net.rpc.dial('client', runtime);
    const kv = await clock.resolve(connect({ placement: cluster.environment.placementAddresses, runtime, dial }));
    await clock.resolve(kv.set('first', 0));
    return new SingleCopy(clock, cluster, admin, kv);
  }

  private constructor(clock: SimClock, cluster: MachineCluster, admin: AdminClient, kv: Kv) {
    this.clock = clock;
    this.cluster = cluster;
    this.admin = admin;
    this.#kv = kv;
    this.shardId = must(cluster.running().flatMap(({ store }) => [...store.replicas.machines()])[0], 'a shard').shardId;
    this.#writing = this.#write();
  }

  /** Each write reads its key when it is applied, so slow reads make a replica fall behind. */
  async #write(): Promise<void> {
    for (let count = 0; !this.#isStopped; count++) {
      const key = `key-${count}`;
      this.#writeStartedMs = this.clock.nowMs;
      try {
        await this.#kv.create(key, count);
        this.#written.push(key);
      } catch (error) {
        // The pause is measured, and a test that expects none fails on it.
        if (!(error instanceof SkerryError)) throw error;
      }
      this.#longestMs = Math.max(this.#longestMs, this.clock.nowMs - this.#writeStartedMs);
      this.#writeStartedMs = Infinity;
      await new Promise<void>((resolve) => this.clock.addTimer(writeIntervalMs, resolve));
    }
  }

  /** Returns the duration of the longest write since the last call, including one that is still waiting. */
  takeLongestPauseMs(): number {
    const longestMs = Math.max(this.#longestMs, this.clock.nowMs - this.#writeStartedMs);
    this.#longestMs = 0;
    return Math.round(longestMs);
  }

  /** The newest descriptor that a running store has applied. */
  get shard(): Shard {
    const shards = this.cluster.running().flatMap(({ store }) => store.replicas.machine(this.shardId)?.shard ?? []);
    return must(shards.sort((a, b) => (b.epoch?.confVer ?? 0) - (a.epoch?.confVer ?? 0))[0], 'a descriptor');
  }

  storesWith(role: ReplicaRole): number[] {
    return this.shard.replicas.filter((replica) => replica.role === role).map(({ storeId }) => storeId);
  }

  machine(storeId: number): StoreMachine {
    return must(this.cluster.stores[storeId - 1], 'a machine');
  }

  /** Whether the shard has this many voters and no other replica. */
  hasOnlyVoters(count: number): boolean {
    return this.shard.replicas.length === count && this.storesWith(ReplicaRole.VOTER).length === count;
  }

  async requireVoters(voters: number, rest: { learners?: { count: number }[] } = {}): Promise<void> {
    await this.clock.resolve(this.admin.setKeyspacePolicy(keyspace, { voters, ...rest }));
  }

  until(condition: () => boolean, what: string): Promise<void> {
    return this.clock.until(condition, what, waitMsMax);
  }

  /** Stops the writes and the cluster. Returns the acknowledged keys that cannot be read. */
  async finish(): Promise<string[]> {
    this.#isStopped = true;
    await this.clock.resolve(this.#writing);
    const entries = await this.clock.resolve(Promise.all(this.#written.map((key) => this.#kv.get(key))));
    for (const machine of [...this.cluster.stores, ...this.cluster.placements]) machine.kill();
    return this.#written.filter((_, at) => entries[at]?.revision === null);
  }
}
