import { markReached } from '../../../base/coverage_marks.js';
import type { Command } from '../../../net/wire/entry_codec.js';
import { EngineError } from '../../../storage/engine.js';
import type { HostContext } from '../host_context.js';
import { prefetchKeysMax, readAheadTicks } from '../limits.js';
import type { Replica } from '../replica/replica.js';

/**
 * Loads the values that proposed commands will need into the engine's cache, while their entries are being
 * replicated. A conditional write then waits for the log and the disk at the same time, and the writes of one
 * group do not wait for each other's reads. No result depends on it: a pass reads whatever is not cached.
 */
export class ReadAhead {
  readonly #host: HostContext;
  /** Collecting keys costs CPU, so it is done only while values are often not cached. */
  #activeUntilTick = 0;
  /** Values that the cache does not keep, such as large ones, would be read twice. */
  #pausedUntilTick = 0;
  #keys: Buffer[] = [];
  #groups: Replica[] = [];
  /** The latest read of each group that has one in progress. */
  readonly #reads = new Map<Replica, Promise<void>>();
  #readCount = 0;

  constructor(host: HostContext) {
    this.#host = host;
  }

  get isActive(): boolean {
    const { tick, options } = this.#host;
    return (
      tick < this.#activeUntilTick && tick >= this.#pausedUntilTick && this.#readCount < options.limits.suspendedPasses
    );
  }

  /** Called when a value was not cached. */
  activate(): void {
    this.#activeUntilTick = this.#host.tick + readAheadTicks;
  }

  /** Adds the keys of client commands to the read that start() begins. */
  add(peer: Replica, commands: readonly Command[]): void {
    const keys = peer.stateMachine.keysToRead(commands);
    if (keys === null || this.#keys.length + keys.length > prefetchKeysMax) return;
    if (this.#host.engine.getNow(keys) !== null) return;
    this.activate();
    for (const key of keys) this.#keys.push(key);
    this.#groups.push(peer);
  }

  start(): void {
    if (this.#groups.length === 0) return;
    const [keys, groups] = [this.#keys, this.#groups];
    this.#keys = [];
    this.#groups = [];
    markReached('values-read-ahead');
    const read = this.#load(keys)
      .catch((error: unknown) => this.#host.fail(error))
      .finally(() => {
        this.#readCount--;
        for (const peer of groups) if (this.#reads.get(peer) === read) this.#reads.delete(peer);
      });
    this.#readCount++;
    for (const peer of groups) this.#reads.set(peer, read);
  }

  async #load(keys: readonly Buffer[]): Promise<void> {
    const { engine, options } = this.#host;
    try {
      await engine.getMany(keys, Math.floor(options.limits.applyReadBytes / options.limits.suspendedPasses));
    } catch (error) {
      // The pass reads the keys again, and handles the engine's errors.
      if (!(error instanceof EngineError)) throw error;
    }
    if (engine.getNow(keys) === null) this.#pausedUntilTick = this.#host.tick + readAheadTicks;
  }

  /** Resolves when the groups' reads have ended. Returns null if they have none. */
  waitFor(groups: Iterable<Replica>): Promise<unknown> | null {
    const reads = new Set<Promise<void>>();
    for (const peer of groups) {
      const read = this.#reads.get(peer);
      if (read !== undefined) reads.add(read);
    }
    return reads.size === 0 ? null : Promise.all(reads);
  }
}
