import { inspect } from 'node:util';
import { must } from '../../src/base/assert.js';
import { Prng } from '../../src/base/prng.js';
import { type AdminClient, type KeyspacePolicy, type PolicyRange, SkerryError } from '../../src/client/index.js';
import type { LabelRule, ReplicaOverride } from '../../src/gen/skerry/v1/admin.js';
import { ReplicaRole, type Shard } from '../../src/gen/skerry/v1/meta.js';
import { endOfPrefix, inRange } from '../../src/model/encoded_key.js';
import { plainRules } from '../../placement/planning/rules/placement_rules.js';
import type { SimCluster } from './cluster.js';
import type { Plan } from './plan.js';
import { LivenessError, SafetyError } from './verdict.js';
import { keyspaceName } from './workload.js';

/** The prefixes that may get rules. They divide the workload's keys, and some contain others. */
const prefixes = ['k', 'key-', 'key-1', 'key-2', 'odd-', 'odd-1', 'odd-3'];
/** The virtual time that placement has to meet the rules after the faults. */
const settleMs = 120_000;
/** The other checks assume that a shard survives the loss of one store. */
const votersMin = 3;

interface Span {
  readonly startKey: Uint8Array;
  readonly endKey: Uint8Array;
}

/** An acknowledged change of the overrides. */
interface Acknowledged extends Span {
  /** The numbers of voters that its override may have, where 0 means none. */
  readonly voters: readonly number[];
}

/** What the administrator has requested for one key. */
interface Wanted {
  readonly voters: number;
  readonly on: readonly LabelRule[];
  readonly leaderOn: readonly LabelRule[];
  readonly learnerStoreIds: readonly number[];
}

/**
 * An administrator who changes the keyspace's policy and its ranges, adds and removes replicas, and removes
 * overrides, while the faults split and merge shards and kill leaders. One seed in three has one.
 *
 * After the faults, every acknowledged change must still be recorded, and every key must get the replicas
 * that were requested. The rules are resolved here, key by key, without the product's code. Then all rules
 * are removed, and the usual check of convergence expects three voters again.
 */
export class RangeRules {
  readonly #cluster: SimCluster;
  readonly #isOrdered: boolean;
  readonly #isActive: boolean;
  readonly #prng: Prng;
  /** The last acknowledged policy. */
  #policy: KeyspacePolicy = plainRules(votersMin);
  /** The policies whose outcome is unknown. Such a request may still arrive at any time. */
  readonly #unanswered: KeyspacePolicy[] = [];
  /** Newest first. */
  readonly #acknowledged: Acknowledged[] = [];
  /** The keys that a change with an unknown outcome may have affected. */
  readonly #doubted: Span[] = [];
  readonly #doubtedShardIds = new Set<number>();
  #admin: AdminClient | null = null;
  #lane: Promise<void> = Promise.resolve();
  #isStopped = false;

