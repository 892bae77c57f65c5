import { type Operation, WriteOperation } from './operation.js';
import { Session, type SequencedWrite } from './session.js';
import type { CachedShard, ShardCache } from './shard_cache.js';

/**
 * Connects writes to the session. It holds them until there is a session id, numbers them when they are sent,
 * and reassigns them when shards change.
 */
export class SessionWrites {
  readonly session: Session;
  readonly #cache: ShardCache;
  readonly #request: () => void;
  readonly #waiting = new Set<Operation>();
  #opening = false;

  /** `request` requests a session id. For `over`, see Session. */
  constructor(cache: ShardCache, request: () => void, over: (write: SequencedWrite) => void) {
    this.session = new Session(over);
    this.#cache = cache;
    this.#request = request;
  }

  /** Requests a session id, unless a request is already in flight. */
  open(): void {
    if (this.#opening) return;
    this.#opening = true;
    this.#request();
  }

  /** Holds the operation and returns true if it is a write and the session has no id yet. */
  waits(operation: Operation): boolean {
    if (!(operation instanceof WriteOperation) || this.session.id !== 0) return false;
    this.#waiting.add(operation);
    this.open();
    return true;
  }

  /** Completes the request, with a null id if it failed. Returns the operations that were waiting for it. */
  opened(sessionId: number | null): Operation[] {
    this.#opening = false;
    if (sessionId !== null) this.session.open(sessionId);
    const waited = [...this.#waiting];
    this.#waiting.clear();
    return waited;
  }

  /** Stops holding an operation that has finished. */
  forget(operation: Operation): void {
    this.#waiting.delete(operation);
  }

  /** Makes the write take a new sequence number when it is resent. No attempt may have been applied. */
  renumber(write: WriteOperation): void {
    this.session.remove(write);
    write.sequence = 0;
  }

  /**
   * Numbers a write and assigns it to its shard. If the shard has changed, its low watermark may be above the
   * old sequence number, so the write gets a new one unless it may already have been applied.
   */
  settleIn(write: WriteOperation, shardId: number): void {
    if (write.sequence > 0 && write.sequenceShardId !== shardId && !write.maybeApplied) this.renumber(write);
    if (write.sequence === 0) this.session.number(write);
    write.sequenceShardId = shardId;
    this.session.placeIn(write, shardId);
  }

  /** Reassigns the writes of shards whose ranges have changed. */
  displaced(shards: readonly (CachedShard | null)[] | null): void {
    if (shards === null) return;
    const shardIds = shards.flatMap((s) => (s === null ? [] : [s.shardId]));
    for (const write of this.session.displace(shardIds)) {
      if (write instanceof WriteOperation) this.place(write);
    }
  }

  place(write: WriteOperation): void {
    const shardIds = [write.key, ...write.moreKeys].map((key) => this.#cache.find(key)?.shardId ?? null);
    this.session.placeAmong(write, shardIds);
  }
}
