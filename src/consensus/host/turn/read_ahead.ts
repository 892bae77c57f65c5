import { markReached } from '../../../base/coverage_marks.js';
import { toMapKey } from '../../../model/encoded_key.js';
import type { Command } from '../../../net/wire/entry_codec.js';
import { cacheOf } from '../../../storage/cached_engine.js';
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
  /** The reads in progress by key, so that an entry does not wait for the values of later ones. */
  readonly #reads = new Map<string, Promise<void>>();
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
    const keys = peer.stateMachine.keysToRead?.(commands) ?? null;
    if (keys === null || this.#keys.length + keys.length > prefetchKeysMax) return;
    if (cacheOf(this.#host.engine).getNow(keys) !== null) return;
    this.activate();
    for (const key of keys) this.#keys.push(key);
  }

  start(): void {
    if (this.#keys.length === 0) return;
    const keys = this.#keys;
    const names = keys.map(toMapKey);
    this.#keys = [];
    markReached('values-read-ahead');
    const read: Promise<void> = this.#load(keys).then(
      () => {
        this.#readCount--;
        for (const name of names) if (this.#reads.get(name) === read) this.#reads.delete(name);
      },
      (error: unknown) => this.#host.fail(error),
    );
    this.#readCount++;
    for (const name of names) if (!this.#reads.has(name)) this.#reads.set(name, read);
  }

  async #load(keys: readonly Buffer[]): Promise<void> {
    const { engine, options } = this.#host;
    const cache = cacheOf(engine);
    const stamp = cache.writeStamp;
    try {
      await engine.getMany(keys, Math.floor(options.limits.applyReadBytes / options.limits.suspendedPasses));
    } catch (error) {
      // The pass reads the keys again, and handles the engine's errors.
      if (!(error instanceof EngineError)) throw error;
    }
    if (cache.getNow(keys) !== null) return;
    // The cache also rejects a value if its key, or one with a similar hash, was written during the read.
    const wasOvertaken = cache.writeStamp > stamp && keys.some((key) => cache.findLastWriteStamp(key) > stamp);
    if (!wasOvertaken) this.#pausedUntilTick = this.#host.tick + readAheadTicks;
  }

  /** Resolves when the reads of these keys have ended. Returns null if none is being read. */
  waitFor(keys: readonly Buffer[]): Promise<unknown> | null {
    const reads = new Set<Promise<void>>();
    for (const key of keys) {
      const read = this.#reads.get(toMapKey(key));
      if (read !== undefined) reads.add(read);
    }
    return reads.size === 0 ? null : Promise.all(reads);
  }
}