  constructor(cluster: SimCluster, plan: Plan, seed: number, isAllowed: boolean) {
    this.#cluster = cluster;
    this.#isOrdered = plan.isOrdered;
    // A recovery of placement may lose the latest changes.
    this.#isActive = isAllowed && seed % 3 === 2 && plan.placementLosses === 0;
    this.#prng = new Prng(seed * 48_271 + 86);
    if (!this.#isActive) return;
    for (const [at, machine] of cluster.stores.entries()) {
      const disk = at < Math.max(votersMin, cluster.stores.length - 1) ? 'ssd' : 'hdd';
      machine.labels = [...machine.labels, { key: 'disk', value: disk }, { key: 'number', value: `${at}` }];
    }
  }

  start(): void {
    if (!this.#isActive) return;
    this.#lane = this.#run();
    // finish() rethrows the error.
    this.#lane.catch(() => (this.#isStopped = true));
  }

  /** Call it when the faults have ended. */
  async finish(observe: () => void): Promise<void> {
    if (!this.#isActive) return;
    const { clock } = this.#cluster;
    this.#isStopped = true;
    await clock.resolve(this.#lane);
    const until = async (findProblem: (admin: AdminClient) => Promise<string | null>): Promise<void> => {
      for (const untilMs = clock.nowMs + settleMs; ;) {
        observe();
        const outcome = await clock.resolve(this.#attempt(findProblem));
        if (outcome === null) return;
        const problem = typeof outcome === 'string' ? outcome : outcome.message;
        if (clock.nowMs >= untilMs)
          throw new LivenessError(`rules are not met: ${problem}\n${this.#cluster.describe()}`);
        await clock.advance(250);
      }
    };
    await until((admin) => this.#findProblem(admin));
    this.#note(`every key has its replicas, after ${this.#acknowledged.length} acknowledged changes of overrides`);
    await until(async (admin) => {
      await admin.setKeyspacePolicy(keyspaceName, { ...plainRules(votersMin), ranges: [] });
      await admin.removeReplicaOverrides(keyspaceName, { all: true });
      return null;
    });
    this.#admin?.close();
  }

  async #run(): Promise<void> {
    while (!this.#isStopped) {
      const choice = this.#prng.int(0, 9);
      await this.#attempt((admin) => {
        if (choice < 3) return this.#setPolicy(admin);
        return choice < 9 ? this.#changeReplica(admin) : this.#removeOverride(admin);
      });
      await new Promise<void>((resolve) => this.#cluster.clock.addTimer(this.#prng.int(100, 1_500), resolve));
    }
  }

  async #attempt<T>(use: (admin: AdminClient) => Promise<T>): Promise<T | SkerryError> {
    try {
      return await use((this.#admin ??= await this.#cluster.admin(undefined, 20_000)));
    } catch (error) {
      if (!(error instanceof SkerryError) || error.code === 'INVALID_ARGUMENT') throw error;
      this.#note(`failed: ${error.code}`);
      // The members that this client knows may all have been removed.
      if (error.code === 'PLACEMENT_UNAVAILABLE') {
        this.#admin?.close();
        this.#admin = null;
      }
      return error;
    }
  }

  async #setPolicy(admin: AdminClient): Promise<void> {
    const prng = this.#prng;
    const stores = this.#cluster.stores.length;
    const drawRules = (): PolicyRange => {
      const kind = prng.int(0, 2);
      if (kind === 0) return { voters: prng.int(votersMin, stores), votersOn: [] };
      if (kind === 1) return { voters: votersMin, votersOn: [{ key: 'disk', values: ['ssd'] }] };
      return { leaderOn: [{ key: 'number', values: [`${prng.int(0, votersMin - 1)}`] }] };
    };
    const chosen = this.#isOrdered ? prefixes.filter(() => prng.chance(0.3)) : [];
    const ranges = chosen.map((prefix) => ({ prefix: Buffer.from(prefix), ...drawRules() }));
    const policy = { ...plainRules(prng.chance(0.7) ? votersMin : prng.int(votersMin, stores)), ranges };
    this.#note(`policy ${describePolicy(policy)}`);
    // Even an acknowledged call may have had an earlier attempt that is still on its way.
    const startMs = this.#cluster.clock.nowMs;
    this.#unanswered.push(policy);
    await admin.setKeyspacePolicy(keyspaceName, policy);
    if (this.#cluster.clock.nowMs - startMs < 1_000) this.#unanswered.pop();
    this.#policy = policy;
  }

  async #changeReplica(admin: AdminClient): Promise<void> {
    const shard = this.#anyShard();
    const storeId = this.#cluster.stores[this.#prng.int(0, this.#cluster.stores.length - 1)]?.storeId ?? 0;
    if (shard === undefined || storeId === 0) return;
    const { shardId } = shard;
    const role = shard.replicas.find((replica) => replica.storeId === storeId)?.role;
    const voters = storesWith(shard, ReplicaRole.VOTER).length;
    if (role === ReplicaRole.VOTER && voters <= votersMin) return;
    const learner = role === undefined && this.#prng.chance(0.3);
    const isRemoval = role === ReplicaRole.VOTER || (role === ReplicaRole.LEARNER && this.#prng.chance(0.5));
    this.#note(
      `${isRemoval ? 'remove' : 'add'} a ${learner ? 'learner' : 'replica'} of shard ${shardId} on store ${storeId}`,
    );
    const request = { shardId, storeId, wait: true };
    const operator = await this.#track(shard, () =>
      isRemoval ? admin.removeReplica(request) : admin.addReplica({ ...request, learner }),
    );
    // The operator may have waited for another one, which changed the shard. Each step raises `confVer` once.
    const after = this.#shards().find((one) => one.shardId === shardId);
    const steps = role === undefined && !learner ? 2 : 1;
    const isExact =
      after?.epoch?.version === shard.epoch?.version && after?.epoch?.confVer === (shard.epoch?.confVer ?? 0) + steps;
    if (operator.state !== 'success' || after === undefined || !isExact) this.#doubt(shardId, shard);
    else if (!learner && !(isRemoval && role === ReplicaRole.LEARNER)) {
      const count = voters + (isRemoval ? -1 : 1);
      const isUsual = [this.#policy, ...this.#unanswered].some(
        (one) => resolve(one, [], shard.startKey).voters === count,
      );
      this.#acknowledged.unshift({ ...shard, voters: isUsual ? [count, 0] : [count] });
    }
  }

  async #removeOverride(admin: AdminClient): Promise<void> {
    const shard = this.#anyShard();
    if (shard === undefined) return;
    const { shardId } = shard;
    this.#note(`remove the override of shard ${shardId}`);
    await this.#track(shard, () => admin.removeReplicaOverrides(keyspaceName, { shardId }));
    const after = this.#shards().find((one) => one.shardId === shardId);
    if (after?.epoch?.version === shard.epoch?.version) this.#acknowledged.unshift({ ...shard, voters: [0] });
    else this.#doubt(shardId, shard);
  }

  /** Even a rejection leaves the outcome open, because it may be the response to a retry. */
  async #track<T>(shard: Shard, change: () => Promise<T>): Promise<T> {
    try {
      return await change();
    } catch (error) {
      this.#doubt(shard.shardId, shard);
      throw error;
    }
  }

  /** The change may arrive later, when the shard has grown by merges. */
  #doubt(shardId: number, before: Span): void {
    this.#doubted.push(before);
    if (this.#doubtedShardIds.has(shardId)) return;
    this.#doubtedShardIds.add(shardId);
    const follow = (version: number): void => {
      const shard = this.#shards().find((one) => one.shardId === shardId);
      if (shard === undefined) return;
      if (shard.epoch?.version !== version) this.#doubted.push(shard);
      if (!this.#isStopped) this.#cluster.clock.addTimer(20, () => follow(shard.epoch?.version ?? 0));
    };
    follow(0);
  }

  /** Returns what placement has yet to do. @throws SafetyError if it has lost an acknowledged change */
  async #findProblem(admin: AdminClient): Promise<string | null> {
    const running = (await admin.listOperators()).find(({ reason }) => reason === 'requested by an administrator');
    if (running !== undefined) return `operator ${running.operatorId} runs`;
    const policy = await admin.getKeyspacePolicy(keyspaceName);
    if (![this.#policy, ...this.#unanswered].some((one) => describePolicy(one) === describePolicy(policy)))
      throw new SafetyError(`the policy is ${describePolicy(policy)}, not ${describePolicy(this.#policy)}`);
    const overrides = await admin.listReplicaOverrides(keyspaceName);
    const stores = (await admin.listStores()).filter(({ storeId }) => this.#isUsable(storeId));
    const matching = (labels: readonly LabelRule[]): number[] =>
      stores
        .filter((store) =>
          labels.every((rule) => store.labels.some((l) => l.key === rule.key && rule.values.includes(l.value))),
        )
        .map(({ storeId }) => storeId);
    const shards = this.#shards();
    const spans = [...shards, ...overrides, ...this.#acknowledged, ...(policy.ranges ?? []).map(toSpan)];
    // Nothing changes between these keys, so they stand for all others.
    for (const key of spans.flatMap(({ startKey, endKey }) => [startKey, endKey])) {
      const name = `key 0x${Buffer.from(key).toString('hex')}`;
      this.#checkOverride(key, name, overrides);
      const wanted = resolve(policy, overrides, key);
      const eligible = matching(wanted.on).filter((storeId) => !wanted.learnerStoreIds.includes(storeId));
      if (eligible.length < wanted.voters) return this.#relax(admin, policy, overrides, key);
      const shard = shards.find((one) => contains(one, key));
      if (shard === undefined) return `${name} has no shard`;
      const [voters, learners] = [storesWith(shard, ReplicaRole.VOTER), storesWith(shard, ReplicaRole.LEARNER)];
      const leaders = matching(wanted.leaderOn).filter((storeId) => eligible.includes(storeId));
      const isMet =
        voters.length === wanted.voters &&
        voters.every((storeId) => eligible.includes(storeId) || wanted.learnerStoreIds.includes(storeId)) &&
        (leaders.length === 0 || leaders.some((storeId) => voters.includes(storeId))) &&
        learners.every((storeId) => wanted.learnerStoreIds.includes(storeId)) &&
        wanted.learnerStoreIds.every((storeId) => learners.includes(storeId) || voters.includes(storeId));
      if (!isMet) return `${name} should have ${inspect(wanted, { depth: 4 })}, but is in shard ${shard.shardId}`;
    }
    return null;
  }

  #checkOverride(key: Uint8Array, name: string, overrides: readonly ReplicaOverride[]): void {
    if (this.#doubted.some((span) => contains(span, key))) return;
    const allowed = this.#acknowledged.find((span) => contains(span, key))?.voters ?? [0];
    const voters = overrides.find((span) => contains(span, key))?.voters ?? 0;
    if (!allowed.includes(voters))
      throw new SafetyError(`${name} has an override of ${voters} voters, not of ${allowed.join(' or ')}`);
  }

  /** The stores cannot meet the rules of a key. The administrator gives up its override, or else the policy. */
  async #relax(
    admin: AdminClient,
    policy: KeyspacePolicy,
    overrides: readonly ReplicaOverride[],
    key: Uint8Array,
  ): Promise<string> {
    const override = overrides.find((span) => contains(span, key));
    this.#note(
      `too few stores for ${override === undefined ? describePolicy(policy) : `override ${override.overrideId}`}`,
    );
    if (override === undefined) {
      this.#unanswered.push(plainRules(votersMin));
      await admin.setKeyspacePolicy(keyspaceName, { ...plainRules(votersMin), ranges: [] });
    } else {
      this.#doubted.push(override);
      await admin.removeReplicaOverrides(keyspaceName, { overrideId: override.overrideId });
    }
    return 'there are too few stores';
  }

  /** A drain may have removed a store, and some registered stores never run. */
  #isUsable(storeId: number): boolean {
    const isRunning = this.#cluster.stores.some((machine) => machine.storeId === storeId);
    return isRunning && this.#cluster.placementLeader()?.state.stores.get(storeId)?.state === 'up';
  }

  #shards(): Shard[] {
    const states = this.#cluster.placements.flatMap(({ member }) => member?.state ?? []);
    const keyspaceId = states.map(({ keyspaces }) => keyspaces.named(keyspaceName)?.keyspaceId).find(Boolean);
    return this.#cluster.shards().filter((shard) => shard.keyspaceId === keyspaceId);
  }

  #anyShard(): Shard | undefined {
    const shards = this.#shards();
    return shards[this.#prng.int(0, Math.max(0, shards.length - 1))];
  }

  #note(event: string): void {
    this.#cluster.environment.log(`range rules: ${event}`);
  }
}

