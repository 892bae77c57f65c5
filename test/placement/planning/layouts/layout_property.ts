import type { SimCluster } from '../../../../bench/support/placement_model/sim_cluster.js';
import { diskBalanceRatioMax, manualCooldownMs, replicaBaseBytes } from '../../../../placement/limits.js';
import { computePlanEffect, type Operator } from '../../../../placement/operators/operator.js';
import type { ShardRecord, StoreRecord } from '../../../../placement/state/state_records.js';
import { must } from '../../../../src/base/assert.js';
import { ReplicaRole } from '../../../../src/gen/skerry/v1/meta.js';
import {
  type Holders,
  isAllowedVoter,
  isPreferredLeader,
  listBrokenRules,
  readLabel,
  tryAllLayouts,
} from './brute_force.js';
import { drawCluster } from './random_cluster.js';

/** A period ends after some ticks without an operator, and all cooldowns pass before the next one. */
const [periodsMax, quietPeriods, ticksPerPeriodMax, quietTicks] = [40, 3, 2_000, 4];
/** Longer than an election. */
const firstTicks = 12;

/** Runs the planner on a random cluster until it rests, and compares the result with brute force. */
export class LayoutTrial {
  readonly problems: string[] = [];
  /** What the trial has covered: the kinds of its operators, and `met` or `unmet` for each shard. */
  readonly reached: string[] = [];
  readonly #cluster: SimCluster;
  /** The shards as they were before their current operators. */
  readonly #before = new Map<number, ShardRecord>();

