import { finish } from '../../../placement/paced_work.js';
import { placeInSteps } from '../../../placement/planning/initial_placement.js';
import { assert, must } from '../../../src/base/assert.js';
import { hashSplitKeys } from '../../../src/model/encoded_key.js';
import { silentLogger } from '../../../src/base/logger.js';
import { Prng } from '../../../src/base/prng.js';
import type { Label, Replica, Shard } from '../../../src/gen/skerry/v1/meta.js';
import { Partitioning, ReplicaRole } from '../../../src/gen/skerry/v1/meta.js';
import {
  type ChangeReplicas,
  type MergeShard,
  type SplitShard,
  type StoreCommand,
  StoreReport,
} from '../../../src/gen/skerry/v1/placement.js';
import { ClusterView } from '../../../placement/view/cluster_view.js';
import { LeaderTable } from '../../../placement/view/leader_table.js';
import {
  type MoveLimits,
  moveLimitsDefault,
  shardSizesDefault,
} from '../../../placement/planning/planning_settings.js';
import { IdPool } from '../../../placement/operators/id_pool.js';
import type { Operator } from '../../../placement/operators/operator.js';
import { Planner } from '../../../placement/planning/planner.js';
import { type PlacementRules, plainRules } from '../../../placement/planning/rules/placement_rules.js';
import { supportedVersions } from '../../../src/model/cluster_version.js';
import { ClusterState } from '../../../placement/state/cluster_state.js';
import { storeLoads } from '../../../placement/view/store_loads.js';
import { failedPrecondition, type TypedError } from '../../../src/model/wire_errors.js';
import { type Copy, advanceCopies } from './sim_copies.js';
import { fromKey, SimTraffic, toKey } from './sim_traffic.js';
import type { ShardRecord } from '../../../placement/state/state_records.js';

/** A simulated store, which has no data. */
export interface SimStore {
  readonly storeId: number;
  alive: boolean;
  capacityBytes: number;
  /** The bytes that it uses beside its replicas. If they are absent, it reports no disk usage. */
  baseBytes?: number;
  /** The p99 sync latency that its heartbeats report, in microseconds. */
  syncP99Us: number;
}

/** The size and load of a keyspace's shards, by their position. */
export interface ShardProfile {
  readonly bytes?: (at: number) => number;
  readonly readsPerS?: (at: number) => number;
  readonly writesPerS?: (at: number) => number;
  /** How many of the last stores of a placed shard hold learners. */
  readonly learners?: (at: number) => number;
  /** An ordered keyspace, which can split and merge. The cluster's `traffic` goes to it. */
  readonly isOrdered?: boolean;
}

interface SimShard {
  shard: Shard;
  leaderStoreId: number;
  term: number;
  /** Ticks until a learner has caught up, by replica id. */
  readonly catchingUp: Map<number, number>;
  /** Ticks since its leader's store died. */
  electionTicks: number;
  bytes: number;
  readsPerS: number;
  writesPerS: number;
}

const tickMs = 250;
const scheduleEveryTicks = 2;
const heartbeatEveryTicks = 4;
const catchUpTicks = 4;
/** The snapshot bytes that a store receives per tick. */
const snapshotBytesPerTick = 16 * 1024 * 1024;
const electionTicks = 8;

export interface SimOptions {
  readonly seed?: number;
  readonly limits?: MoveLimits;
  readonly storeDownMs?: number;
  /** Whether copies share the bandwidth of their stores. Otherwise each has a fixed rate. */
  readonly sharesBandwidth?: boolean;
  readonly timed?: (what: 'tick' | 'round', run: () => void) => void;
}

