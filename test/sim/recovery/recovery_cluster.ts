import { applyPlacementRecovery, planPlacementRecovery } from '../../../placement/rebuild/rebuild_placement.js';
import { must } from '../../../src/base/assert.js';
import { type AdminClient, connect, type Kv, SkerryError } from '../../../src/client/index.js';
import type { Shard } from '../../../src/gen/skerry/v1/meta.js';
import { rangesOverlap } from '../../../src/model/encoded_key.js';
import type { Machine, Storage } from '../../../src/testing/machines/machine.js';
import { MachineCluster } from '../../../src/testing/machines/machine_cluster.js';
import type { PlacementMachine } from '../../../src/testing/machines/placement_machine.js';
import type { StoreMachine } from '../../../src/testing/machines/store_machine.js';
import { VirtualRuntime } from '../../../src/testing/simulated/virtual_runtime.js';
import type { ShardStateMachine } from '../../../store/shard/shard_state_machine.js';
import { printShard } from '../../support/print_shard.js';
import { SimClock } from '../sim_clock.js';
import { placementMigration } from '../../../src/migration/placement/index.js';

export type Plan = Awaited<ReturnType<AdminClient['planRecovery']>>;

/** Returns the code of a typed error, which is an expected result in a damaged cluster. */
export function toCode(error: unknown): string {
  if (error instanceof SkerryError) return error.code;
  throw error;
}

/** A simulated cluster with the procedures of docs/recovery.md. Its keyspace starts on stores 1 to 3. */
export class RecoveryCluster extends MachineCluster {
  /** The errors of servers that no disaster excuses. */
  readonly failures: string[] = [];
  readonly trace: string[] = [];
  #operator: AdminClient | null = null;

  static async start(seed: number, stores: number, splitKeys: string[]): Promise<RecoveryCluster> {
    const cluster: RecoveryCluster = new RecoveryCluster(
      new SimClock(),
      { stores, placements: 1, clockDrift: 0, syncMs: 2 },
      seed,
      {
        log: (event) => cluster.trace.push(`${cluster.clock.nowMs.toFixed(1)} ${event}`),
        unexpected: (error) => cluster.failures.push(error.stack ?? error.message),
      },
    );
    await cluster.boot(cluster.placement, ...cluster.stores.slice(0, 3));
    cluster.#operator = await cluster.run(cluster.admin());
    await cluster.run(
      cluster.operator.setSettings({ 'pause.balancing': true, 'pause.merges': true, store_down_ms: 1_800_000 }),
    );
    await cluster.createKeyspace('default', { replicas: 3, splitKeys });
    await cluster.boot(...cluster.stores.slice(3));
    await cluster.clock.advance(3_000);
    return cluster;
  }

  get operator(): AdminClient {
    return must(this.#operator, 'a started cluster');
  }

  get placement(): PlacementMachine {
    return must(this.placements[0], 'the placement member');
  }

  machine(storeId: number): StoreMachine {
    return must(this.stores[storeId - 1], 'a store');
  }

  replica(storeId: number, shardId: number): ShardStateMachine | undefined {
    return this.machine(storeId).store?.replicas.machine(shardId);
  }

  /** Returns placement's records, in key order. */
  listShards(): Shard[] {
    const { state } = must(this.placement.member, 'a running member');
    return [...state.shards.in(must(state.keyspaces.named('default'), 'the keyspace').keyspaceId)];
  }

  run<T>(promise: Promise<T>): Promise<T> {
    return this.clock.resolve(promise, 300_000);
  }

  async boot(...machines: Machine[]): Promise<void> {
    for (const machine of machines) {
      machine.boot();
      await this.run(machine.booted());
    }
  }

  newClient(): Promise<Kv> {
    const seed = this.prng.nextU32();
    const runtime = new VirtualRuntime(this.clock, seed);
    return this.run(
      connect({ placement: this.placementSeeds(), runtime, dial: this.net.rpc.dial(`client-${seed}`, runtime) }),
    );
  }

  /** Returns the values that a new client reads, or the codes of its errors. */
  async read(...keys: string[]): Promise<unknown[]> {
    const kv = await this.newClient();
    const values = await this.run(Promise.all(keys.map((key) => kv.get(key).then(({ value }) => value, toCode))));
    await this.run(kv.close());
    return values;
  }

  /** Restores all machines, starts the stores in the order of the images, and recovers placement. */
  async restore(images: ReadonlyMap<Machine, Storage>, startIntervalMs: number): Promise<void> {
    const { placement, environment } = this;
    this.operator.close();
    for (const machine of images.keys()) machine.kill();
    for (const [machine, image] of images) machine.restoreStorage(image);
    this.net.healAll();
    // The replica from the newest image may contradict the others, but no server may exit.
    environment.unexpected = (error): void => {
      if (this.trace.at(-1)?.endsWith(`exits: ${error.message}`) === true)
        this.failures.push(error.stack ?? error.message);
    };
    for (const machine of [...images.keys()].filter((one) => one !== placement)) {
      machine.acceptRestore = 'today';
      await this.boot(machine);
      await this.clock.advance(startIntervalMs);
    }
    placement.recovery = {
      run: async (runtime, found) => {
        const member = { memberId: placement.memberId, address: placement.name };
        const dial = this.net.rpc.dial(placement.name, runtime);
        const options = { runtime, migration: placementMigration, dial, seeds: [this.machine(1).name], found, member };
        return applyPlacementRecovery(options, (await planPlacementRecovery(options)).planId);
      },
      done: () => undefined,
    };
    await this.boot(placement);
    this.#operator = await this.run(this.admin());
  }

  plan(deadStoreIds: readonly number[]): Promise<Plan> {
    return this.run(this.operator.planRecovery(deadStoreIds));
  }

  /** Creates and applies one plan, and waits for its steps. */
  async recover(deadStoreIds: readonly number[]): Promise<Plan> {
    const plan = await this.plan(deadStoreIds);
    await this.run(this.operator.applyRecovery(deadStoreIds, plan.planId, plan.confirmation, { wait: true }));
    return plan;
  }

  /** Returns the shards that would respond to a read, according to the stores themselves. */
  listServing(): Shard[] {
    return this.running().flatMap(({ store: { replicas } }) =>
      [...replicas.machines()].flatMap((machine) => {
        const group = replicas.group(machine.shardId);
        const leads = group?.isLeader() === true && machine.applied.term === group.status().term;
        return leads && machine.findReadObstacle() === null ? [machine.shard] : [];
      }),
    );
  }

  /** Returns the pairs of shards that serve a common key. */
  listOverlaps(): string[] {
    const serving = this.listServing();
    return serving.flatMap((a) =>
      serving
        .filter((b) => a.shardId < b.shardId && rangesOverlap(a.startKey, a.endKey, b.startKey, b.endKey))
        .map((b) => `${a.shardId} and ${b.shardId}`),
    );
  }

  /** Describes all records and replicas, for the report of a failure. */
  describe(): string {
    const records =
      this.placement.member === null ? [] : this.listShards().map((shard) => `${printShard(shard)}: record`);
    const held = this.running().flatMap(({ store: { replicas } }) =>
      [...replicas.machines(), ...replicas.quarantined()].map(({ shard, replicaId, applied }) => {
        const status = replicas.group(shard.shardId)?.status();
        const raft =
          status && `term ${status.term}, leader ${status.leaderId}, applied ${applied.index} of ${status.lastIndex}`;
        return `${printShard(shard)}: ${replicaId}@${replicas.storeId} ${raft ?? 'quarantined'}`;
      }),
    );
    return [...records, ...held].sort().join('\n');
  }
}
