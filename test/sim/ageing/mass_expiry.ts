import { must } from '../../../src/base/assert.js';
import type { SkerryClient } from '../../../src/client/index.js';
import { SafetyError } from '../verdict.js';
import { awaitStatus, Lanes } from './lanes.js';

const prefix = 'bulk-';
const batchEntriesMax = 60;
const ttlMs = { least: 500, most: 4_000 };

/**
 * A client that writes batches of entries that expire together, and sometimes overwrites an earlier batch. No
 * entry may be visible in the end. The audit checks that their rows and index entries are removed.
 */
export class MassExpiry extends Lanes {
  #skerry: Promise<SkerryClient> | null = null;

  start(): void {
    const skerry = (this.#skerry = this.newClient().connect());
    this.repeat(4_000, async () => {
      const batch = this.prng.int(1, 8);
      const expireInMs = this.prng.int(ttlMs.least, ttlMs.most);
      const keys = Array.from({ length: this.prng.int(1, batchEntriesMax) }, (_, at) => `${prefix}${batch}-${at}`);
      const client = await skerry;
      const statuses = await Promise.all(keys.map((key) => awaitStatus(client.set(key, 'v', { expireInMs }))));
      this.note(`${statuses.filter((status) => status === 'applied').length} entries expire in ${expireInMs} ms`);
    });
  }

  async check(): Promise<void> {
    const { clock } = this.cluster;
    await clock.advance(2 * ttlMs.most);
    const findVisible = async (): Promise<string | null> => {
      for await (const { key } of (await must(this.#skerry, 'the writer')).scan()) {
        if (key.includes(prefix)) return key.toString();
      }
      return null;
    };
    const visible = await clock.resolve(findVisible());
    if (visible !== null) throw new SafetyError(`${visible} is visible long after it has expired`);
  }
}
