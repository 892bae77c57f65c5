import type { LeaderWork } from '../../../placement/leader/leader_work.js';
import type { ShardRecord } from '../../../placement/state/state_records.js';
import { must } from '../../../src/base/assert.js';
import { Prng } from '../../../src/base/prng.js';
import { hasErrorCode } from '../../../src/client/errors.js';
import { type AdminClient, SkerryClient } from '../../../src/client/index.js';
import { ReplicaRole } from '../../../src/gen/skerry/v1/meta.js';
import { MachineCluster } from '../../../src/testing/machines/machine_cluster.js';
import type { StoreMachine } from '../../../src/testing/machines/store_machine.js';
import { VirtualRuntime } from '../../../src/testing/simulated/virtual_runtime.js';
import { parsePolicy } from '../../../src/tools/cli/placement_policy.js';
import { SimClock } from '../../sim/sim_clock.js';

export const keyspace = 'orders';
const mib = 1024 * 1024;
const machineCount = 8;
const prefixes = ['a', 'b', 'c', 'd', 'e', 'f'];
/** A shard takes about two seconds to copy, if it is alone. */
const valueBytes = 32 * 1024;
const valuesPerShard = 4;
const snapshotBytesPerS = 64 * 1024;
const traceLinesMax = 80;

export interface Policy {
  readonly voters: number;
  readonly onSsd: boolean;
  readonly learners: number;
}

/** A broken rule, with the events that led to it. */
export class Violation extends Error {}

/** Real stores and placement on virtual time, and what the administrator knows about them. */
export class FickleCluster {
  readonly clock = new SimClock();
  readonly prng: Prng;
  readonly machines: MachineCluster;
  /** What the run has covered. */
  readonly reached = new Set<string>();
  /** The stores that were declared safe to stop, and have not been stopped yet. */
  readonly declaredSafe = new Set<number>();
  /** When each store last began to run. */
  readonly startedAtMs = new Map<number, number>();
  /** The manual moves that placement accepted with a warning that they break the policy. */
  readonly warnedOperatorIds = new Set<number>();
  policy: Policy = { voters: 3, onSsd: false, learners: 0 };
  violation: Violation | null = null;
  readonly #trace: string[] = [];
  #admin: AdminClient | null = null;
  #client: SkerryClient | null = null;

  constructor(seed: number) {
    this.prng = new Prng(seed);
    // Slow syncs make the steps of an operator long enough for a request to fall between them.
    const shape = { stores: machineCount, placements: 1, clockDrift: 0, syncMs: 20 };
    const unexpected = (error: Error): void => this.report(`a process exited: ${error.stack ?? ''}`);
    this.machines = new MachineCluster(this.clock, shape, seed, { log: () => undefined, unexpected });
    for (const [at, machine] of this.machines.stores.entries()) {
      const disk = at < 3 || this.prng.random() < 0.5 ? 'ssd' : 'hdd';
      machine.labels = Object.entries({ disk, zone: `z${at % 3}` }).map(([key, value]) => ({ key, value }));
      Object.assign(this.machines.environment, { diskBytes: this.pick([32, 64, 64, 256, 2_048]) * mib });
      machine.loseDisk();
    }
  }