function resolve(policy: KeyspacePolicy, overrides: readonly ReplicaOverride[], key: Uint8Array): Wanted {
  const ranges = (policy.ranges ?? []).filter((range) => contains(toSpan(range), key));
  const narrowestFirst = ranges.sort((a, b) => toSpan(b).startKey.length - toSpan(a).startKey.length);
  const layers: readonly PolicyRange[] = [...narrowestFirst, policy];
  const override = overrides.find((span) => contains(span, key));
  const voters = must(layers.find((layer) => layer.voters !== undefined)?.voters, 'a number of voters');
  return {
    voters: override === undefined || override.voters === 0 ? voters : override.voters,
    on: layers.find((layer) => layer.votersOn !== undefined)?.votersOn ?? [],
    leaderOn: layers.find((layer) => layer.leaderOn !== undefined)?.leaderOn ?? [],
    learnerStoreIds: override?.learnerStoreIds ?? [],
  };
}

function toSpan({ prefix }: PolicyRange): Span {
  if (!Buffer.isBuffer(prefix)) throw new SafetyError(`a range has the prefix ${inspect(prefix)}`);
  return { startKey: prefix, endKey: endOfPrefix(prefix) };
}

function contains({ startKey, endKey }: Span, key: Uint8Array): boolean {
  return inRange(key, startKey, endKey);
}

function storesWith({ replicas }: Shard, role: ReplicaRole): number[] {
  return replicas.filter((replica) => replica.role === role).map(({ storeId }) => storeId);
}

function describePolicy({ voters, ranges = [] }: KeyspacePolicy): string {
  const parts = ranges.map((range) => [
    toSpan(range).startKey.toString(),
    range.voters,
    range.votersOn,
    range.leaderOn,
  ]);
  return JSON.stringify([voters, ...parts]);
}
