import { assert, must } from '../../../src/base/assert.js';
import { Prng } from '../../../src/base/prng.js';
import { toError } from '../../../src/base/thrown.js';
import type { Kv } from '../../../src/client/index.js';
import { VerifyOutcome } from '../../../src/gen/skerry/v1/admin.js';
import { inRange } from '../../../src/model/encoded_key.js';
import { replicaOn } from '../../../src/model/shard_rules.js';
import { dataKey } from '../../../src/storage/keys.js';
import type { Machine, Storage } from '../../../src/testing/machines/machine.js';
import { type Plan, RecoveryCluster, toCode } from './recovery_cluster.js';

export type Disaster = 'loss' | 'restore';

export interface DisasterResult {
  readonly failure: string | null;
  /** The plans that were applied. */
  readonly plans: readonly Plan[];
  /** The number of writes that had to survive. */
  readonly checkedWrites: number;
  readonly cluster: RecoveryCluster;
}

/** Shards are split at these keys, and every written key begins with one of them. */
const letters = ['a', 'c', 'e', 'g', 'i', 'k', 'm', 'o'];
/** A crash can interrupt one plan, and the result of another can show a further fault. */
const plansMax = 4;

/**
 * Splits, merges and moves shards while stores lag, and then loses two stores or restores all machines from
 * images of different times. It follows docs/recovery.md, sometimes with a power failure, and checks:
 *
 * - The recovery never makes two shards serve one key, and restarts no shard that serves alone, unless
 *   a restore has forked its members.
 * - Afterwards every key with a surviving copy is served by exactly one shard, which accepts writes. No
 *   store may delete the last copy while it waits for the plan.
 * - A write that all surviving copies had is still there, as is one that was accepted after the disaster.
 * - After a loss, all shards get three equal replicas again.
 */
export async function simulateDisaster(disaster: Disaster, seed: number): Promise<DisasterResult> {
  const prng = new Prng(seed);
  const cluster = await RecoveryCluster.start(seed, disaster === 'loss' ? 5 : prng.int(3, 5), ['e', 'k']);
  return new DisasterRun(cluster, await cluster.newClient(), prng).run(disaster);
}

class DisasterRun {
  readonly #cluster: RecoveryCluster;
  readonly #kv: Kv;
  readonly #prng: Prng;
  /** Each key is written once, with itself as the value. */
  readonly #keys: string[] = [];
  readonly #plans: Plan[] = [];
  /** The letters of which a replica survived the disaster itself. */
  readonly #survivors = new Set<string>();

  constructor(cluster: RecoveryCluster, kv: Kv, prng: Prng) {
    this.#cluster = cluster;
    this.#kv = kv;
    this.#prng = prng;
  }

