import { assert, must } from '../../../src/base/assert.js';
import { Prng } from '../../../src/base/prng.js';
import { toError } from '../../../src/base/thrown.js';
import type { Kv } from '../../../src/client/index.js';
import { ReplicaRole, type Shard } from '../../../src/gen/skerry/v1/meta.js';
import { inRange } from '../../../src/model/encoded_key.js';
import { replicaOn } from '../../../src/model/shard_rules.js';
import { dataKey } from '../../../src/storage/keys.js';
import type { Machine, Storage } from '../../../src/testing/machines/machine.js';
import { checkGivenUp, hasKey, type Held, listHeld } from './plan_oracle.js';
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

/** Whether a store's copy of a key has its write. */
interface Reading {
  readonly storeId: number;
  readonly hasWrite: boolean;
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
 *   store may delete the last copy while it waits for the plan. If a restore has quarantined all copies, the plan
 *   must say so instead.
 * - The recovery gives up only what a confirmed plan names (plan_oracle.ts), even if shards are split, merged,
 *   moved or corrupted while it is applied.
 * - After a loss, a write that any usable replica or remnant had applied is still there. After a restore,
 *   which can fork the history, that holds for a write that all replicas had. A write that was accepted after
 *   the disaster is there too.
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
  /** The replica that the run has corrupted, if any. */
  #corrupted: Held | null = null;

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
      const deadStoreIds = await (disaster === 'loss' ? this.#lose() : this.#restore());
      for (const letter of letters) if (this.#hasReplica(letter)) this.#survivors.add(letter);
      await cluster.clock.advance(this.#prng.int(5_000, 20_000));
      const accepted: string[] = [];
      // Two shards from different images can serve one key, and the writes to one of them are then lost.
      if (cluster.listOverlaps().length === 0)
        for (const letter of letters) void this.#write(letter).then((key) => key !== null && accepted.push(key));
      await cluster.clock.advance(1_000);
      const covered = letters.filter((letter) => this.#survivors.has(letter) || this.#hasReplica(letter));
      const copies = await this.#readCopies(disaster);
      await this.#recover(deadStoreIds);
      const kept = this.#keys.filter((key) => this.#mustSurvive(disaster, key, copies.get(key) ?? []));
      const stopped = disaster === 'restore' ? await this.#listQuarantinedLetters() : [];
      const isRunning = (key: string): boolean => !stopped.some((letter) => key.startsWith(letter));
      await this.#checkService(covered.filter(isRunning), [...kept, ...accepted].filter(isRunning));
      if (disaster === 'loss') await this.#checkRepair();
      assert(cluster.failures.length === 0, 'no server fails');
      return { failure: null, plans: this.#plans, checkedWrites: kept.length, cluster };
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

  #lose(): Promise<number[]> {
    return this.#prng.chance(0.3) ? this.#loseStoresAfterMove() : this.#loseStores();
  }

  /** One replica lags, and another is moved away. The rest are lost before the moved one's remnant is deleted. */
  async #loseStoresAfterMove(): Promise<number[]> {
    const cluster = this.#cluster;
    cluster.net.healAll();
    await cluster.clock.advance(this.#prng.int(0, 10_000));
    const shard = this.#pick(cluster.listShards());
    const [lagging = 0, moved = 0, third = 0] = this.#shuffle(shard.replicas).map(({ storeId }) => storeId);
    const { storeId: target } = this.#pick(
      cluster.stores.filter(({ storeId }) => ![lagging, moved, third].includes(storeId)),
    );
    cluster.machine(lagging).powerCut();
    await cluster.run(Promise.all(letters.map((letter) => this.#write(letter))));
    const request = { shardId: shard.shardId, fromStoreId: moved, toStoreId: target, wait: false };
    void cluster.operator.moveReplica(request).catch(toCode);
    // Another operator can prevent the move, which leaves an ordinary loss.
    const untilMs = cluster.clock.nowMs + 15_000;
    const isOver = (): boolean => cluster.replica(moved, shard.shardId) === undefined || cluster.clock.nowMs > untilMs;
    await cluster.clock.until(isOver, 'the replica has moved');
    for (const storeId of [third, target]) cluster.machine(storeId).kill();
    await cluster.boot(cluster.machine(lagging));
    return [third, target];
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

  #hasReplica(key: string): boolean {
    return listHeld(this.#cluster).some(
      ({ isUsable, isRemnant, shard }) => isUsable && !isRemnant && hasKey(shard, key),
    );
  }

  /** Returns the letters of which all replicas have contradicted each other. The plan must say what to do. */
  async #listQuarantinedLetters(): Promise<string[]> {
    const held = listHeld(this.#cluster);
    const stopped = letters.filter((letter) => {
      const copies = held.filter(({ shard }) => hasKey(shard, letter));
      return copies.length > 0 && copies.every(({ isUsable }) => !isUsable);
    });
    if (stopped.length === 0) return [];
    const { unrecoverable } = await this.#cluster.plan([]);
    assert(
      unrecoverable.some(({ reason }) => reason.includes('end its quarantine')),
      'the plan names a quarantined replica',
    );
    return stopped;
  }

  async #readCopies(disaster: Disaster): Promise<Map<string, Reading[]>> {
    const cluster = this.#cluster;
    const held = listHeld(cluster).filter(({ isUsable, isRemnant }) => isUsable && (disaster === 'loss' || !isRemnant));
    const read = async (key: string, { storeId, shard }: Held): Promise<Reading> => {
      const { engine } = must(cluster.machine(storeId).store, 'a running store').replicas;
      return { storeId, hasWrite: (await engine.getMany([dataKey(shard.keyspaceId, Buffer.from(key))]))[0] !== null };
    };
    const reads = this.#keys.map(async (key) => {
      const copies = held.filter(({ shard }) => hasKey(shard, key));
      return [key, await Promise.all(copies.map((copy) => read(key, copy)))] as const;
    });
    return new Map(await cluster.run(Promise.all(reads)));
  }

  #mustSurvive(disaster: Disaster, key: string, copies: readonly Reading[]): boolean {
    if (disaster === 'restore') return copies.length > 0 && copies.every(({ hasWrite }) => hasWrite);
    const corrupted = this.#corrupted !== null && hasKey(this.#corrupted.shard, key) ? this.#corrupted : null;
    return copies.some(({ storeId, hasWrite }) => hasWrite && storeId !== corrupted?.storeId);
  }

  async #recover(deadStoreIds: readonly number[]): Promise<void> {
    const cluster = this.#cluster;
    for (;;) {
      const overlaps = cluster.listOverlaps();
      const plan = await cluster.plan(deadStoreIds);
      const steps = plan.shards.map(({ shardId, storeId, detail }) => [shardId, storeId, detail]);
      cluster.environment.log(`the plan is ${JSON.stringify([steps, plan.unrecoverable])} for\n${cluster.describe()}`);
      const isPostponed = plan.unrecoverable.some(({ reason }) => reason.includes('plan again'));
      if (plan.shards.length === 0 && !isPostponed && this.#plans.length > 0 && this.#areRemoved(deadStoreIds)) return;
      assert(this.#plans.push(plan) <= plansMax, 'the plans come to an end');
      // A leader steps down only some time after the corrupted replica has cost it its majority.
      const hasLostMajority = ({ replicas }: Shard): boolean =>
        replicas.some(({ replicaId }) => replicaId === this.#corrupted?.replicaId) &&
        2 * (replicas.filter(({ storeId }) => !deadStoreIds.includes(storeId)).length - 1) <= replicas.length;
      // Empty voters keep a leader in office, but it cannot commit with them.
      const canCommit = ({ shardId, replicas }: Shard): boolean => {
        const voters = replicas.filter(({ role }) => role !== ReplicaRole.LEARNER);
        return 2 * voters.filter(({ storeId }) => cluster.replica(storeId, shardId)?.hasRows).length > voters.length;
      };
      const intact = cluster.listServing().filter((shard) => !hasLostMajority(shard) && canCommit(shard));
      const serving = overlaps.length > 0 ? [] : intact.map(({ shardId }) => shardId);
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

      const held = listHeld(cluster);
      const isFirstAfterLoss = this.#plans.length === 1 && deadStoreIds.length > 0;
      let isApplied = false;
      void cluster.operator
        .applyRecovery(deadStoreIds, plan.planId, plan.confirmation)
        .catch(toCode)
        .then(() => (isApplied = true));
      if (isFirstAfterLoss && this.#prng.chance(0.5)) await this.#disturb();
      if (this.#plans.length === 1 && this.#prng.chance(0.4)) {
        await cluster.clock.advance(this.#prng.int(0, 400));
        const victim = this.#pick([cluster.placement, ...plan.shards.map(({ storeId }) => cluster.machine(storeId))]);
        victim.powerCut();
        await cluster.boot(victim);
      }
      const quietAtMs = cluster.clock.nowMs + 8_000;
      await cluster.clock.until(() => {
        checkGivenUp(cluster, plan, held);
        const added = cluster.listOverlaps().filter((pair) => !overlaps.includes(pair));
        assert(added.length === 0, () => `shards ${added.join()} serve no common key`);
        return isApplied && cluster.placement.member?.state.recoveries.size === 0 && cluster.clock.nowMs > quietAtMs;
      }, 'all steps have ended');
    }
  }

  /** Changes the cluster after the confirmed plan was checked, while a slow disk delays its use. */
  async #disturb(): Promise<void> {
    const { clock, placement } = this.#cluster;
    placement.slowSyncMs = 400;
    for (let left = this.#prng.int(0, 3); left > 0; left--) void this.#changeShard()?.catch(toCode);
    await clock.advance(this.#prng.int(50, 350));
    const held = listHeld(this.#cluster).filter(({ isUsable }) => isUsable);
    const isSpare = ({ shard }: Held): boolean =>
      letters.every((letter) => !hasKey(shard, letter) || held.filter((one) => hasKey(one.shard, letter)).length > 1);
    const spare = held.filter((one) => !one.isRemnant && one.shard.replicas.length > 1 && isSpare(one));
    if (spare.length > 0 && this.#prng.chance(0.7)) {
      const victim = this.#pick(spare);
      this.#corrupted = victim;
      const { replicas } = must(this.#cluster.machine(victim.storeId).store, 'a running store');
      replicas.reportCorruption(victim.shard.shardId, victim.replicaId);
    }
    placement.slowSyncMs = 0;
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
      assert(outcome === 'consistent', () => `the replicas of shard ${shardId} are equal`);
    }
  }
}
