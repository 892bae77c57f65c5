import { assert } from '../../../base/assert.js';
import { sequenceSpanMax } from '../../limits.js';
import { type Operation, WriteOperation } from './operation.js';
import { type SequencedWrite, Session } from './session.js';
import type { CachedShard, ShardCache } from './shard_cache.js';

/**
 * Connects writes to the session. It holds them until there is a session id, numbers them when they are sent,
 * and reassigns them when shards change.
 */
export class SessionWrites {
  readonly session: Session;
  readonly #cache: ShardCache;
  readonly #request: () => void;
  readonly #waiting = new Set<WriteOperation>();
  #opening = false;

  /** `request` requests a session id. `onFinished` is called when an abandoned write can no longer be applied. */
  constructor(cache: ShardCache, request: () => void, onFinished: (write: WriteOperation) => void) {
    this.session = new Session((entry) => onFinished(owningWrite(entry)));
    this.#cache = cache;
    this.#request = request;
  }

  /** Requests a session id, unless a request is already in flight. */
  open(): void {
    if (this.#opening) return;
    this.#opening = true;
    this.#request();
  }

  /** Holds the write and returns true if the session has no id yet. */
  waitForSession(write: WriteOperation): boolean {
    if (this.session.id !== 0) return false;
    this.#waiting.add(write);
    this.open();
    return true;
  }

  /** Completes the request, with a null id if it failed. Returns the writes that were waiting for it. */
  completeOpen(sessionId: number | null): WriteOperation[] {
    this.#opening = false;
    if (sessionId !== null) this.session.open(sessionId);
    const waited = [...this.#waiting];
    this.#waiting.clear();
    return waited;
  }

  /** Stops holding a write that has finished. */
  forget(write: WriteOperation): void {
    this.#waiting.delete(write);
  }

  /** Makes the write take a new sequence number when it is resent. No attempt may have been applied. */
  renumber({ sessionEntry }: WriteOperation): void {
    this.session.remove(sessionEntry);
    sessionEntry.sequence = 0;
  }

  /** Like renumber(), but only if so many writes have followed that new ones may soon have to wait. */
  renumberIfLagging(write: WriteOperation): void {
    if (this.session.span(write.shardId) > sequenceSpanMax / 4) this.renumber(write);
  }

  /**
   * Numbers a write and assigns it to its shard. If the shard has changed, its low watermark may be above the
   * old sequence number, so the write gets a new one unless it may already have been applied.
   */
  assignToShard(write: WriteOperation, shardId: number): void {
    const entry = write.sessionEntry;
    if (entry.sequence > 0 && entry.shardId !== shardId && !write.maybeApplied) this.renumber(write);
    if (entry.sequence === 0) this.session.number(entry);
    entry.shardId = shardId;
    this.session.assignToShard(entry, shardId, weigh(write));
  }

  /** Whether a write must wait, because its outcome could evict that of an unfinished one from the shard. */
  lacksSequence(operation: Operation, shardId: number): boolean {
    const isNew = operation instanceof WriteOperation && operation.sessionEntry.sequence === 0;
    return isNew && shardId !== 0 && this.session.span(shardId) >= sequenceSpanMax;
  }

  /** Yields the first of these writes, for which the shard has sequences left. */
  *limitRun(writes: Iterable<WriteOperation>, shardId: number): Generator<WriteOperation, void> {
    let left = sequenceSpanMax - this.session.span(shardId);
    for (const write of writes) {
      if (write.sessionEntry.sequence === 0) {
        left -= weigh(write);
        if (left < 0) return;
      }
      yield write;
    }
  }

  /** Reassigns the writes of shards whose ranges have changed. */
  unassign(shards: readonly (CachedShard | null)[] | null): void {
    if (shards === null) return;
    const shardIds = shards.flatMap((s) => (s === null ? [] : [s.shardId]));
    for (const entry of this.session.unassign(shardIds)) this.assign(owningWrite(entry));
  }

  assign(write: WriteOperation): void {
    const shardIds = [write.key, ...write.moreKeys].map((key) => this.#cache.find(key)?.shardId ?? null);
    this.session.assignToShards(write.sessionEntry, shardIds);
  }
}

/** A shard remembers at least this many results of mutations for each sequence. */
const resultsPerSequence = 8;

function weigh(write: WriteOperation): number {
  return write.conditions.report === true ? Math.max(1, Math.ceil(write.mutations.length / resultsPerSequence)) : 1;
}

function owningWrite(entry: SequencedWrite): WriteOperation {
  assert('write' in entry && entry.write instanceof WriteOperation, 'an entry of the session belongs to a write');
  return entry.write;
}
