import { must } from '../../src/base/assert.js';
import { type LoggedChange, type SkerryClient, SkerryError } from '../../src/client/index.js';
import type { Prng } from '../../src/base/prng.js';
import { decodeRow } from '../../src/net/wire/row_codec.js';
import { SafetyError } from './verdict.js';

/** They are in different shards of most keyspaces, so that one is prepared and the other is in the primary. */
const counters = ['a-tally', 'z-tally'];
/** Each write of a burst sets one of these keys. */
const ownKeys = ['a-share', 'z-share', 'key-3-share', 'key-7-share', 'odd,share'];
const timeoutMs = 10_000;

interface Addition {
  /** The value that it stores under its own key. */
  readonly name: string;
  /** Its revision once it is acknowledged, 0 if it certainly failed, and null while that is unknown. */
  revision: number | null;
  /** The values of the counters that it returned, if it asked for them. */
  reported: readonly bigint[];
}

/**
 * Bursts of writes that each set a key and add 1 to two counters, so that their client commits them in groups.
 * Two rules hold for every write (docs/internals/protocol.md, "Group commits"):
 *
 * 1. The change log has all of it at its revision, and thus so have snapshots, feeds and restores.
 * 2. A check with its revision fails once another write has changed the key.
 */
export class GroupAdditions {
  readonly #additions: Addition[] = [];

  /** Makes one burst, and checks the second rule. @throws SafetyError */
  async addInBurst(skerry: SkerryClient, prng: Prng): Promise<void> {
    const report = prng.chance(0.5);
    const keys = ownKeys.slice(0, prng.int(2, ownKeys.length));
    const revisions = await Promise.all(keys.map((key) => this.#add(skerry, key, report)));
    const key = must(counters[prng.int(0, counters.length - 1)], 'a counter');
    const expectOutdated = async (revision: number): Promise<void> => {
      const result = await attempt(skerry.write({ checks: [{ key, revision }], mutations: [] }, { timeoutMs }));
      if (result instanceof SkerryError || !result.ok) return;
      throw new SafetyError(`a check of ${key} at ${revision} misses the later additions of [${revisions.join()}]`);
    };
    const acknowledged = revisions.filter((revision) => revision > 0);
    await Promise.all(acknowledged.slice(0, -1).map(expectOutdated));
  }

  /** Returns the revision of the write, or 0 if there is none. */
  async #add(skerry: SkerryClient, key: string, report: boolean): Promise<number> {
    const addition: Addition = { name: `addition ${this.#additions.length}`, revision: null, reported: [] };
    this.#additions.push(addition);
    const sums = counters.map((counter) => ({ type: 'fold', key: counter, by: 'sum', operand: 1n }) as const);
    const mutations = [...sums, { type: 'set', key, value: addition.name } as const];
    const result = await attempt(skerry.write({ mutations, report }, { timeoutMs }));
    if (result instanceof SkerryError) {
      if (result.code !== 'UNDETERMINED') addition.revision = 0;
      return 0;
    }
    if (!result.ok) throw new SafetyError(`${addition.name} has no checks, but had a conflict`);
    addition.revision = result.revision;
    addition.reported = result.findings.slice(0, sums.length).map(({ counter }) => counter.readBigInt64BE());
    return result.revision;
  }

  /** Checks the first rule. `log` has all changes of the keyspace, in order. @throws SafetyError */
  checkLog(log: readonly LoggedChange[]): void {
    const stored = listVersions(log, ownKeys);
    const revisions = stored.map(({ revision }) => revision);
    for (const counter of counters) {
      const found = listVersions(log, [counter]).map(({ revision, value }) => `${value.readBigInt64BE()}@${revision}`);
      const expected = revisions.map((revision, at) => `${at + 1}@${revision}`);
      if (found.join() === expected.join()) continue;
      throw new SafetyError(`the log of ${counter} has [${found.join()}] instead of [${expected.join()}]`);
    }
    for (const { name, revision, reported } of this.#additions) {
      const logged = stored.filter(({ value }) => value.toString() === name).map((version) => version.revision);
      const expected = revision ?? logged[0] ?? 0;
      if (logged.join() !== (expected === 0 ? '' : `${expected}`)) {
        throw new SafetyError(`${name} returned revision ${expected}, but the log has it at [${logged.join()}]`);
      }
      if (reported.some((value) => value !== BigInt(revisions.indexOf(expected) + 1))) {
        throw new SafetyError(`${name} returned [${reported.join()}], which the counters did not have at ${expected}`);
      }
    }
  }
}

function listVersions(log: readonly LoggedChange[], keys: readonly string[]): { revision: number; value: Buffer }[] {
  return log.flatMap((change) => {
    // In a hash keyspace, the encoded key begins with a hash.
    if (change.type !== 'set' || !keys.some((key) => change.key.toString('latin1').endsWith(key))) return [];
    const { revision, value } = decodeRow(change.row);
    if (revision !== change.revision) throw new SafetyError(`a change at ${change.revision} stores ${revision}`);
    return [{ revision, value }];
  });
}

async function attempt<T>(call: Promise<T>): Promise<T | SkerryError> {
  try {
    return await call;
  } catch (error) {
    if (!(error instanceof SkerryError)) throw error;
    return error;
  }
}