/** The real planner with simulated stores that execute its commands, on a clock that the test advances. */
export class SimCluster {
  readonly state = new ClusterState();
  readonly view: ClusterView;
  readonly planner: Planner;
  readonly finished: Operator[] = [];
  readonly stores = new Map<number, SimStore>();
  readonly shards = new Map<number, SimShard>();
  /** Shards with a replica that is catching up, and shards whose leader's store died. */
  readonly #catchingUp = new Set<SimShard>();
  readonly #leaderless = new Set<SimShard>();
  /** The number of leader transfers. */
  transfers = 0;
  /** When the last operator ran. */
  lastBusyMs = 0;
  /** The number of replicas created after the initial placement, by shard. */
  readonly arrivals = new Map<number, number>();
  /** The bytes of those replicas. */
  copiedBytes = 0;
  readonly traffic: SimTraffic;
  #copies: Copy[] | null;
  balancing = true;
  /**
   * Runs the checkers and schedulers only after a heartbeat or the end of an operator. In a small cluster, each of
   * their passes sees all shards, so the passes in between would mostly repeat it.
   */
  skipsIdlePasses = false;
  /** The planner's passes that have not seen the latest change. */
  readonly #duePasses = new Set<'tick' | 'round'>();
  readonly #timed: NonNullable<SimOptions['timed']>;
  readonly #random: Prng;
  readonly #inbox: { readonly storeId: number; readonly command: StoreCommand }[] = [];
  #ticks = 0;

  /** `options.timed` wraps each tick and round of the planner, so that a benchmark can time them. */
  constructor(options: SimOptions = {}) {
    this.state.restoreMeta({
      ...this.state.metaRecord,
      clusterVersion: { active: supportedVersions.max, required: supportedVersions.max },
    });
    this.#timed = options.timed ?? ((_what, run) => run());
    this.#random = new Prng(options.seed ?? 1);
    this.traffic = new SimTraffic(this, this.#random);
    this.#copies = options.sharesBandwidth === true ? [] : null;
    this.view = new ClusterView({
      state: () => this.state,
      leaders: new LeaderTable(),
      times: { storeDisconnectMs: 3_000, storeDownMs: options.storeDownMs ?? 10_000 },
      sinceMs: 0,
    });
    const ids = new IdPool((count) => ids.add(this.apply({ kind: 'allocateIds', count }), count));
    this.planner = new Planner({
      view: this.view,
      ids,
      limits: options.limits ?? moveLimitsDefault,
      logger: silentLogger,
      sizes: shardSizesDefault,
      balanceBlocker: () => (this.balancing ? null : { kind: 'switchedOff' }),
      send: (storeId, command) => this.#inbox.push({ storeId, command }),
      finished: (operator) => {
        this.finished.push(operator);
        this.#noteChange();
      },
    });
  }

  apply(command: Parameters<ClusterState['apply']>[0]): number {
    const outcome = this.state.apply(command);
    assert(outcome.ok, () => `refused: ${outcome.ok ? '' : outcome.error.message}`);
    const changes = this.state.takeChanges();
    for (const storeId of changes.stores) this.planner.storeChanged(storeId);
    for (const shardId of changes.shards) this.planner.shardChanged(shardId);
    return outcome.value;
  }

  addStore(labels: Record<string, string> = {}, capacityBytes = 1_000): number {
    const list: Label[] = Object.entries(labels).map(([key, value]) => ({ key, value }));
    const name = `store ${this.stores.size + 1}`;
    const storeId = this.apply({
      kind: 'registerStore',
      storeId: 0,
      address: name,
      labels: list,
      version: '',
      engine: 'sim',
      directoryId: name,
    });
    this.view.trackStore(storeId);
    this.stores.set(storeId, { storeId, alive: true, capacityBytes, syncP99Us: 0 });
    this.#heartbeat(must(this.stores.get(storeId), 'the store'));
    return storeId;
  }

  /** `replicas` is a number of voters, or a policy. Returns the keyspace's id. */
  createKeyspace(shards: number, replicas: number | PlacementRules = 3, profile: ShardProfile = {}): number {
    const loads = [...storeLoads(this.view, this.planner.table).values()];
    const rules = typeof replicas === 'number' ? plainRules(replicas) : replicas;
    const placed = must(finish(placeInSteps({ seed: 'sim', shards, rules, loads })), 'enough stores');
    const keyspaceId = this.createPlacedKeyspace(placed, profile);
    if (typeof replicas !== 'number') this.apply({ kind: 'setKeyspaceRules', keyspaceId, rules });
    return keyspaceId;
  }

  /** Creates a keyspace with one shard for each list of store ids, whose first store leads. */
  createPlacedKeyspace(placed: readonly number[][], profile: ShardProfile = {}): number {
    const shards = placed.length;
    const replicaCount = must(placed[0], 'a shard').length;
    const keyspaceId = this.apply({
      kind: 'createKeyspace',
      name: `sim-${this.shards.size}`,
      partitioning: profile.isOrdered === true ? Partitioning.RANGE : Partitioning.HASH,
      replicaCount,
      initialShards: shards,
    });
    const starts = profile.isOrdered === true ? placed.map((_, at) => toKey(at / shards)) : hashSplitKeys(shards);
    const plans = starts.map((startKey, i) => ({
      startKey,
      endKey: starts[i + 1] ?? Buffer.alloc(0),
      storeIds: placed[i] ?? [],
    }));
    this.apply({ kind: 'addShards', keyspaceId, shards: plans });
    this.apply({ kind: 'markKeyspaceReady', keyspaceId });
    let at = 0;
    for (const created of [...this.state.shards.in(keyspaceId)]) {
      const shard = this.#demote(created, profile.learners?.(at) ?? 0);
      const made: SimShard = {
        shard,
        leaderStoreId: must(shard.replicas[0], 'a replica').storeId,
        term: 6,
        catchingUp: new Map(),
        electionTicks: 0,
        bytes: profile.bytes?.(at) ?? 0,
        readsPerS: profile.readsPerS?.(at) ?? 0,
        writesPerS: profile.writesPerS?.(at) ?? 0,
      };
      at++;
      this.shards.set(shard.shardId, made);
      this.#report(made);
    }
    return keyspaceId;
  }

  #demote(shard: ShardRecord, learners: number): Shard {
    if (learners === 0) return shard;
    const voters = shard.replicas.length - learners;
    const replicas = shard.replicas.map((r, at) => (at < voters ? r : { ...r, role: ReplicaRole.LEARNER }));
    const demoted = { ...shard, replicas, epoch: { ...shard.epoch, confVer: shard.epoch.confVer + 1 } };
    this.apply({ kind: 'updateShards', shards: [demoted] });
    return demoted;
  }

