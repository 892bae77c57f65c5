import type { Runtime } from '../../../base/runtime.js';
import { waitingOpsMin } from '../../limits.js';
import { LoadShedder } from '../load/load_shedder.js';
import { sharedChecksMax } from '../router/key_queues.js';

/** The keys whose load is remembered. The one that was congested first is forgotten first. */
const congestedKeysMax = 256;

/**
 * Sheds the transactions that read a key which too many commits check, such as the definition of a collection.
 *
 * Only sharedChecksMax of those commits run at a time, so their backlog grows while the windows have room. A
 * commit is never refused, because its transaction has been admitted. New ones are refused at their first read.
 */
export class SharedReads {
  readonly #runtime: Runtime;
  /** By encoded key, the unfinished commits that check it. */
  readonly #commits = new Map<string, number>();
  readonly #shedders = new Map<string, LoadShedder>();

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
  }

  /** Counts a commit that checks these keys, until it ends. */
  async track<T>(names: readonly string[], commit: () => Promise<T>): Promise<T> {
    for (const name of names) this.#commits.set(name, (this.#commits.get(name) ?? 0) + 1);
    try {
      const result = await commit();
      for (const name of names) this.#shedders.get(name)?.recordServed();
      return result;
    } catch (error) {
      for (const name of names) this.#shedders.get(name)?.recordDropped();
      throw error;
    } finally {
      for (const name of names) {
        const left = (this.#commits.get(name) ?? 0) - 1;
        if (left > 0) this.#commits.set(name, left);
        else this.#commits.delete(name);
      }
    }
  }

  /** Returns the outcome of a transaction that must not begin by reading these keys, or else null. */
  refuseIfOverloaded(names: readonly string[], timeoutMs: number): Promise<never> | null {
    for (const name of names) {
      const waiting = (this.#commits.get(name) ?? 0) - sharedChecksMax;
      if (waiting <= 0) continue;
      const shedder = this.#findShedder(name);
      if (!shedder.admits(timeoutMs, waiting, sharedChecksMax))
        return new Promise((_, reject) => shedder.refuse(reject));
    }
    return null;
  }

  #findShedder(name: string): LoadShedder {
    const shedder = this.#shedders.get(name) ?? new LoadShedder(this.#runtime, waitingOpsMin);
    this.#shedders.set(name, shedder);
    const [oldest = name] = this.#shedders.keys();
    if (this.#shedders.size > congestedKeysMax) this.#shedders.delete(oldest);
    return shedder;
  }
}
