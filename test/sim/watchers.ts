import { Prng } from '../../src/base/prng.js';
import type { KeyChange, SkerryClient } from '../../src/client/index.js';
import type { MachineEnvironment } from '../../src/testing/machines/machine.js';
import type { Plan } from './plan.js';
import { SafetyError } from './verdict.js';
import { SimClient } from './workload.js';

/** The maximum pause of a slow consumer between two batches of changes. */
const pauseMs = 2_000;
/** The time within which all watchers must receive the last write. It spans several pauses. */
const deliveryTimeoutMs = 20_000;
/** Client numbers start above those of the workload's clients. */
const firstNumber = 1_000;

/**
 * Clients that watch the whole keyspace or some of its keys. The events for a key must never go back in time,
 * and the last one must match the stored value.
 */
export class Watchers {
  readonly #around: MachineEnvironment;
  readonly #plan: Plan;
  readonly #keys: readonly string[];
  readonly #prng: Prng;
  readonly #watchers: Watcher[] = [];

  constructor(around: MachineEnvironment, plan: Plan, keys: readonly string[]) {
    this.#around = around;
    this.#plan = plan;
    this.#keys = keys;
    this.#prng = new Prng(plan.watcherSeed);
  }

  start(): void {
    for (let number = 1; number <= this.#plan.watchers; number++) {
      const keys = number === 1 ? null : this.#keys.filter(() => this.#prng.chance(0.7));
      const watcher = new Watcher(this.#around, firstNumber + number, this.#prng, keys);
      this.#watchers.push(watcher);
      watcher.run().catch((error: unknown) => this.#around.unexpected(error as Error));
    }
  }

  /** Compares the watchers' state with the stored state. All writes must have stopped. */
  async check(): Promise<void> {
    if (this.#watchers.length === 0) return;
    const { clock } = this.#around;
    const reader = new SimClient('reader', firstNumber, this.#around, this.#prng.nextU32());
    const rows = await clock.resolve(reader.connect().then(allRows));
    reader.kill();
    const sinceMs = clock.nowMs;
    for (const watcher of this.#watchers) {
      // With small pages, a slow watcher needs longer. Its remaining changes are finite.
      const isPatient = (): boolean => clock.nowMs < Math.max(sinceMs, watcher.toldAtMs) + deliveryTimeoutMs;
      while (watcher.difference(rows) !== null && isPatient()) await clock.advance(100);
      const difference = watcher.difference(rows);
      if (difference !== null) throw new SafetyError(`${watcher.name} was not told of the last state: ${difference}`);
      watcher.kill();
    }
  }
}

async function allRows(skerry: SkerryClient): Promise<Map<string, string>> {
  const rows = new Map<string, string>();
  for await (const { key, value } of skerry.scan()) rows.set(key.toString('latin1'), value.toString('latin1'));
  return rows;
}

class Watcher {
  readonly name: string;
  toldAtMs = 0;
  readonly #around: MachineEnvironment;
  readonly #client: SimClient;
  /** The watched keys, or null for all keys. */
  readonly #keys: readonly string[] | null;
  readonly #isSlow: boolean;
  readonly #values = new Map<string, string>();
  readonly #revisions = new Map<string, number>();

  constructor(around: MachineEnvironment, number: number, prng: Prng, keys: readonly string[] | null) {
    this.name = `watcher-${number}`;
    this.#around = around;
    this.#keys = keys;
    this.#isSlow = prng.chance(0.4);
    this.#client = new SimClient(this.name, number, around, prng.nextU32());
  }

  async run(): Promise<void> {
    const skerry = await this.#client.connect();
    for await (const changes of skerry.watch(this.#keys ?? {})) {
      for (const change of changes) this.#learn(change);
      if (this.#isSlow) await this.#client.pause(this.#client.prng.random() * pauseMs);
    }
  }

  kill(): void {
    this.#client.kill();
  }

  /** Describes a difference from the stored rows, or returns null if there is none. */
  difference(rows: ReadonlyMap<string, string>): string | null {
    for (const key of this.#keys ?? new Set([...rows.keys(), ...this.#values.keys()])) {
      const [known = 'nothing', there = 'nothing'] = [this.#values.get(key), rows.get(key)];
      if (known !== there) return `${key} has ${there}, it knows ${known}`;
    }
    return null;
  }

  #learn(change: KeyChange): void {
    const key = change.key.toString('latin1');
    const before = this.#revisions.get(key) ?? -1;
    if (change.revision <= before) {
      throw new SafetyError(`${this.name} was told of ${key} at ${change.revision} after ${before}`);
    }
    this.#revisions.set(key, change.revision);
    this.toldAtMs = this.#around.clock.nowMs;
    if (change.type === 'set') this.#values.set(key, change.value.toString('latin1'));
    else this.#values.delete(key);
    this.#around.log(`${this.name} ${key} ${change.type} ${change.revision}`);
  }
}