  /** Stops the store and all of its replicas. */
  kill(storeId: number): void {
    must(this.stores.get(storeId), 'the store').alive = false;
    this.view.sessionEnded(storeId);
    for (const shardId of this.view.leaders.ledBy(storeId)) {
      this.#leaderless.add(must(this.shards.get(shardId), 'the shard'));
    }
  }

  /** Restarts the store with its data. */
  revive(storeId: number): void {
    must(this.stores.get(storeId), 'the store').alive = true;
  }

  /** Makes the store the leader of all of its shards, as after an outage of the other stores. */
  leadAll(storeId: number): void {
    for (const sim of this.shards.values()) {
      if (sim.leaderStoreId !== storeId && sim.shard.replicas.some((r) => r.storeId === storeId))
        this.#lead(sim, storeId);
    }
  }

  get nowMs(): number {
    return this.#ticks * tickMs;
  }

  /** Advances the clock by a number of ticks of 250 ms. */
  run(ticks: number): void {
    for (let i = 0; i < ticks; i++) this.#tick();
  }

  /** Lets time pass without running the planner. Stopped stores are down afterwards. */
  skip(ms: number): void {
    this.#ticks += ms / tickMs;
    this.view.discountStall(ms);
    for (const endMs = this.nowMs + this.view.times.storeDownMs; this.nowMs <= endMs;) {
      this.#ticks += heartbeatEveryTicks;
      this.view.setTime(this.nowMs);
      for (const store of this.stores.values()) if (store.alive) this.#heartbeat(store);
    }
  }