  async start(): Promise<void> {
    const { machines } = this;
    for (const machine of machines.placements) machine.boot();
    for (const machine of machines.stores.slice(0, this.prng.int(4, 5))) await this.boot(machine);
    await this.clock.advance(3_000);
    this.#admin = await this.run(machines.admin());
    const settings = { snapshot_bytes_per_second: snapshotBytesPerS, 'shards.per_store': 0 };
    await this.run(this.admin.setSettings(settings));
    await machines.createKeyspace(keyspace, { splitKeys: prefixes.slice(1) });
    const runtime = new VirtualRuntime(this.clock, 1);
    const connection = { placement: machines.environment.placementSeeds(), keyspace, runtime };
    this.#client = await this.run(
      SkerryClient.connect({ ...connection, dial: machines.net.rpc.dial('client', runtime) }),
    );
    for (const prefix of prefixes) {
      const keys = Array.from({ length: valuesPerShard }, (_, at) => `${prefix}${at}`);
      await this.run(Promise.all(keys.map((key) => this.client.set(key, Buffer.alloc(valueBytes)))));
    }
    await this.clock.advance(3_000);
  }

  close(): void {
    this.#admin?.close();
    this.#client?.close();
    for (const machine of [...this.machines.stores, ...this.machines.placements]) machine.kill();
  }

  get admin(): AdminClient {
    return must(this.#admin, 'an admin client');
  }

  get client(): SkerryClient {
    return must(this.#client, 'a client');
  }

  get work(): LeaderWork {
    return must(this.findWork(), 'a placement leader');
  }

  findWork(): LeaderWork | null {
    return this.machines.placements[0]?.member?.leading ?? null;
  }

  get shards(): ShardRecord[] {
    return [...this.work.view.state.shards.all()];
  }

  /** The stores that have joined and have not been removed. */
  listStores(matches: (storeId: number) => boolean = () => true): number[] {
    return this.work.view.state.stores
      .withoutTombstones()
      .map(({ storeId }) => storeId)
      .filter(matches);
  }

  findMachine(storeId: number): StoreMachine | undefined {
    return this.machines.stores.find((machine) => machine.storeId === storeId);
  }

  isRunning(storeId: number): boolean {
    return this.findMachine(storeId)?.state === 'running';
  }

  stateOf(storeId: number): string {
    return this.work.view.state.stores.get(storeId)?.state ?? 'tombstone';
  }

  /** Whether the store runs and is in service. */
  isUp(storeId: number): boolean {
    return this.isRunning(storeId) && this.stateOf(storeId) === 'up';
  }

  labelOf(storeId: number, name: 'disk' | 'zone'): string | undefined {
    return this.work.view.state.stores.get(storeId)?.labels.find(({ key }) => key === name)?.value;
  }

  mayVote(storeId: number): boolean {
    return !this.policy.onSsd || this.labelOf(storeId, 'disk') === 'ssd';
  }

  /** Whether both halves of the shard's configuration have a majority of running voters. */
  hasMajority({ replicas }: ShardRecord): boolean {
    return [ReplicaRole.INCOMING_VOTER, ReplicaRole.OUTGOING_VOTER].every((jointRole) => {
      const voters = replicas.filter(({ role }) => role === ReplicaRole.VOTER || role === jointRole);
      return 2 * voters.filter(({ storeId }) => this.isRunning(storeId)).length > voters.length;
    });
  }

  async boot(machine: StoreMachine): Promise<void> {
    machine.boot();
    await this.run(machine.booted());
    this.startedAtMs.set(machine.storeId, this.clock.nowMs);
  }

  async setPolicy(policy: Policy): Promise<void> {
    const { voters, onSsd, learners } = policy;
    const text = JSON.stringify({
      voters,
      ...(onSsd && { on: { disk: 'ssd' } }),
      ...(learners > 0 && { learners: [{ count: learners, on: { disk: 'hdd' } }] }),
    });
    if ((await this.request(`policy ${text}`, this.admin.setKeyspacePolicy(keyspace, parsePolicy(text)))) !== null)
      this.policy = policy;
  }

  run<T>(promise: Promise<T>): Promise<T> {
    return this.clock.resolve(promise, 120_000);
  }

  /** Returns null if placement rejects the request, which is an expected result of a random one. */
  async request<T>(what: string, promise: Promise<T>): Promise<T | null> {
    try {
      const result = await this.run(promise);
      this.log(what);
      return result;
    } catch (error) {
      const codes = ['ALREADY_EXISTS', 'OPERATOR_NOT_FOUND', 'SHARD_NOT_FOUND', 'INVALID_ARGUMENT'] as const;
      if (!hasErrorCode(error, 'FAILED_PRECONDITION', ...codes)) throw error;
      this.log(`${what} is rejected: ${error.message}`);
      return null;
    }
  }

  /** Returns whether the condition came true in time. */
  async waitFor(holds: () => boolean, maxMs: number, stepMs = 10): Promise<boolean> {
    for (const endMs = this.clock.nowMs + maxMs; this.clock.nowMs < endMs && this.violation === null;) {
      if (holds()) return true;
      await this.clock.advance(stepMs);
    }
    return holds();
  }

  /** Returns whether a time without operators came before the limit. */
  waitUntilStill(stillMs: number, maxMs: number): Promise<boolean> {
    const startMs = this.clock.nowMs;
    const { table } = this.work.planner;
    const countStillMs = (): number =>
      Math.min(this.clock.nowMs - startMs, this.work.view.nowMs - (table.history().at(-1)?.finishedAtMs ?? -Infinity));
    return this.waitFor(() => table.size === 0 && countStillMs() >= stillMs, maxMs, 1_000);
  }

  pick<T>(items: readonly T[]): T {
    return must(items[this.prng.nextU32() % items.length], 'an item');
  }

  log(event: string): void {
    this.#trace.push(`${(this.clock.nowMs / 1_000).toFixed(2)} ${event}`);
  }

  /** Records the first broken rule. The caller may be inside a server, so it does not throw. */
  report(problem: string): void {
    if (this.violation !== null) return;
    const work = this.findWork();
    const stores = work === null ? [] : this.listStores().map((storeId) => this.#describeStore(storeId));
    const layouts = work === null ? [] : this.shards.map(describeShard);
    const state = [JSON.stringify(this.policy), ...stores, ...layouts];
    this.violation = new Violation([problem, ...this.#trace.slice(-traceLinesMax), ...state].join('\n'));
  }

  #describeStore(storeId: number): string {
    const facts = [this.stateOf(storeId), this.labelOf(storeId, 'disk'), this.labelOf(storeId, 'zone')];
    return `store ${storeId}: ${facts.join(' ')}${this.isRunning(storeId) ? '' : ', stopped'}`;
  }
}

export function listHolders({ replicas }: ShardRecord, wanted?: ReplicaRole): number[] {
  return replicas.filter(({ role }) => (wanted ?? role) === role).map(({ storeId }) => storeId);
}

const roleMarks: Partial<Record<ReplicaRole, string>> = {
  [ReplicaRole.LEARNER]: 'l',
  [ReplicaRole.INCOMING_VOTER]: 'i',
  [ReplicaRole.OUTGOING_VOTER]: 'o',
};

export function describeShard({ shardId, replicas }: ShardRecord): string {
  const roles = replicas.map(({ storeId, role }) => `${storeId}${roleMarks[role] ?? ''}`);
  return `shard ${shardId} [${roles.join(' ')}]`;
}
