import { transactionMsMax } from '../../src/base/limits.js';
import { Prng } from '../../src/base/prng.js';
import type { SkerryClient } from '../../src/client/index.js';
import { SkerryError } from '../../src/client/index.js';
import { findAnomaly, type Transaction } from '../linearizability/list_append.js';
import type { MachineEnvironment } from '../../src/testing/machines/machine.js';
import type { Plan } from './plan.js';
import { SafetyError } from './verdict.js';
import { SimClient } from './workload.js';
import { appendToRangeList, rangeLists, readRangeList } from './range_lists.js';

/**
 * The timeout for the final reads. The locks of crashed clients last for several seconds of shard time, which
 * does not advance while a leader's clock is behind.
 */
const lastReadMs = 60_000;
/** The maximum pause between two transactions of one client. */
const pauseMs = 300;
/** Most transactions start at a multiple of this interval. */
const meetMs = 100;
/** The maximum time between the start of a transaction and the planned crash of its client. */
const ttlMs = 20;
/** This exceeds the time limit of a transaction, so that some commits arrive too late. */
const writeTimeoutMs = 2 * transactionMsMax;
/** There are few lists, so that transactions conflict. */
const lists = ['list-a', 'list-b', 'list-c', 'list-d', 'list-e'];
/** These counters are incremented together. */
const counters = ['count-a', 'count-b', 'count-c'];
/** Client numbers start above those of the other clients. */
const firstNumber = 2_000;

interface RecordedTransaction extends Transaction {
  endedMs: number;
  /** True if the client was told that the transaction had no effect. */
  hadNoEffect: boolean;
}

/**
 * Clients whose transactions read and append to lists across shards, by key or by range. Occasionally a
 * client crashes or stalls in the middle of a transaction. The resulting history must be strictly
 * serializable.
 */
export class Transactors {
  committed = 0;
  readonly #around: MachineEnvironment;
  readonly #plan: Plan;
  readonly #prng: Prng;
  readonly #transactions: RecordedTransaction[] = [];
  /** The commit revision of each appended element. */
  readonly #revisions = new Map<number, number>();
  /** The bounds of the counters. */
  readonly #counted = { certain: 0, possible: 0 };
  #lastElement = 0;
  #lastClient = 0;
  readonly #alive = new Set<SimClient>();
  #stopped = false;

  constructor(around: MachineEnvironment, plan: Plan) {
    this.#around = around;
    this.#plan = plan;
    this.#prng = new Prng(plan.transactorSeed);
  }

  get running(): number {
    return this.#alive.size;
  }

  start(): void {
    for (let i = 0; i < this.#plan.transactors; i++) this.#begin();
  }

  /** Stops the clients after their current transactions. */
  stop(): void {
    this.#stopped = true;
  }

  /** Checks the history. All writes must have stopped. */
  async check(): Promise<void> {
    if (this.#plan.transactors === 0) return;
    const reader = this.#newClient();
    const skerry = await this.#around.clock.resolve(reader.connect());
    const final = await this.#around.clock.resolve(this.#read(skerry, lists, lastReadMs));
    const counts = await this.#around.clock.resolve(skerry.batchGet(counters, { timeoutMs: lastReadMs }));
    const scanner = { scan: (options = {}) => skerry.scan({ ...options, timeoutMs: lastReadMs }) };
    const ranges = await this.#around.clock.resolve(Promise.all(rangeLists.map((one) => readRangeList(scanner, one))));
    reader.kill();
    const [one = 0n, ...others] = counts.map((count) => count?.readBigInt64BE() ?? 0n);
    if (others.some((other) => other !== one)) {
      throw new SafetyError(`counters that are counted up together have ${[one, ...others].join()}`);
    }
    const { certain, possible } = this.#counted;
    if (one < certain || one > possible) throw new SafetyError(`${certain} to ${possible} increments gave ${one}`);
    const problem = findAnomaly(
      this.#transactions.filter(({ hadNoEffect }) => !hadNoEffect),
      new Map([
        ...lists.map((key, at) => [key, final[at]?.list ?? []] as const),
        ...rangeLists.map((prefix, at) => [prefix, ranges[at] ?? []] as const),
      ]),
    );
    if (problem !== null) throw new SafetyError(`not strictly serializable: ${problem}`);
  }

  #newClient(): SimClient {
    const number = firstNumber + ++this.#lastClient;
    return new SimClient(`transactor-${number}`, number, this.#around, this.#prng.nextU32());
  }

  #begin(): void {
    const client = this.#newClient();
    this.#alive.add(client);
    this.#live(client).then(
      () => this.#alive.delete(client),
      (error: unknown) => this.#around.unexpected(error as Error),
    );
  }

  async #live(client: SimClient): Promise<void> {
    const skerry = await client.connect();
    while (!this.#stopped) {
      await client.pause(this.#pauseOf(client));
      if (client.prng.chance(0.08)) this.#killSoon(client);
      else if (client.prng.chance(0.04)) this.#stopSoon(client);
      if (client.prng.chance(0.3)) await this.#countInBurst(client, skerry);
      else if (client.prng.chance(0.35)) await this.#transactOnRanges(client, skerry);
      else await this.#transact(client, skerry);
    }
    skerry.close();
  }

  /** Aligns most start times with those of other clients to provoke conflicts. */
  #pauseOf({ prng }: SimClient): number {
    if (prng.chance(0.3)) return prng.random() * pauseMs;
    return meetMs - (this.#around.clock.nowMs % meetMs) + prng.random() * 2;
  }

