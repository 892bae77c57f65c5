import assert, { deepStrictEqual as same } from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Kv } from '../../src/client/index.js';
import { createRandom } from '../support/random.js';

const random = createRandom();

const hourMs = 3_600_000;
/** The pause after a round. The long one keeps the load from starving the servers that are starting. */
const shortPauseMs = 20;
const longPauseMs = 600;

/**
 * The load of the rolling upgrade test. Each worker repeats a round of operations and checks every result.
 * Keys that begin with `a` and with `z` must be in different shards.
 */
export class UpgradeLoad {
  /** Completed rounds, by worker. */
  readonly rounds = new Map<string, number>();
  readonly #workers: Promise<void>[] = [];
  #stopped = false;
  #pauseMs = longPauseMs;
  #lockHolders = 0;
  #lockedIncrements = 0n;

  /** Starts one worker of each kind for a client. */
  addClient(name: string, kv: Kv): void {
    const expired: string[] = [];
    this.#start(`${name} cross-shard`, (round) => writeAcrossShards(kv, name, round));
    this.#start(`${name} expiry`, (round) => writeExpiring(kv, name, round, expired));
    this.#start(`${name} lock`, () => this.#incrementUnderLock(kv));
  }

  /** Runs `work` under the load. Rejects as soon as an operation of the load fails. */
  async during(work: () => Promise<void>): Promise<void> {
    try {
      await Promise.race([work(), Promise.all(this.#workers)]);
    } finally {
      this.#stopped = true;
    }
    await Promise.all(this.#workers);
  }

  /** Runs `step` and `rounds` further rounds with short pauses, so that operations are in flight. */
  async intensify(rounds: number, step?: () => Promise<void>): Promise<void> {
    this.#pauseMs = shortPauseMs;
    await this.#advance(1);
    await step?.();
    await this.#advance(rounds);
    this.#pauseMs = longPauseMs;
  }

  /** Resolves when every worker has completed `count` further rounds. */
  async #advance(count: number): Promise<void> {
    const before = new Map(this.rounds);
    const isBehind = ([worker, rounds]: [string, number]): boolean => rounds < (before.get(worker) ?? 0) + count;
    while (!this.#stopped && [...this.rounds].some(isBehind)) await sleep(shortPauseMs);
  }

  #start(worker: string, runRound: (round: number) => Promise<void>): void {
    const run = async (): Promise<void> => {
      for (let round = 0; !this.#stopped; round++) {
        this.rounds.set(worker, round);
        await runRound(round);
        await sleep(this.#pauseMs);
      }
    };
    this.#workers.push(run().catch((cause: unknown) => Promise.reject(new Error(`${worker} failed`, { cause }))));
  }

  /** All clients compete for one lock. The counter would show a lost or a repeated write. */
  async #incrementUnderLock(kv: Kv): Promise<void> {
    const lock = await kv.lock('contended', { ttl: 60_000 });
    same(++this.#lockHolders, 1, 'the lock has two holders');
    same((await kv.atomic().holding(lock).sum('a/counter', 1n).commit()).ok, true, 'the lock was lost');
    same((await kv.get('a/counter')).value, ++this.#lockedIncrements);
    this.#lockHolders--;
    await lock.release();
  }
}

async function writeAcrossShards(kv: Kv, name: string, round: number): Promise<void> {
  const [low, high] = [`a/pair/${name}`, `z/pair/${name}`];
  const before = await kv.get(low);
  const commit = await kv.atomic().check(before).set(low, round).set(high, round).commit();
  assert.ok(commit.ok && commit.revision > (before.revision ?? ''), 'the commit failed, or its revision decreased');
  const entries = await kv.getMany([low, high]);
  same(
    entries.map(({ value }) => value),
    [round, round],
  );
}

/** Long-lived entries must stay, and short-lived ones must expire and never return. */
async function writeExpiring(kv: Kv, name: string, round: number, expired: string[]): Promise<void> {
  const shard = round % 2 === 0 ? 'a' : 'z';
  const [long, short] = [`${shard}/long/${name}/${round}`, `${shard}/short/${name}/${round}`];
  const startMs = Date.now();
  await kv.set(long, round, { expireIn: hourMs });
  await kv.set(short, round, { expireIn: 100 });
  const lifetimeMs = Number((await kv.get(long)).expiresAt) - startMs;
  assert.ok(Math.abs(lifetimeMs - hourMs) < 120_000, `an entry for one hour expires after ${lifetimeMs} ms`);
  while ((await kv.get(short)).value !== null) {
    assert.ok(Date.now() - startMs < 120_000, `${short} does not expire`);
    await sleep(50);
  }
  expired.push(short);
  const earlier = Math.floor(random.random() * expired.length);
  const earlierShort = expired[earlier] ?? short;
  const entries = await kv.getMany([earlierShort, earlierShort.replace('/short/', '/long/')]);
  same(
    entries.map(({ value }) => value),
    [null, earlier],
  );
}