  constructor(seed: number) {
    const cluster = (this.#cluster = drawCluster(seed));
    cluster.skipsIdlePasses = true;
    for (let period = 0, quiet = 0; quiet < quietPeriods; period++) {
      const changes = this.reached.length;
      cluster.skip(manualCooldownMs);
      if (period === periodsMax || !this.#runUntilQuiet(period === 0 ? firstTicks : quietTicks)) {
        this.problems.push(`the planner does not rest: ${this.reached.slice(-6).join(', ')}`);
        return;
      }
      quiet = this.reached.length === changes ? quiet + 1 : 0;
    }
    for (const shard of cluster.state.shards.all()) this.#checkResult(shard);
    const up = this.#listStores().filter((store) => this.#isUp(store));
    for (const source of up) for (const target of up) this.#checkBalance(source, target);
  }

  #runUntilQuiet(ticks: number): boolean {
    const { planner, state, finished } = this.#cluster;
    for (let tick = 0, quiet = 0; quiet < ticks; tick++) {
      if (tick === ticksPerPeriodMax) return false;
      for (const shard of state.shards.all())
        if (!this.#before.has(shard.shardId)) this.#before.set(shard.shardId, shard);
      this.#cluster.run(1);
      for (const operator of finished.splice(0)) this.#checkChange(operator);
      quiet = planner.table.size === 0 ? quiet + 1 : 0;
    }
    return true;
  }

  #checkChange({ plan, state, reason }: Operator): void {
    const { view } = this.#cluster;
    this.reached.push(plan.kind);
    const former = must(this.#before.get(plan.shardId), 'the shard before its change');
    this.#before.delete(plan.shardId);
    const shard = must(view.state.shards.at(former.keyspaceId, former.startKey), 'the shard with its keys');
    const [before, after] = [this.#read(former), this.#read(shard)];
    const fail = (problem: string): number =>
      this.problems.push(`${plan.kind} from ${format(before)} to ${format(after)} ${problem}`);
    // An election takes the leader off a dead store before its eviction can.
    const isOvertaken = plan.kind === 'evict-leader' && before.voters.some((store) => !this.#isAlive(store));
    // Other changes can free the full disk first.
    const sources = computePlanEffect(plan).removes.map((storeId) => view.state.stores.find(storeId));
    const isRelieved =
      plan.kind === 'relieve-disk' && sources.every((store) => this.#findRoom(store, diskBalanceRatioMax) > 0);
    if (isRelieved && state === 'canceled') {
      // The model has cluster version 12, so a checker removes the learner. #checkResult() would find it.
      if (after.voters.some((store, at) => store !== before.voters[at])) fail('changed the voters');
      return;
    }
    if (state !== 'success' && !(isOvertaken && state === 'canceled')) fail(`failed: ${reason}`);
    const rules = view.effectiveRules(shard);
    const counts = [before.voters.length, rules.voters];
    if (after.voters.length === 2 && counts.includes(1) && !counts.includes(2)) fail('passed through two voters');
    const isRepair = before.voters.some((store) => !this.#isAlive(store) && !after.voters.includes(store));
    // A replica on a dead store meets no rule.
    const broken = [before, filter(before, (store) => this.#isAlive(store))].flatMap((one) =>
      listBrokenRules(rules, one),
    );
    // A voter matters more than the learner of a rule.
    const gainsVoter = isRepair || after.voters.length > before.voters.length;
    if (gainsVoter && before.learners.some((store) => after.voters.includes(store))) broken.push('learners');
    for (const name of listBrokenRules(rules, after)) if (!broken.includes(name)) fail(`broke the rule "${name}"`);
    const countEligible = ({ learners }: Holders): number =>
      learners.filter((one) => isAllowedVoter(rules, one)).length;
    const isGrowing = before.voters.length === 1 && rules.voters > 2;
    if (isGrowing && plan.kind === 'balance-replica' && countEligible(after) < countEligible(before))
      fail('gave up a learner that could become a voter');
    // A sole voter gains two at once, and the third may go to the region of the second.
    const second = before.voters.length === 1 ? after.voters.filter((store) => isAllowedVoter(rules, store)) : [];
    const regions = [...before.voters, ...second].map((store) => readLabel(store, 'region'));
    if (after.voters.some((store) => !isAllowedVoter(rules, store) && !regions.includes(readLabel(store, 'region'))))
      fail('took the data to another region');
    const added = all(after).filter((store) => !all(before).includes(store));
    const canRepair = this.#listStores().some((store) => !this.#isAlive(store));
    if (!canRepair && added.some((store) => this.#findRoom(store, 1) < 0)) fail('overfilled a store');
  }

  #checkResult(shard: ShardRecord): void {
    const { view, planner } = this.#cluster;
    const { rules, boundary } = view.policyOf(shard);
    const now = this.#read(shard);
    const fail = (problem: string): number => this.problems.push(`shard ${shard.shardId} on ${format(now)} ${problem}`);
    if (boundary !== undefined) fail('was not split');
    const leaders = now.voters.filter((store) => isPreferredLeader(rules, store));
    if (
      leaders.some((store) => this.#isUp(store)) &&
      !leaders.some(({ storeId }) => storeId === view.findLeader(shard.shardId)?.leaderStoreId)
    )
      fail('has the wrong leader');
    const staying = filter(now, (store) => this.#isAlive(store) && store.state !== 'draining');
    const broken = [...listBrokenRules(rules, now), ...(all(staying).length < all(now).length ? ['leaving'] : [])];
    this.reached.push(broken.length === 0 ? 'met' : 'unmet');
    if (broken.length === 0) return;
    if (!planner.blocked.stuck.has(shard.shardId)) fail(`breaks ${broken.join()}, and health is silent`);
    const up = this.#listStores().filter((store) => this.#isUp(store));
    const open = up.filter((store) => all(now).includes(store) || this.#findRoom(store, 1) >= this.#sizeOf(shard));
    const found = tryAllLayouts(rules, {
      voters: [...new Set([...staying.voters, ...open])],
      learners: [...new Set([...staying.learners, ...open])],
    });
    if (found !== null) fail(`breaks ${broken.join()}, although ${format(found)} would not`);
    const live = filter(now, (store) => this.#isAlive(store));
    const canReplace = (store: StoreRecord): boolean =>
      (isAllowedVoter(rules, store) || now.voters.some((voter) => describe(voter) === describe(store))) &&
      [...live.voters, ...live.learners.filter((one) => one !== store)].every(
        (one) => readLabel(one, 'host') !== readLabel(store, 'host'),
      );
    if (live.voters.length < now.voters.length && up.some(canReplace)) fail('was not repaired');
    const promotable = now.learners.filter((store) => this.#isUp(store) && isAllowedVoter(rules, store));
    const gain = now.voters.length === 1 && rules.voters > 2 ? 2 : 1;
    const isIntact = !broken.includes('leaving') && !broken.includes('hosts');
    if (isIntact && now.voters.length < rules.voters && promotable.length >= gain)
      fail('lacks voters, although its learners could vote');
  }

  /** Equivalent stores are balanced if every possible move would reverse their order. */
  #checkBalance(source: StoreRecord, target: StoreRecord): void {
    const { state, stores } = this.#cluster;
    const hasOwnHost = (store: StoreRecord): boolean =>
      this.#listStores().every((other) => other === store || readLabel(other, 'host') !== readLabel(store, 'host'));
    if (describe(source) !== describe(target) || !hasOwnHost(target)) return;
    if (stores.get(source.storeId)?.capacityBytes !== stores.get(target.storeId)?.capacityBytes) return;
    const shardsOn = ({ storeId }: StoreRecord): ShardRecord[] =>
      [...state.shards.idsOn(storeId)].map((id) => state.shards.find(id));
    const weigh = (shards: ShardRecord[]): number =>
      shards.reduce((sum, shard) => sum + 1 + this.#sizeOf(shard) / replicaBaseBytes, 0);
    const [ours, theirs] = [shardsOn(source), shardsOn(target)];
    const canMove = (shard: ShardRecord): boolean =>
      !theirs.includes(shard) &&
      all(this.#read(shard)).every((store) => this.#isAlive(store)) &&
      this.#findRoom(target, diskBalanceRatioMax) > this.#sizeOf(shard) &&
      weigh(ours) - weigh(theirs) >= 2 * weigh([shard]);
    if (ours.some(canMove))
      this.problems.push(
        `equivalent stores ${source.storeId} and ${target.storeId} have ${ours.length} and ${theirs.length} replicas`,
      );
  }

  #read({ replicas }: ShardRecord): Holders {
    const select = (role: ReplicaRole): StoreRecord[] =>
      replicas.filter((r) => r.role === role).map(({ storeId }) => this.#cluster.state.stores.find(storeId));
    return { voters: select(ReplicaRole.VOTER), learners: select(ReplicaRole.LEARNER) };
  }

  #listStores(): StoreRecord[] {
    return [...this.#cluster.state.stores.all()];
  }

  #isAlive({ storeId }: StoreRecord): boolean {
    return this.#cluster.stores.get(storeId)?.alive === true;
  }

  #isUp(store: StoreRecord): boolean {
    return this.#isAlive(store) && store.state === 'up';
  }

  #sizeOf({ shardId }: ShardRecord): number {
    return must(this.#cluster.shards.get(shardId), 'the shard').bytes;
  }

  /** The bytes that are left until the store uses this share of its capacity. */
  #findRoom({ storeId }: StoreRecord, share: number): number {
    const { capacityBytes, baseBytes = 0 } = must(this.#cluster.stores.get(storeId), 'the store');
    return share * capacityBytes - baseBytes - this.#cluster.view.usage.on(storeId).bytes;
  }
}

function all({ voters, learners }: Holders): StoreRecord[] {
  return [...voters, ...learners];
}

function filter({ voters, learners }: Holders, keeps: (store: StoreRecord) => boolean): Holders {
  return { voters: voters.filter(keeps), learners: learners.filter(keeps) };
}

function describe({ labels }: StoreRecord): string {
  return JSON.stringify(labels.filter(({ key }) => key !== 'host'));
}

function format({ voters, learners }: Holders): string {
  return `[${[...voters.map(({ storeId }) => storeId), ...learners.map(({ storeId }) => `${storeId}l`)].join(' ')}]`;
}
