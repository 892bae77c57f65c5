import { must } from '../../src/base/assert.js';
import { Prng } from '../../src/base/prng.js';
import type { SkerryClient } from '../../src/client/index.js';
import { SkerryError } from '../../src/client/index.js';
import { cacheOf } from '../../src/storage/cached_engine.js';
import {
  dataRange,
  readKeyspaceId,
  ttlIndexRange,
  ttlIndexEndSecond,
  ttlKeyToDataKey,
} from '../../src/storage/keys.js';
import { type DecodedRow, mayExpire } from '../../src/net/wire/row_codec.js';
import type { ClockFaults } from './clock_faults.js';
import type { SimCluster } from './cluster.js';
import type { Plan } from './plan.js';
import { LivenessError, SafetyError } from './verdict.js';
import { SimClient } from './workload.js';

/** The range of TTLs. */
const ttlMs = { least: 300, most: 6_000 };
/** The maximum pause between two operations of a client. */
const pauseMs = 300;
/** The time allowed for healthy stores to remove all expired entries: two scans of old TTL index entries. */
const removalMs = 150_000;
/** Client numbers start above those of the other clients. */
const firstNumber = 2_000;

/** The combined knowledge of all clients about a key that one client writes. */
interface Known {
  readonly key: string;
  /** Entries up to this revision have been observed as expired or replaced. */
  expiredUpTo: number;
  /** The last revision that was acknowledged or read. */
  revision: number;
  /** When the entry expires, or null if writes in flight make that unknown. */
  expiresAtMs: number | null;
  /** True if a write is in flight, or has timed out and may still be applied. */
  isOpen: boolean;
  /** The number of writes started. */
  writes: number;
}

/**
 * Clients that write expiring entries while the stores' clocks are skewed and jump. Each client writes and
 * renews its own key and reads all keys. The checks are:
 *
 * - Once a read has found an entry expired, no later read returns it.
 * - An entry expires one TTL after the true time of its write, and not earlier.
 * - Eventually every replica removes the entry.
 */
export class ExpiringKeys {
  readonly #cluster: SimCluster;
  readonly #keys: readonly Known[];
  readonly #prng: Prng;
  readonly #clocks: ClockFaults;
  #stopped = false;
  #clients = 0;

