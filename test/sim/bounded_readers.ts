import { must } from '../../src/base/assert.js';
import { Prng } from '../../src/base/prng.js';
import { type Locality, type ReadOptions, SkerryClient, SkerryError } from '../../src/client/index.js';
import type { MachineEnvironment } from '../../src/testing/machines/machine.js';
import type { SimCluster } from './cluster.js';
import type { Plan } from './plan.js';
import { SafetyError } from './verdict.js';
import { SimClient } from './workload.js';

/** They are spread over the shards of an ordered keyspace too. */
const keys = ['0', 'P', 'b', 'l', 'z'].map((first) => `${first}-bounded`);
/** From a few round trips to more than most pauses. */
const boundsMs = [30, 100, 300, 600, 1_500];
/** The maximum pause between two operations of a lane. */
const pauseMs = 150;
/** A reader's lanes run concurrently, so that reads keep arriving at a store that is paused. */
const lanesPerReader = 2;
const writers = 2;
/** A writer soon turns to other keys if a shard has no leader. */
const writeTimeoutMs = 500;
/** Client numbers start above those of the other clients. */
const firstNumber = 7_000;

interface Acknowledgement {
  readonly atMs: number;
  readonly revision: number;
}

/**
 * Clients that read with `maxStaleness` while others write. A read must return at least the revision of every
 * write that was acknowledged more than its bound before it began, by the true time. Half of the writes span
 * shards, and their clients often stall before they resolve the locks.
 */
export class BoundedReaders {
  readonly #around: MachineEnvironment;
  readonly #readers: number;
  readonly #localities: readonly Locality[];
  readonly #prng: Prng;
  readonly #acknowledged = new Map<string, Acknowledgement[]>(keys.map((key) => [key, []]));
  #isStopped = false;
  #lanes = 0;

  /** Labels the stores, so it must run before they start. */
  constructor({ environment, stores }: SimCluster, plan: Plan) {
    for (const store of stores) store.labels = [...store.labels, { key: 'name', value: store.name }];
    this.#localities = [{}, ...stores.map(({ name }) => ({ name }))];
    this.#around = environment;
    this.#readers = plan.boundedReaders;
    this.#prng = new Prng(plan.boundedSeed);
  }

  get running(): number {
    return this.#lanes;
  }

  start(): void {
    if (this.#readers === 0) return;
    for (let at = 0; at < writers + this.#readers; at++) {
      const number = firstNumber + at;
      const client = new SimClient(`bounded-${number}`, number, this.#around, this.#prng.nextU32());
      // With one bound, a reader stays at a replica that is cut off for as long as that bound allows.
      const maxStaleness = pick(boundsMs, this.#prng);
      const run =
        at < writers
          ? this.#run(client, 1, (skerry) => this.#write(client, skerry))
          : this.#run(client, lanesPerReader, (skerry) => this.#read(client, skerry, maxStaleness));
      run.catch((error: unknown) => this.#around.unexpected(error as Error));
    }
  }

  stop(): void {
    this.#isStopped = true;
  }

  async #run(client: SimClient, lanes: number, perform: (skerry: SkerryClient) => Promise<void>): Promise<void> {
    this.#lanes++;
    const locality = pick(this.#localities, client.prng);
    const skerry = await client.open((options) => SkerryClient.connect({ ...options, locality }));
    const runLane = async (): Promise<void> => {
      while (!this.#isStopped) {
        await perform(skerry).catch((error: unknown) => {
          if (!(error instanceof SkerryError) || error.code === 'INVALID_ARGUMENT') throw error;
          this.#around.log(`${client.name} -> ${error.code}`);
        });
        await client.pause(client.prng.random() * pauseMs);
      }
    };
    await Promise.all(Array.from({ length: lanes }, runLane));
    await skerry.settled();
    client.kill();
    this.#lanes--;
  }

  async #write(client: SimClient, skerry: SkerryClient): Promise<void> {
    const { prng } = client;
    const written = [...new Set([pick(keys, prng), ...(prng.chance(0.5) ? [pick(keys, prng)] : [])])];
    const answer = await skerry.write(
      { mutations: written.map((key) => ({ type: 'set', key, value: client.name })) },
      { timeoutMs: writeTimeoutMs },
    );
    if (!answer.ok) throw new SafetyError(`a write of ${written.join()} without checks was rejected`);
    const { revision } = answer;
    for (const key of written) this.#acknowledged.get(key)?.push({ atMs: this.#around.clock.nowMs, revision });
    this.#around.log(`${client.name} wrote ${written.join()} at ${revision}`);
    if (written.length > 1 && prng.chance(0.3)) client.stall(prng.int(50, 600));
  }

  async #read({ name, prng }: SimClient, skerry: SkerryClient, maxStaleness: number): Promise<void> {
    const beforeMs = this.#around.clock.nowMs - maxStaleness;
    for (const [key, revision] of await readAny(skerry, prng, { maxStaleness })) {
      this.#around.log(`${name} read ${key} within ${maxStaleness} ms at ${revision}`);
      const missed = this.#acknowledged.get(key)?.find((one) => one.atMs < beforeMs && one.revision > revision);
      if (missed === undefined) continue;
      const ageMs = Math.round(beforeMs + maxStaleness - missed.atMs);
      throw new SafetyError(`a read of ${key} with a bound of ${maxStaleness} ms missed a write of ${ageMs} ms before`);
    }
  }
}

/** Gets or lists some keys. Returns their revisions, with 0 for a missing key. */
async function readAny(skerry: SkerryClient, prng: Prng, options: ReadOptions): Promise<[string, number][]> {
  const key = pick(keys, prng);
  const roll = prng.random();
  if (roll < 0.5) return [[key, (await skerry.getEntry(key, options))?.revision ?? 0]];
  if (roll < 0.8) {
    const entries = await skerry.getEntries(keys, options);
    return keys.map((one, at) => [one, entries[at]?.revision ?? 0]);
  }
  let revision = 0;
  for await (const entry of skerry.scan({ ...options, prefix: key })) revision = entry.revision;
  return [[key, revision]];
}

function pick<T>(items: readonly T[], prng: Prng): T {
  return must(items[prng.int(0, items.length - 1)], 'an item');
}
