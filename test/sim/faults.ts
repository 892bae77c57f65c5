import { Prng } from '../../src/base/prng.js';
import type { AdminClient } from '../../src/client/index.js';
import { SkerryError } from '../../src/client/index.js';
import { ReplicaRole } from '../../src/gen/skerry/v1/meta.js';
import { isMerge } from '../../placement/operators/operator.js';
import type { ClockFaults } from './clock_faults.js';
import type { SimCluster } from './cluster.js';
import { DirectoryCopies } from './directory_copies.js';
import { flipBit } from './flip_bit.js';
import { mayLoseOne } from './data_loss_guard.js';
import { diskBytes, diskReserveBytes, type Machine } from '../../src/testing/machines/machine.js';
import { permuteAddresses } from './permute_addresses.js';
import { PlacementChanges } from './placement_changes.js';
import type { FaultName, Plan } from './plan.js';
import { faultNames, isPlacementFault } from './plan.js';
import type { Workload } from './workload.js';

const lateKeyspacesMax = 2;

/** Injects faults and administrative changes. Each step makes one random draw per kind. */
export class Faults {
  readonly counts = new Map<FaultName, number>();
  readonly copies: DirectoryCopies;
  readonly #cluster: SimCluster;
  readonly #plan: Plan;
  readonly #workload: Workload;
  readonly #prng: Prng;
  /** The random source that is used only for merges (plan.ts). */
  readonly #mergePrng: Prng;
  readonly #cancelPrng: Prng;
  readonly #keyspacePrng: Prng;
  readonly #addressPrng: Prng;
  readonly #permutationPrng: Prng;
  #lateKeyspaces = 0;
  readonly #sleepPrng: Prng;
  readonly #lossPrng: Prng;
  readonly #clockPrng: Prng;
  readonly #clocks: ClockFaults;
  /** The operators whose cancellation has been requested. */
  readonly #givenUp = new Set<number>();
  readonly #placement: PlacementChanges;
  #admin: AdminClient | null = null;
  /** The number of placement membership changes when the admin client last connected. */
  #adminAsOf = 0;
  #over = false;

  constructor(cluster: SimCluster, plan: Plan, workload: Workload, clocks: ClockFaults, prng: Prng) {
    this.#clocks = clocks;
    this.#cluster = cluster;
    this.#plan = plan;
    this.#workload = workload;
    this.#prng = prng;
    this.#mergePrng = new Prng(plan.mergeSeed);
    this.#cancelPrng = new Prng(plan.cancelSeed);
    this.#keyspacePrng = new Prng(plan.keyspaceSeed);
    this.#addressPrng = new Prng(plan.addressSeed);
    this.#permutationPrng = new Prng(plan.permutationSeed);
    this.#sleepPrng = new Prng(plan.sleepSeed);
    this.#lossPrng = new Prng(plan.lossSeed);
    this.#clockPrng = new Prng(plan.clockSeed);
    this.copies = new DirectoryCopies(cluster, plan);
    this.#placement = new PlacementChanges(cluster, plan.placementSeed);
  }