  /** Kills the client between any two steps of its transaction and starts a replacement. */
  #killSoon(client: SimClient): void {
    this.#around.clock.addTimer(client.prng.random() * ttlMs, () => {
      if (!this.#alive.delete(client)) return;
      this.#around.log(`${client.name} dies`);
      client.kill();
      if (!this.#stopped) this.#begin();
    });
  }

  /** Stalls the client for about as long as others need to roll back its prepared locks. */
  #stopSoon(client: SimClient): void {
    const ms = transactionMsMax * (0.8 + 0.9 * client.prng.random());
    this.#around.clock.addTimer(client.prng.random() * ttlMs, () => {
      if (!this.#alive.has(client)) return;
      this.#around.log(`${client.name} is paused`);
      client.stall(ms);
    });
  }

  /** The writes of a burst wait for each other, so the client commits them in groups. */
  async #countInBurst(client: SimClient, skerry: SkerryClient): Promise<void> {
    const report = client.prng.chance(0.5);
    await Promise.all(Array.from({ length: client.prng.int(1, 4) }, () => this.#count(client, skerry, report)));
  }

  /** Increments the counters without reading, so that only a lock can block the transaction. */
  async #count(client: SimClient, skerry: SkerryClient, report: boolean): Promise<void> {
    const mutations = counters.map((key) => ({ type: 'fold', key, by: 'sum', operand: 1n }) as const);
    this.#counted.possible++;
    try {
      await skerry.write({ mutations, report }, { timeoutMs: writeTimeoutMs });
      this.#counted.certain++;
      this.committed++;
    } catch (error) {
      if (!(error instanceof SkerryError)) throw error;
      if (error.code !== 'UNDETERMINED') this.#counted.possible--;
      this.#around.log(`${client.name} counts ${error.code}`);
    }
  }

  async #transact(client: SimClient, skerry: SkerryClient): Promise<void> {
    const { prng, name } = client;
    const { clock } = this.#around;
    const keys = lists.filter(() => prng.chance(0.5));
    if (keys.length === 0) return;
    let seen: readonly { readonly list: readonly number[]; readonly revision: number }[];
    try {
      seen = await this.#read(skerry, keys);
    } catch (error) {
      if (!(error instanceof SkerryError)) throw error;
      return;
    }
    const written = keys.filter(() => prng.chance(0.6));
    const appends = new Map(written.map((key) => [key, ++this.#lastElement]));
    const reads = new Map(keys.map((key, at) => [key, seen[at]?.list ?? []]));
    const checks = keys.map((key, at) => ({ key, revision: seen[at]?.revision ?? 0 }));
    const mutations = [...appends].map(([key, element]) => {
      return { type: 'set', key, value: [...(reads.get(key) ?? []), element].join() } as const;
    });
    const kept: RecordedTransaction = {
      name: `${name} ${[...appends.values()].join()}`,
      reads,
      appends,
      beganMs: clock.nowMs,
      endedMs: Infinity,
      hadNoEffect: false,
    };
    this.#transactions.push(kept);
    try {
      const answer = await skerry.write({ checks, mutations }, { timeoutMs: writeTimeoutMs });
      kept.hadNoEffect = !answer.ok;
      if (!answer.ok) return;
      kept.endedMs = clock.nowMs;
      this.committed++;
      for (const element of appends.values()) this.#learn(element, answer.revision);
      this.#around.log(`${kept.name} committed at ${answer.revision}`);
    } catch (error) {
      if (!(error instanceof SkerryError)) throw error;
      // Trust the client's error code. The history check verifies it.
      kept.hadNoEffect = error.code !== 'UNDETERMINED';
      this.#around.log(`${kept.name} ${error.code}`);
    }
  }

  /** Runs a transaction with retries. Only its last attempt can commit, so the history keeps that one. */
  async #transactOnRanges({ prng, name }: SimClient, skerry: SkerryClient): Promise<void> {
    const { clock } = this.#around;
    const prefixes = rangeLists.filter(() => prng.chance(0.45));
    const written = prefixes.filter(() => prng.chance(0.6));
    const appends = new Map(written.map((prefix) => [prefix, ++this.#lastElement]));
    const reads = new Map<string, readonly number[]>();
    const title = `${name} ${[...appends.values()].join()} on ranges`;
    const kept: RecordedTransaction = {
      name: title,
      reads,
      appends,
      beganMs: clock.nowMs,
      endedMs: Infinity,
      hadNoEffect: false,
    };
    this.#transactions.push(kept);
    try {
      await skerry.transaction(
        async (tx) => {
          for (const prefix of prefixes) reads.set(prefix, await readRangeList(tx, prefix));
          for (const [prefix, element] of appends)
            appendToRangeList(tx, prefix, reads.get(prefix)?.length ?? 0, element);
        },
        { timeoutMs: writeTimeoutMs },
      );
      kept.endedMs = clock.nowMs;
      this.committed++;
      this.#around.log(`${title} committed`);
    } catch (error) {
      if (!(error instanceof SkerryError)) throw error;
      kept.hadNoEffect = error.code !== 'UNDETERMINED';
      this.#around.log(`${title} ${error.code}`);
    }
  }

  async #read(
    skerry: SkerryClient,
    keys: readonly string[],
    timeoutMs?: number,
  ): Promise<{ readonly list: readonly number[]; readonly revision: number }[]> {
    return (await skerry.getEntries(keys, { timeoutMs })).map((entry) => {
      if (entry === null) return { list: [], revision: 0 };
      const list = entry.value.toString().split(',').map(Number);
      this.#learn(list.at(-1) ?? 0, entry.revision);
      return { list, revision: entry.revision };
    });
  }

  /** Checks that all writes of a transaction have the same revision. */
  #learn(element: number, revision: number): void {
    const known = this.#revisions.get(element) ?? revision;
    if (known !== revision) throw new SafetyError(`${element} was written at ${known} and at ${revision}`);
    this.#revisions.set(element, revision);
  }
}