  /**
   * Runs until there has been no operator for `quietTicks`. Returns the number of ticks, or -1 on timeout.
   */
  runUntilQuiet(ticksMax: number, quietTicks = 40): number {
    let quiet = 0;
    for (let i = 0; i < ticksMax; i++) {
      this.#tick();
      quiet = this.planner.table.size === 0 ? quiet + 1 : 0;
      if (quiet === quietTicks) return i;
    }
    return -1;
  }

  replicasPerStore(): Map<number, number> {
    return new Map([...this.stores.keys()].map((id) => [id, this.state.shards.idsOn(id).size]));
  }

  leadersPerStore(): Map<number, number> {
    return new Map([...this.stores.keys()].map((id) => [id, this.view.leaders.countOn(id)]));
  }

  #tick(): void {
    this.#ticks++;
    this.view.setTime(this.#ticks * tickMs);
    if (this.#ticks % heartbeatEveryTicks === 0) {
      for (const store of this.stores.values()) if (store.alive) this.#heartbeat(store);
    }
    if (this.#ticks % heartbeatEveryTicks === 0 && this.traffic.range !== null) this.#measureTraffic();
    if (this.#copies !== null) this.#copies = advanceCopies(this.#copies, tickMs);
    this.view.expireHeldLoads();
    const commands = this.#inbox.splice(0);
    for (const { storeId, command } of commands) this.#execute(storeId, command);
    for (const sim of this.#leaderless) this.#elect(sim);
    for (const sim of this.#catchingUp) this.#catchUp(sim);
    this.#timed('tick', () => {
      finish(this.planner.controller.tick());
      if (this.#takePass('tick')) finish(this.planner.checkShards());
    });
    if (this.#ticks % scheduleEveryTicks === 0 && this.#takePass('round'))
      this.#timed('round', () => finish(this.planner.schedule()));
    if (this.planner.table.size > 0) this.lastBusyMs = this.nowMs;
  }

  #noteChange(): void {
    this.#duePasses.add('tick').add('round');
  }

  #takePass(pass: 'tick' | 'round'): boolean {
    return this.#duePasses.delete(pass) || !this.skipsIdlePasses;
  }

  #heartbeat(store: SimStore): void {
    this.#noteChange();
    const { capacityBytes, syncP99Us: fsyncP99Us } = store;
    const usedBytes = store.baseBytes === undefined ? 0 : store.baseBytes + this.view.usage.on(store.storeId).bytes;
    const report = {
      capacityBytes,
      usedBytes,
      fsyncP99Us,
      splitsByLoad: true,
      reportIntervalMs: heartbeatEveryTicks * tickMs,
    };
    this.view.storeHeartbeat(store.storeId, { ...StoreReport.create(), ...report });
  }

  #measureTraffic(): void {
    for (const sim of this.shards.values()) {
      const load = this.traffic.measure(sim.shard);
      if (load !== null) this.#report(Object.assign(sim, load));
    }
  }

