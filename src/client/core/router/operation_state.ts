import { assert } from '../../../base/assert.js';
import type { CachedShard } from './shard_cache.js';

/**
 * Where an operation is:
 *
 *     waiting ─▶ routing ⇄ sent ─▶ done
 *                   ▲         │
 *                   └ backoff ┘
 *
 *     waiting    for an in-flight slot, the session id, or an earlier write to its key
 *     routing    waiting for a route lookup
 *     sent       given to a connection, which may not have written it yet
 *     backoff    backing off before the next attempt
 *     suspended  instead of `sent`, for a write that does not fit into one shard (suspendable_write.ts)
 *
 * A retry that has lost its slot is `waiting` again.
 * Every stage can lead to `done`, which is final. WriteOperation adds what is known about a write's outcome.
 */
type Stage = 'waiting' | 'routing' | 'backoff' | 'sent' | 'suspended' | 'done';

/** The progress of an operation. It is a base class, so that a call still allocates only one object. */
export class OperationState {
  #stage: Stage = 'waiting';
  #attempts = 0;
  #shard: CachedShard | null = null;
  #storeId = 0;
  #written = false;
  #writtenMs = 0;
  #backoffs = 0;
  #attemptsSinceBackoff = 0;
  #needsRouteLookup = false;

  get state(): Stage {
    return this.#stage;
  }

  get done(): boolean {
    return this.#stage === 'done';
  }

  get attempts(): number {
    return this.#attempts;
  }

  /** The route of the latest attempt. */
  get shard(): CachedShard | null {
    return this.#shard;
  }

  get storeId(): number {
    return this.#storeId;
  }

  /** True from the time the attempt is written to a stream until its response arrives. */
  get written(): boolean {
    return this.#written;
  }

  /** When the latest attempt was written, on the runtime's monotonic clock. */
  get writtenMs(): number {
    return this.#writtenMs;
  }

  get backoffs(): number {
    return this.#backoffs;
  }

  get attemptsSinceBackoff(): number {
    return this.#attemptsSinceBackoff;
  }

  /** Whether to look up the route after the backoff, even if one is cached. */
  get needsRouteLookup(): boolean {
    return this.#needsRouteLookup;
  }

  awaitSlot(): void {
    this.moveTo('waiting');
  }

  awaitRoute(): void {
    this.moveTo('routing');
  }

  beginAttempt(shard: CachedShard, storeId: number): void {
    this.moveTo('sent');
    this.#shard = shard;
    this.#storeId = storeId;
    this.#attemptsSinceBackoff++;
    this.countAttempt();
  }

  markWritten(nowMs: number): void {
    assert(this.#stage === 'sent', 'only an attempt that has begun is written');
    this.#written = true;
    this.#writtenMs = nowMs;
  }

  /** The attempt has its response, or will get none. */
  endAttempt(): void {
    assert(this.#stage === 'sent', 'only an attempt that has begun ends');
    this.#written = false;
  }

  backOff(needsRouteLookup: boolean): void {
    this.moveTo('backoff');
    this.#backoffs++;
    this.#attemptsSinceBackoff = 0;
    this.#needsRouteLookup = needsRouteLookup;
  }

  /** The call is idempotent. */
  markDone(): void {
    this.#stage = 'done';
  }

  protected countAttempt(): void {
    this.#attempts++;
  }

  protected moveTo(stage: Exclude<Stage, 'done'>): void {
    assert(this.#stage !== 'done', 'a finished operation does not continue');
    assert(!this.#written, 'an attempt that was written ends before its operation continues');
    this.#stage = stage;
  }
}
