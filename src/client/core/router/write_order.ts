import { waitingOpsMin } from '../../limits.js';
import { type KeyQueueEntry, KeyQueues } from './key_queues.js';
import { type Operation, WriteOperation } from './operation.js';
import { RangeWrite } from './range_write.js';
import { SuspendableWrite } from './suspendable_write.js';

/** Orders the writes of a client by key: each kind of write takes its place in the key queues (key_queues.ts). */
export class WriteOrder {
  readonly #keyQueues = new KeyQueues<KeyQueueEntry<WriteOperation>>();

  /** Returns false if the write must wait for an earlier one. next() then returns it later. */
  enter(write: WriteOperation): boolean {
    if (write.usesKeyQueues) return this.#keyQueues.enter(write.queueEntry);
    return !(write instanceof RangeWrite) || this.#keyQueues.enterRange(write.queueEntry, write.span, write.contains);
  }

  /** Returns an unfinished write that no longer waits, or null. */
  next(): WriteOperation | null {
    for (;;) {
      const write = this.#keyQueues.next()?.write ?? null;
      if (write?.done !== true) return write;
    }
  }

  /** Lets the later writes start. A suspended write stays until its owner has returned it. */
  leave(write: WriteOperation): void {
    if (!(write instanceof SuspendableWrite && write.isSuspended)) this.#keyQueues.leave(write.queueEntry);
  }

  /** Replaces a write by its parts in the queues of its keys. */
  divide(original: WriteOperation, groups: readonly (readonly number[])[], parts: readonly WriteOperation[]): void {
    if (!original.queueEntry.isQueued) return;
    const entries = parts.map((part) => part.queueEntry);
    this.#keyQueues.divide(original.queueEntry, groups, entries);
  }

  narrowRange(write: WriteOperation): void {
    this.#keyQueues.narrowRange(write.queueEntry);
  }

  /** Yields the writes that wait only for this one and for each other, in order. */
  *successors(write: WriteOperation): Generator<WriteOperation, void> {
    for (const entry of this.#keyQueues.successors(write.queueEntry)) yield entry.write;
  }

  waitsForRange(operation: Operation): boolean {
    return operation instanceof WriteOperation && this.#keyQueues.waitsForRange(operation.queueEntry);
  }

  waitsBehindMany(operation: Operation): boolean {
    return operation instanceof WriteOperation && this.#keyQueues.waitsBehind(operation.queueEntry, waitingOpsMin);
  }

  /** Whether a write has been in the key queues since this time, and may be holding up a caller. */
  hasWriteBefore(timeMs: number): boolean {
    for (const { write } of this.#keyQueues.firstWrites()) if (write.queuedMs <= timeMs) return true;
    return false;
  }
}