  async begin(): Promise<void> {
    for (const machine of this.#cluster.machines) machine.slowReadMs = this.#plan.readMs;
    await this.#cluster.clock.resolve(this.#connected());
  }

  /** Returns the admin client, reconnecting it after membership changes as an administrator would. */
  async #connected(): Promise<AdminClient> {
    const agreed = this.#placement.agreed + this.#cluster.placementRecoveries;
    if (this.#admin !== null && this.#adminAsOf === agreed) return this.#admin;
    const admin = await this.#cluster.admin();
    this.#admin?.close();
    this.#admin = admin;
    this.#adminAsOf = agreed;
    return admin;
  }

  step(): void {
    for (const name of faultNames) {
      if (!this.#drawOf(name).chance(this.#plan.rates[name])) continue;
      if (this[name]()) this.counts.set(name, (this.counts.get(name) ?? 0) + 1);
    }
  }

  #drawOf(name: FaultName): Pick<Prng, 'chance'> {
    if (name === 'merge') return this.#mergePrng;
    if (name === 'cancelMerge') return this.#cancelPrng;
    if (name === 'createKeyspace') return this.#keyspacePrng;
    if (name === 'copyAddress') return this.#addressPrng;
    if (name === 'permuteAddresses') return this.#permutationPrng;
    if (name === 'sleep') return this.#sleepPrng;
    if (name === 'losePackets') return this.#lossPrng;
    if (name === 'stepClock') return this.#clockPrng;
    if (name === 'restoreCopy' || name === 'startClone') return this.copies;
    return isPlacementFault(name) ? this.#placement : this.#prng;
  }

  /** Stops injecting faults and repairs the failures as an administrator would. */
  end(): void {
    this.#over = true;
    const { net, machines } = this.#cluster;
    this.#note('the faults end');
    this.copies.end();
    net.healAll();
    net.resetConditions();
    for (const machine of machines) {
      machine.slowSyncMs = 0;
      machine.slowReadMs = 0;
      machine.disk.totalBytes = diskBytes;
      machine.expectedFaults.delete('fullDisk');
      machine.resume();
      machine.boot();
    }
  }

  async cancelDrains(): Promise<void> {
    for (const { storeId } of this.#cluster.stores) if (storeId !== 0) await this.#undrain(storeId);
  }

  // Network faults.

  degradeNetwork(): boolean {
    const prng = this.#prng;
    const cluster = this.#cluster;
    const delayMs = [0.5, 5, 50][prng.int(0, 2)] ?? 0.5;
    const loss = prng.chance(0.5) ? 0.2 * prng.random() : 0;
    cluster.net.setConditions(delayMs, loss);
    this.#note(`network: up to ${delayMs} ms, ${(loss * 100).toFixed(1)}% lost`);
    return true;
  }

  losePackets(): boolean {
    const { machines, net } = this.#cluster;
    const { name } = this.#anyOf(machines, this.#lossPrng);
    const percent = this.#lossPrng.int(1, 20);
    net.setPacketLoss(name, percent / 100);
    this.#note(`${name} loses ${percent}% of its packets`);
    this.#later(this.#lossPrng.int(1_000, 10_000), () => net.setPacketLoss(name, 0));
    return true;
  }

  isolate(): boolean {
    const { machines, net } = this.#cluster;
    const { name } = this.#anyOf(machines);
    for (const other of machines) {
      if (other.name === name) continue;
      net.cut(name, other.name);
      net.cut(other.name, name);
    }
    this.#note(`${name} is isolated`);
    return true;
  }

  cutOneWay(): boolean {
    const { machines, net } = this.#cluster;
    const [from, to] = [this.#anyOf(machines), this.#anyOf(machines)];
    if (from === to) return false;
    net.cut(from.name, to.name);
    this.#note(`nothing passes from ${from.name} to ${to.name}`);
    return true;
  }

  /** Creates a partial partition between two machines that can both still reach all others. */
  cutPair(): boolean {
    const { machines, net } = this.#cluster;
    const [a, b] = [this.#anyOf(machines), this.#anyOf(machines)];
    if (a === b) return false;
    net.cut(a.name, b.name);
    net.cut(b.name, a.name);
    this.#note(`${a.name} and ${b.name} are cut off from each other`);
    return true;
  }

  heal(): boolean {
    if (this.#cluster.net.cutCount === 0) return false;
    this.#cluster.net.healAll();
    this.#note('the network heals');
    return true;
  }

  // Machine faults.

  powerCut(): boolean {
    const machine = this.#anyOf(this.#cluster.machines);
    if (machine.state === 'down') return false;
    machine.powerCut();
    this.#later(this.#prng.int(10, 4_000), () => machine.boot());
    return true;
  }

  /** Cuts the power of all stores simultaneously, so that unsynced data is lost everywhere. */
  outage(): boolean {
    const up = this.#cluster.stores.filter((machine) => machine.state !== 'down');
    for (const machine of up) {
      machine.powerCut();
      this.#later(this.#prng.int(10, 2_000), () => machine.boot());
    }
    return up.length > 0;
  }

  kill(): boolean {
    const machine = this.#anyOf(this.#cluster.machines);
    if (machine.state === 'down') return false;
    machine.kill();
    this.#later(this.#prng.int(10, 2_000), () => machine.boot());
    return true;
  }

  pause(): boolean {
    const machine = this.#anyOf(this.#cluster.machines);
    if (machine.state !== 'running') return false;
    machine.pause();
    this.#later(this.#prng.chance(0.5) ? this.#prng.int(50, 800) : this.#prng.int(800, 5_000), () => machine.resume());
    return true;
  }

  /** Suspends a machine, including its monotonic clock. Some stop all their clocks. */
  sleep(): boolean {
    const machine = this.#anyOf(this.#cluster.machines, this.#sleepPrng);
    if (machine.state !== 'running') return false;
    if (!this.#clocks.tryHalt(machine)) machine.sleep();
    this.#later(this.#sleepPrng.int(300, 5_000), () => machine.resume());
    return true;
  }

  stepClock(): boolean {
    return this.#clocks.step();
  }

  slowSync(): boolean {
    const machine = this.#anyOf(this.#cluster.machines);
    machine.slowSyncMs = [30, 300, 2_000][this.#prng.int(0, 2)] ?? 30;
    machine.slowReadMs = machine.slowSyncMs / 10;
    this.#note(`syncs of ${machine.name} take ${machine.slowSyncMs} ms and more, and reads a tenth of that`);
    this.#later(this.#prng.int(500, 6_000), () => {
      machine.slowSyncMs = 0;
      machine.slowReadMs = this.#plan.readMs;
    });
    return true;
  }

  failSync(): boolean {
    const machine = this.#anyOf(this.#cluster.machines);
    if (machine.state !== 'running') return false;
    this.#note(`the next sync of ${machine.name} fails`);
    machine.failNextSync();
    return true;
  }

  fullDisk(): boolean {
    const machine = this.#anyOf(this.#cluster.stores);
    if (machine.state !== 'running') return false;
    machine.expectedFaults.add('fullDisk');
    machine.disk.totalBytes = machine.disk.usedBytes() + Math.floor(diskReserveBytes / 2);
    this.#note(`the disk of ${machine.name} is full`);
    this.#later(this.#prng.int(2_000, 10_000), () => {
      machine.disk.totalBytes = diskBytes;
      machine.expectedFaults.delete('fullDisk');
    });
    return true;
  }

  /** Flips a bit in the Raft log of a stopped store. */
  flipBit(): boolean {
    const machine = this.#anyOf(this.#cluster.stores);
    if (machine.state !== 'running' || this.copies.isRunning || !mayLoseOne(this.#cluster)) return false;
    machine.powerCut();
    machine.expectedFaults.add('corruption');
    this.#cluster.corruptedStoreIds.add(machine.storeId);
    void flipBit(machine.disk, this.#prng).then((where) => {
      if (where === null) machine.expectedFaults.delete('corruption');
      else this.#note(`a bit of ${machine.name} flips: ${where}`);
      this.#later(this.#prng.int(10, 2_000), () => machine.boot());
    });
    return true;
  }

  loseDisk(): boolean {
    const machine = this.#anyOf(this.#cluster.stores);
    if (machine.state === 'booting' || this.copies.isRunning || !mayLoseOne(this.#cluster)) return false;
    machine.loseDisk();
    // No other disk may fail until these replicas are rebuilt. mayLoseOne() detects that they are missing.
    this.#later(this.#prng.int(10, 2_000), () => machine.boot());
    return true;
  }

  restoreCopy(): boolean {
    return this.copies.restore();
  }

  startClone(): boolean {
    return this.copies.clone();
  }

  /** Restarts some or all of the stores, the placement members or both at each other's addresses. */
  permuteAddresses(): boolean {
    if (this.copies.isRunning) return false;
    const prng = this.#permutationPrng;
    // A new member must first start at the address at which it was announced.
    const members = this.#cluster.placementMachines().filter(({ expectedFaults }) => !expectedFaults.has('joining'));
    const groups = [this.#cluster.stores, members]
      .filter(() => prng.chance(0.7))
      .map((all: readonly Machine[]) => (prng.chance(0.6) ? all : all.filter(() => prng.chance(0.7))))
      .filter((group) => group.length > 1);
    for (const machine of groups.flatMap((group) => permuteAddresses(group, prng))) {
      this.#note(`${machine.name} moves to ${machine.address}`);
      this.#later(prng.int(10, 2_000), () => machine.boot());
    }
    return groups.length > 0;
  }

  // Placement members.

  addMember(): boolean {
    return this.#placement.add();
  }

  removeMember(): boolean {
    return this.#placement.remove();
  }

  killPlacementLeader(): boolean {
    const machine = this.#placement.killLeader();
    if (machine !== null) this.#later(this.#placement.restartMs(), () => machine.boot());
    return machine !== null;
  }

  /** Starts a new store with a copy of another store's configuration, and stops it once that is detected. */
  copyAddress(): boolean {
    const { stores } = this.#cluster;
    const machine = stores[this.#addressPrng.int(0, stores.length - 1)];
    if (machine === undefined || machine.storeId === 0) return false;
    const { name, address } = machine;
    this.#note(`a new store comes with the address of ${name}`);
    this.#cluster.registerForeignStore(address).then(
      (problem) => this.#note(`the store with the address of ${name}: ${problem ?? 'is registered'}`),
      (error: unknown) =>
        this.#cluster.environment.unexpected(error instanceof Error ? error : new Error(String(error))),
    );
    return true;
  }

  // Clients.

  killClient(): boolean {
    this.#workload.killClient();
    return true;
  }

  // Administrative requests.

  transferLeader(): boolean {
    const shard = this.#anyShard();
    if (shard === null) return false;
    const { storeId } = this.#anyOf(shard.replicas);
    const { shardId } = shard;
    this.#ask(`leader of shard ${shardId} to store ${storeId}`, (admin) =>
      admin.transferLeader({ shardId, storeId, wait: false }),
    );
    return true;
  }

  /**
   * Creates a keyspace that receives no writes. Its shards have higher ids than the others, and are moved,
   * split and merged in the same way.
   */
  createKeyspace(): boolean {
    if (this.#lateKeyspaces === lateKeyspacesMax) return false;
    const name = `late-${++this.#lateKeyspaces}`;
    const shards = this.#keyspacePrng.int(1, 2);
    this.#ask(`keyspace ${name}`, (admin) => admin.createKeyspace(name, { shards, replicas: 3, wait: false }));
    return true;
  }

  split(): boolean {
    const shard = this.#anyShard();
    if (shard === null || this.#cluster.shards().length >= 12) return false;
    const toToken = ([first = 0, second = 0]: Uint8Array): number => first * 256 + second;
    const low = toToken(shard.startKey);
    const high = shard.endKey.length === 0 ? 65_536 : toToken(shard.endKey);
    const token = Math.floor((low + high) / 8) * 4;
    if (token <= low || token >= high) return false;
    const splitKey = Buffer.alloc(2);
    splitKey.writeUInt16BE(token, 0);
    const { shardId } = shard;
    this.#ask(`split of shard ${shardId} at ${token}`, (admin) => admin.splitShard({ shardId, splitKey, wait: false }));
    return true;
  }

  /** Merges two adjacent shards that are on the same stores, if there are any. */
  merge(): boolean {
    const shards = this.#cluster.shards();
    const storesOf = ({ replicas }: (typeof shards)[number]): string =>
      replicas
        .map((r) => r.storeId)
        .sort((a, b) => a - b)
        .join();
    const pairs = shards.flatMap((left, at) => {
      const right = shards[at + 1];
      const areAdjacent = right?.keyspaceId === left.keyspaceId;
      return right !== undefined && areAdjacent && storesOf(left) === storesOf(right)
        ? [[left.shardId, right.shardId] as const]
        : [];
    });
    const pair = pairs[this.#mergePrng.int(0, Math.max(0, pairs.length - 1))];
    if (pair === undefined) return false;
    const [shardId, targetShardId] = this.#mergePrng.chance(0.5) ? pair : [pair[1], pair[0]];
    this.#ask(`merge of shard ${shardId} into ${targetShardId}`, (admin) =>
      admin.mergeShards({ shardId, targetShardId, wait: false }),
    );
    return true;
  }

  /** Cancels a merge, usually at about the time when its stores execute it. */
  cancelMerge(): boolean {
    const running = this.#cluster.placementLeader()?.leading?.planner.table.running() ?? [];
    const merge = [...running].find(({ operatorId, plan }) => isMerge(plan) && !this.#givenUp.has(operatorId));
    if (merge === undefined) return false;
    const { operatorId, plan } = merge;
    this.#givenUp.add(operatorId);
    const cancel = (): void =>
      this.#ask(`end of operator ${operatorId}, the merge of shard ${plan.shardId}`, (admin) =>
        admin.cancelOperator(operatorId),
      );
    const delayMs = this.#cancelPrng.int(0, 120);
    if (this.#cancelPrng.chance(0.3)) this.#later(delayMs, cancel);
    else this.#whenBegun(plan.shardId, 500, () => this.#later(delayMs, cancel));
    return true;
  }

  /** Polls every 10 ms, at most `polls` times. */
  #whenBegun(shardId: number, polls: number, fn: () => void): void {
    const waits = this.#cluster.running().some(({ store }) => store.replicas.machine(shardId)?.isMerging === true);
    if (waits) fn();
    else if (polls > 0) this.#later(10, () => this.#whenBegun(shardId, polls - 1, fn));
  }

  moveReplica(): boolean {
    const shard = this.#anyShard();
    if (shard === null) return false;
    const from = this.#anyOf(shard.replicas.filter((r) => r.role === ReplicaRole.VOTER)).storeId;
    const free = this.#cluster.stores
      .map((m) => m.storeId)
      .filter((id) => !shard.replicas.some((r) => r.storeId === id));
    const to = free[this.#prng.int(0, Math.max(0, free.length - 1))];
    if (to === undefined || to === 0) return false;
    const { shardId } = shard;
    this.#ask(`replica of shard ${shardId} from store ${from} to ${to}`, (admin) =>
      admin.moveReplica({ shardId, fromStoreId: from, toStoreId: to, wait: false }),
    );
    return true;
  }

  /** Drains one store at a time, and cancels the drain later. */
  drain(): boolean {
    const { storeId } = this.#anyOf(this.#cluster.stores);
    if (storeId === 0 || this.#cluster.stores.length < 4) return false;
    this.#ask(`drain of store ${storeId}`, (admin) => admin.drainStore(storeId));
    this.#later(this.#prng.int(2_000, 8_000), () => {
      this.#ask(`end of the drain of store ${storeId}`, (admin) => admin.drainStore(storeId, { cancel: true }));
    });
    return true;
  }

  async #undrain(storeId: number): Promise<void> {
    const until = this.#cluster.clock.nowMs + 60_000;
    for (;;) {
      try {
        await this.#cluster.clock.resolve(
          this.#connected().then((admin) => admin.drainStore(storeId, { cancel: true })),
        );
        return;
      } catch (error) {
        // A completed drain has removed the store, so placement rejects the cancellation.
        if (error instanceof SkerryError && error.code === 'FAILED_PRECONDITION') return;
        if (!(error instanceof SkerryError) || this.#cluster.clock.nowMs > until) throw error;
        await this.#cluster.clock.advance(200);
      }
    }
  }

  #ask(what: string, call: (admin: AdminClient) => Promise<unknown>): void {
    this.#note(`asked for: ${what}`);
    this.#connected()
      .then(call)
      .then(
        () => this.#note(`begun: ${what}`),
        (error: unknown) => {
          if (!(error instanceof SkerryError)) throw error;
          this.#note(`refused: ${what}: ${error.code}`);
        },
      );
  }

  #anyShard(): ReturnType<SimCluster['shards']>[number] | null {
    const shards = this.#cluster.shards();
    return shards.length === 0 ? null : this.#anyOf(shards);
  }

  #anyOf<T>(list: readonly T[], prng = this.#prng): T {
    const found = list[prng.int(0, list.length - 1)];
    if (found === undefined) throw new Error('nothing to choose from');
    return found;
  }

  /** Schedules `fn` unless the fault phase has finished by then, because end() repairs everything. */
  #later(delayMs: number, fn: () => void): void {
    this.#cluster.clock.addTimer(delayMs, () => {
      if (!this.#over) fn();
    });
  }

  #note(event: string): void {
    this.#cluster.environment.log(event);
  }
}