  async run(disaster: Disaster): Promise<DisasterResult> {
    const cluster = this.#cluster;
    try {
      await cluster.run(Promise.all(letters.map((letter) => this.#write(letter))));
      await this.#churn(this.#prng.int(3, 25));
      const deadStoreIds = await (disaster === 'loss' ? this.#loseStores() : this.#restore());
      for (const letter of letters) if (this.#listCopies(letter).length > 0) this.#survivors.add(letter);
      await cluster.clock.advance(this.#prng.int(5_000, 20_000));
      const accepted: string[] = [];
      // Two shards from different images can serve one key, and the writes to one of them are then lost.
      if (cluster.listOverlaps().length === 0)
        for (const letter of letters) void this.#write(letter).then((key) => key !== null && accepted.push(key));
      await cluster.clock.advance(1_000);
      const covered = letters.filter((letter) => this.#survivors.has(letter) || this.#listCopies(letter).length > 0);
      const common = await this.#listCommonWrites();
      await this.#recover(deadStoreIds);
      await this.#checkService(covered, [...common, ...accepted]);
      if (disaster === 'loss') await this.#checkRepair();
      assert(cluster.failures.length === 0, 'no server fails');
      return { failure: null, plans: this.#plans, checkedWrites: common.length, cluster };
    } catch (error) {
      const report = [toError(error).message, ...cluster.failures.slice(0, 1), cluster.describe()];
      return { failure: report.join('\n'), plans: this.#plans, checkedWrites: 0, cluster };
    }
  }

  #pick<T>(items: readonly T[]): T {
    return must(items[this.#prng.int(0, items.length - 1)], 'a choice');
  }

  #shuffle<T>(items: Iterable<T>): T[] {
    const ranked = [...items].map((item) => ({ item, rank: this.#prng.random() }));
    return ranked.sort((a, b) => a.rank - b.rank).map(({ item }) => item);
  }

  /** Resolves with the key if the write is acknowledged. */
  async #write(letter: string, kv = this.#kv): Promise<string | null> {
    const key = `${letter}${this.#keys.length}`;
    this.#keys.push(key);
    return (await kv.set(key, key).then(() => key, toCode)) === key ? key : null;
  }

  async #churn(steps: number): Promise<void> {
    const { clock, net, stores } = this.#cluster;
    for (let step = 0; step < steps; step++) {
      await clock.advance(this.#prng.int(0, 800));
      if (this.#prng.chance(0.25)) net.healAll();
      if (this.#prng.chance(0.15)) {
        const lagging = this.#pick(stores);
        net.healAll();
        for (const other of stores) if (other !== lagging) net.cut(other.name, lagging.name);
      }
      void this.#write(this.#pick(letters));
      void this.#changeShard()?.catch(toCode);
      // Most steps of a split or merge take only milliseconds.
      await clock.advance(2 ** this.#prng.int(1, 9) * this.#prng.random());
    }
  }

  #changeShard(): Promise<unknown> | undefined {
    const { operator, stores } = this.#cluster;
    const shards = this.#cluster.listShards();
    const shard = this.#pick(shards);
    const request = { shardId: shard.shardId, wait: false };
    const draw = this.#prng.random();
    if (draw < 0.4) {
      const inside = letters.filter((letter) => inRange(Buffer.from(letter), shard.startKey, shard.endKey)).slice(1);
      return inside.length === 0 ? undefined : operator.splitShard({ ...request, splitKey: this.#pick(inside) });
    }
    if (draw < 0.8) {
      const target = shards[shards.indexOf(shard) + this.#pick([-1, 1])];
      return target && operator.mergeShards({ ...request, targetShardId: target.shardId });
    }
    const free = stores.filter(({ storeId }) => replicaOn(shard, storeId) === undefined);
    if (free.length === 0) return undefined;
    return operator.moveReplica({
      ...request,
      fromStoreId: this.#pick(shard.replicas).storeId,
      toStoreId: this.#pick(free).storeId,
    });
  }

  async #loseStores(): Promise<number[]> {
    const cluster = this.#cluster;
    const [survivor = 0, ...others] = this.#shuffle(this.#pick(cluster.listShards()).replicas).map(
      ({ storeId }) => storeId,
    );
    const dead = others.slice(0, 2);
    if (this.#prng.chance(0.7)) {
      cluster.machine(survivor).powerCut();
      await this.#churn(this.#prng.int(1, 25));
    }
    for (const storeId of dead) {
      await this.#churn(this.#prng.int(0, 2));
      cluster.machine(storeId).kill();
    }
    cluster.net.healAll();
    await cluster.boot(cluster.machine(survivor));
    return dead;
  }

  async #restore(): Promise<number[]> {
    const cluster = this.#cluster;
    const images = new Map<Machine, Storage>();
    for (const machine of this.#shuffle([cluster.placement, ...cluster.stores])) {
      await this.#churn(this.#prng.int(0, 4));
      images.set(machine, machine.copyStorage());
    }
    await cluster.restore(new Map(this.#prng.chance(0.5) ? images : this.#shuffle(images)), this.#pick([0, 3_000]));
    return [];
  }

  /** Returns a function that reads the key for each running replica that has its range. */
  #listCopies(key: string): (() => Promise<boolean>)[] {
    return this.#cluster.running().flatMap(({ store: { replicas } }) =>
      [...replicas.machines()]
        .filter(({ hasRows, shard }) => hasRows && inRange(Buffer.from(key), shard.startKey, shard.endKey))
        .map(
          ({ shard }) =>
            async () =>
              (await replicas.engine.getMany([dataKey(shard.keyspaceId, Buffer.from(key))]))[0] !== null,
        ),
    );
  }

  async #listCommonWrites(): Promise<string[]> {
    const reads = this.#keys.map(async (key) => {
      const found = await Promise.all(this.#listCopies(key).map((has) => has()));
      return found.length > 0 && found.every(Boolean) ? [key] : [];
    });
    return (await this.#cluster.run(Promise.all(reads))).flat();
  }

  async #recover(deadStoreIds: readonly number[]): Promise<void> {
    const cluster = this.#cluster;
    for (;;) {
      const overlaps = cluster.listOverlaps();
      const plan = await cluster.plan(deadStoreIds);
      const steps = plan.shards.map(({ shardId, storeId, detail }) => [shardId, storeId, detail]);
      cluster.environment.log(`the plan is ${JSON.stringify([steps, plan.unrecoverable])} for\n${cluster.describe()}`);
      if (plan.shards.length === 0 && this.#plans.length > 0 && this.#areRemoved(deadStoreIds)) return;
      assert(this.#plans.push(plan) <= plansMax, 'the plans come to an end');
      const serving = overlaps.length > 0 ? [] : cluster.listServing().map(({ shardId }) => shardId);
      const deletesForkedMember = (detail: string): boolean =>
        deadStoreIds.length === 0 && detail.includes('deletes the replica on store');
      assert(
        plan.shards.every(
          ({ shardId, keepsReplicas, detail = '' }) =>
            keepsReplicas === true ||
            !serving.includes(shardId) ||
            deletesForkedMember(detail) ||
            detail.includes('remnant'),
        ),
        'no serving shard is restarted',
      );

      let isApplied = false;
      void cluster.operator
        .applyRecovery(deadStoreIds, plan.planId, plan.confirmation)
        .catch(toCode)
        .then(() => (isApplied = true));
      if (this.#plans.length === 1 && this.#prng.chance(0.4)) {
        await cluster.clock.advance(this.#prng.int(0, 400));
        const victim = this.#pick([cluster.placement, ...plan.shards.map(({ storeId }) => cluster.machine(storeId))]);
        victim.powerCut();
        await cluster.boot(victim);
      }
      const quietAtMs = cluster.clock.nowMs + 8_000;
      await cluster.clock.until(() => {
        const added = cluster.listOverlaps().filter((pair) => !overlaps.includes(pair));
        assert(added.length === 0, () => `shards ${added.join()} serve no common key`);
        return isApplied && cluster.placement.member?.state.recoveries.size === 0 && cluster.clock.nowMs > quietAtMs;
      }, 'all steps have ended');
    }
  }

  #areRemoved(storeIds: readonly number[]): boolean {
    return storeIds.every((storeId) => this.#cluster.placement.member?.state.wasRemoved(storeId));
  }

  async #checkService(covered: readonly string[], expected: readonly string[]): Promise<void> {
    const cluster = this.#cluster;
    const isServedOnce = (letter: string): boolean =>
      cluster.listServing().filter(({ startKey, endKey }) => inRange(Buffer.from(letter), startKey, endKey)).length ===
      1;
    await cluster.clock.until(() => covered.every(isServedOnce), 'every key is served by one shard');
    const values = await cluster.read(...expected);
    for (const [at, key] of expected.entries())
      assert(values[at] === key, () => `${key} survives, but is ${String(values[at])}`);
    const kv = await cluster.newClient();
    const written = await cluster.run(Promise.all(covered.map((letter) => this.#write(letter, kv))));
    assert(!written.includes(null), 'every shard accepts writes');
  }

  async #checkRepair(): Promise<void> {
    const cluster = this.#cluster;
    const isRepaired = (): boolean =>
      cluster
        .listServing()
        .every(
          ({ shardId, replicas }) =>
            replicas.length >= 3 && replicas.every(({ storeId }) => cluster.replica(storeId, shardId)?.hasRows),
        );
    await cluster.clock.until(isRepaired, 'every shard has three replicas', 300_000);
    for (const { shardId } of cluster.listServing()) {
      const { outcome } = await cluster.run(cluster.operator.verifyShard(shardId));
      assert(outcome === VerifyOutcome.CONSISTENT, () => `the replicas of shard ${shardId} are equal`);
    }
  }
}