  #isAlive(storeId: number): boolean {
    return this.stores.get(storeId)?.alive === true;
  }

  #elect(sim: SimShard): void {
    if (this.#isAlive(sim.leaderStoreId)) {
      this.#leaderless.delete(sim);
      return;
    }
    if (++sim.electionTicks < electionTicks || !this.#hasQuorum(sim)) return;
    const successors = sim.shard.replicas.filter((r) => r.role === ReplicaRole.VOTER && this.#isAlive(r.storeId));
    const successor = successors[this.#random.int(0, successors.length - 1)];
    if (successor === undefined) return;
    this.#leaderless.delete(sim);
    this.#lead(sim, successor.storeId);
  }

  #catchUp(sim: SimShard): void {
    if (!this.#isAlive(sim.leaderStoreId)) return;
    for (const [replicaId, left] of sim.catchingUp) {
      const storeId = sim.shard.replicas.find((r) => r.replicaId === replicaId)?.storeId;
      if (storeId !== undefined && !this.#isAlive(storeId)) continue;
      if (left > 1) {
        sim.catchingUp.set(replicaId, left - 1);
        continue;
      }
      sim.catchingUp.delete(replicaId);
      this.#report(sim);
    }
    if (sim.catchingUp.size === 0) this.#catchingUp.delete(sim);
  }

  #hasQuorum(sim: SimShard): boolean {
    return [ReplicaRole.INCOMING_VOTER, ReplicaRole.OUTGOING_VOTER].every((jointRole) => {
      const voters = sim.shard.replicas.filter(({ role }) => role === ReplicaRole.VOTER || role === jointRole);
      return voters.filter((r) => this.#isAlive(r.storeId)).length * 2 > voters.length;
    });
  }

  #lead(sim: SimShard, storeId: number): void {
    sim.leaderStoreId = storeId;
    sim.term++;
    sim.electionTicks = 0;
    if (this.traffic.forget(sim.shard.shardId)) Object.assign(sim, { readsPerS: 0, writesPerS: 0 });
    this.#report(sim);
  }

  #execute(storeId: number, { commandId, command }: StoreCommand): void {
    if (!this.#isAlive(storeId)) return;
    assert(command !== undefined, 'a command');
    let error: TypedError | undefined;
    if (command.$case === 'splitShard') error = this.#split(command.value);
    else if (command.$case === 'mergeShard') this.#merge(command.value);
    else if (command.$case === 'transferLeader') {
      const sim = must(this.shards.get(command.value.shardId), 'the shard');
      const successor = sim.shard.replicas.find((r) => r.replicaId === command.value.toReplicaId);
      if (sim.leaderStoreId === storeId && successor !== undefined && this.#isAlive(successor.storeId)) {
        this.transfers++;
        this.#lead(sim, successor.storeId);
      }
    } else if (command.$case === 'changeReplicas') {
      const sim = must(this.shards.get(command.value.shardId), 'the shard');
      const sameEpoch = sim.shard.epoch?.confVer === command.value.epoch?.confVer;
      if (sim.leaderStoreId === storeId && sameEpoch && this.#hasQuorum(sim)) this.#change(sim, command.value);
    }
    this.planner.controller.commandResult(commandId, error);
  }

  #split({ shardId, epoch, byLoad, into, splitKey }: SplitShard): TypedError | undefined {
    const sim = must(this.shards.get(shardId), 'the shard');
    const { shard, bytes } = sim;
    if (shard.partitioning !== Partitioning.RANGE || shard.epoch?.version !== epoch?.version) return undefined;
    const [from, to] = [fromKey(shard.startKey, 0), fromKey(shard.endKey, 1)];
    const chosen = splitKey.length > 0 ? Buffer.from(splitKey) : toKey((from + to) / 2);
    const key = byLoad === true ? this.traffic.findSplitKey(shard) : chosen;
    if (key === null) return failedPrecondition('LOAD_NOT_DIVISIBLE');
    const { shardId: newShardId, replicaIds } = must(into, 'the ids of the new shard');
    const { confVer, version } = must(shard.epoch, 'an epoch');
    sim.shard = { ...shard, endKey: key, epoch: { confVer, version: version + 1 } };
    sim.bytes = Math.round((bytes * (fromKey(key, 0) - from)) / (to - from));
    const replicas = shard.replicas.map((r, at) => ({ ...r, replicaId: must(replicaIds[at], 'a replica id') }));
    const right: SimShard = {
      ...sim,
      shard: { ...sim.shard, shardId: newShardId, startKey: key, endKey: shard.endKey, replicas },
      catchingUp: new Map(),
      bytes: bytes - sim.bytes,
      readsPerS: 0,
      writesPerS: 0,
    };
    this.shards.set(newShardId, right);
    this.apply({ kind: 'updateShards', shards: [sim.shard, right.shard] });
    for (const half of [sim, right]) this.#report(half);
    return undefined;
  }

  #merge({ shardId, targetShardId }: MergeShard): void {
    const [source, target] = [this.shards.get(shardId), this.shards.get(targetShardId)];
    if (source === undefined || target === undefined) return;
    const [left, right] =
      Buffer.compare(source.shard.startKey, target.shard.startKey) < 0 ? [source, target] : [target, source];
    const [ours, theirs] = [must(source.shard.epoch, 'an epoch'), must(target.shard.epoch, 'an epoch')];
    const epoch = { ...theirs, version: Math.max(ours.version, theirs.version) + 1 };
    const merge = { into: undefined, merged: [{ shardId, version: epoch.version }] };
    target.shard = { ...target.shard, startKey: left.shard.startKey, endKey: right.shard.endKey, epoch, merge };
    target.bytes += source.bytes;
    this.shards.delete(shardId);
    this.apply({ kind: 'updateShards', shards: [target.shard] });
    this.view.forgetShard(shardId);
    this.planner.shardRemoved(shardId);
    this.#report(target);
  }

  #change(sim: SimShard, change: ChangeReplicas): void {
    const replicas = change.changes.length === 0 ? leaveJoint(sim.shard.replicas) : this.#changed(sim, change);
    const epoch = must(sim.shard.epoch, 'an epoch');
    sim.shard = { ...sim.shard, replicas, epoch: { ...epoch, confVer: epoch.confVer + 1 } };
    this.apply({ kind: 'updateShards', shards: [sim.shard] });
    if (!replicas.some((r) => r.storeId === sim.leaderStoreId)) {
      const successor = must(
        replicas.find((r) => r.role === ReplicaRole.VOTER && this.#isAlive(r.storeId)),
        'an successor',
      );
      this.#lead(sim, successor.storeId);
    }
    this.#report(sim);
  }

  #changed(sim: SimShard, { changes, joint }: ChangeReplicas): Replica[] {
    const replicas = sim.shard.replicas.map((r) => ({ ...r }));
    for (const { role, replicaId, storeId } of changes) {
      const at = replicas.findIndex((r) => r.replicaId === replicaId);
      const present = replicas[at];
      if (role === ReplicaRole.UNSPECIFIED) {
        if (joint && present !== undefined) present.role = ReplicaRole.OUTGOING_VOTER;
        else if (at !== -1) replicas.splice(at, 1);
      } else if (present === undefined) {
        replicas.push({ replicaId, storeId, role });
        const ticks = this.#copies === null ? catchUpTicks + Math.ceil(sim.bytes / snapshotBytesPerTick) : Infinity;
        sim.catchingUp.set(replicaId, ticks);
        const arrived = (): void => void sim.catchingUp.set(replicaId, 1);
        this.#copies?.push({ from: sim.leaderStoreId, to: storeId, bytesLeft: sim.bytes, arrived });
        this.copiedBytes += sim.bytes;
        this.#catchingUp.add(sim);
        this.arrivals.set(sim.shard.shardId, (this.arrivals.get(sim.shard.shardId) ?? 0) + 1);
      } else {
        present.role = joint ? ReplicaRole.INCOMING_VOTER : role;
      }
    }
    return replicas;
  }

  #report(sim: SimShard): void {
    const leader = must(
      sim.shard.replicas.find((r) => r.storeId === sim.leaderStoreId),
      'the leader',
    );
    this.view.shardReport(sim.leaderStoreId, {
      shard: sim.shard,
      leaderReplicaId: leader.replicaId,
      term: sim.term,
      progress: sim.shard.replicas.map((r) => ({
        replicaId: r.replicaId,
        down: false,
        pending: sim.catchingUp.has(r.replicaId),
        matchIndex: 0,
      })),
      approximateBytes: sim.bytes,
      approximateKeys: 0,
      sizeKnown: true,
      readsPerS: sim.readsPerS,
      writesPerS: sim.writesPerS,
    });
    this.planner.shardChanged(sim.shard.shardId);
  }
}

function leaveJoint(replicas: readonly Replica[]): Replica[] {
  return replicas
    .filter((r) => r.role !== ReplicaRole.OUTGOING_VOTER)
    .map((r) => (r.role === ReplicaRole.INCOMING_VOTER ? { ...r, role: ReplicaRole.VOTER } : r));
}