  constructor(cluster: SimCluster, plan: Plan, clocks: ClockFaults) {
    this.#clocks = clocks;
    this.#cluster = cluster;
    this.#prng = new Prng(plan.expiringSeed);
    this.#keys = Array.from({ length: plan.expiring }, (_, at) => ({
      key: `brief-${at}`,
      expiredUpTo: 0,
      revision: 0,
      expiresAtMs: null,
      isOpen: false,
      writes: 0,
    }));
  }

  get running(): number {
    return this.#clients;
  }

  start(): void {
    const { environment } = this.#cluster;
    for (const [at, own] of this.#keys.entries()) {
      const number = firstNumber + at;
      const client = new SimClient(`renewer-${number}`, number, environment, this.#prng.nextU32());
      this.#clients++;
      this.#run(client, own).catch((error: unknown) => environment.unexpected(error as Error));
    }
  }

  stop(): void {
    this.#stopped = true;
  }

  /** Waits until everything has expired and is removed. */
  async check(): Promise<void> {
    if (this.#keys.length === 0) return;
    const { clock } = this.#cluster;
    const until = clock.nowMs + removalMs;
    for (let left = this.#leftover(); left !== null; left = this.#leftover()) {
      if (clock.nowMs >= until) throw new LivenessError(`what has expired is not removed: ${left}`);
      await clock.advance(500);
    }
  }

  /** The entries of other keyspaces live longer, and are left to the audit. */
  #leftover(): string | null {
    const ownId = this.#cluster.shards()[0]?.keyspaceId;
    for (const { machine, store } of this.#cluster.running()) {
      cacheOf(store.replicas.engine).writeHeld();
      const count = (range: { start: Buffer; end: Buffer }, isLeft: (row: Buffer, key: Buffer) => boolean): number =>
        machine.engine.contents
          .page({ ...range, limit: 1_000_000, maxBytes: 2 ** 30, reverse: false })
          .rows.filter(({ key, value }) => isLeft(value, key)).length;
      const hints = count(
        ttlIndexRange(0, ttlIndexEndSecond),
        (_, key) => readKeyspaceId(ttlKeyToDataKey(key)) === ownId,
      );
      if (hints > 0) return `${machine.name} has ${hints} hints`;
      for (const { shard } of store.replicas.machines()) {
        if (shard.keyspaceId !== ownId) continue;
        const rows = count(dataRange(shard.keyspaceId, shard.startKey, shard.endKey), mayExpire);
        if (rows > 0) return `${machine.name} has ${rows} entries of shard ${shard.shardId}`;
      }
    }
    return null;
  }

  async #run(client: SimClient, own: Known): Promise<void> {
    const skerry = await client.connect();
    const { prng } = client;
    while (!this.#stopped) {
      const roll = prng.random();
      if (roll < 0.15) await this.#write(skerry, own, prng.int(ttlMs.least, ttlMs.most));
      else if (roll < 0.5) await this.#renew(skerry, own, prng.int(ttlMs.least, ttlMs.most));
      else await this.#read(client, skerry, must(this.#keys[prng.int(0, this.#keys.length - 1)], 'a key'));
      await client.pause(prng.random() * pauseMs);
    }
    client.kill();
    this.#clients--;
  }

  async #write(skerry: SkerryClient, own: Known, expireInMs: number): Promise<void> {
    begin(own);
    const sentMs = this.#clocks.trueTimeMs;
    const mutation = { type: 'set', key: own.key, value: `${own.writes}`, expireInMs } as const;
    const answer = await givenUp(skerry.write({ mutations: [mutation], report: true }));
    if (answer === 'givenUp' || !answer.ok) return;
    const { revision, findings } = answer;
    own.revision = Math.max(own.revision, revision);
    // An earlier write that timed out can no longer be applied.
    own.isOpen = false;
    own.expiresAtMs = findings[0]?.expiresAtMs ?? Math.floor(revision / 1000) + expireInMs;
    const { trueTimeMs, slackMs } = this.#clocks;
    const beganMs = own.expiresAtMs - expireInMs;
    if (beganMs < sentMs - slackMs || beganMs > trueTimeMs + slackMs) {
      throw new SafetyError(`the lifetime of ${own.key} begins at ${beganMs}, and it was written at ${sentMs}`);
    }
    this.#cluster.environment.log(`${own.key} at ${revision} expires at ${own.expiresAtMs}`);
  }

  async #renew(skerry: SkerryClient, own: Known, expireInMs: number): Promise<void> {
    begin(own);
    const mutation = { type: 'touch', key: own.key, expireInMs } as const;
    own.isOpen = (await givenUp(skerry.write({ mutations: [mutation] }))) === 'givenUp';
    this.#cluster.environment.log(`${own.key} is renewed for ${expireInMs}`);
  }

  /**
   * Identifies the running stores if all have verified their clocks. An unverified leader expires entries
   * late.
   */
  #verifiedStores(): string | null {
    const running = this.#cluster.running();
    if (!running.every(({ store }) => store.clock.isVerified)) return null;
    return running.map(({ store }) => store.clock.trusted.generation).join();
  }

  async #read(client: SimClient, skerry: SkerryClient, known: Known): Promise<void> {
    const { expiredUpTo, revision, expiresAtMs, isOpen, writes } = known;
    const isFollowers = client.prng.chance(0.2);
    const earliestMs = this.#clocks.trueTimeMs - this.#clocks.slackMs;
    const stores = this.#verifiedStores();
    const entry = await givenUp(skerry.getEntry(known.key, isFollowers ? { consistency: 'follower' } : {}));
    if (entry === 'givenUp') return;
    this.#cluster.environment.log(`${client.name} ${known.key} -> ${entry?.revision ?? 'gone'}`);
    if (entry === null) {
      known.expiredUpTo = Math.max(known.expiredUpTo, revision);
      const { trueTimeMs, slackMs } = this.#clocks;
      if (writes === known.writes && expiresAtMs !== null && trueTimeMs + slackMs < expiresAtMs) {
        throw new SafetyError(`${known.key} is gone at ${trueTimeMs}, and expires at ${expiresAtMs}`);
      }
      return;
    }
    if (entry.revision <= expiredUpTo) throw new SafetyError(`${known.key} came back with revision ${entry.revision}`);
    if (!isFollowers && stores !== null && stores === this.#verifiedStores() && isPast(entry, earliestMs)) {
      throw new SafetyError(`${known.key} is there at ${earliestMs}, and expired at ${entry.expiresAtMs}`);
    }
    known.expiredUpTo = Math.max(known.expiredUpTo, entry.revision - 1);
    known.revision = Math.max(known.revision, entry.revision);
    if (!isOpen && writes === known.writes) known.expiresAtMs = entry.expiresAtMs;
  }
}

function begin(own: Known): void {
  own.writes++;
  own.expiresAtMs = null;
  own.isOpen = true;
}

function isPast({ expiresAtMs }: DecodedRow, wallMs: number): boolean {
  return expiresAtMs > 0 && expiresAtMs <= wallMs;
}

function givenUp<T>(operation: Promise<T>): Promise<T | 'givenUp'> {
  return operation.catch((error: unknown) => {
    if (error instanceof SkerryError) return 'givenUp';
    throw error;
  });
}
