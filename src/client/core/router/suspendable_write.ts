import { assert } from '../../../base/assert.js';
import type { SkerryError } from '../../errors.js';
import { WriteOperation } from './operation.js';
import type { KeyGroups } from './operation_policy.js';

/** The ways in which the owner of a suspended write returns it, or a part of it, to the router. */
export interface SuspendingRouter {
  /** Starts the later writes to the keys that a RangeWrite no longer contains. */
  narrow(write: SuspendableWrite): void;
  /** Yields the writes that wait only for this one and for each other, in order. */
  successors(write: SuspendableWrite): Iterable<WriteOperation>;
  /** Routes the write again, which may suspend it again. Nothing of it may have been applied. */
  resume(write: SuspendableWrite): void;
  /** Finishes the write. `error` goes to the caller, unless it already has a result. */
  finishSuspended(write: SuspendableWrite, error?: SkerryError): void;
}

/**
 * A write that its owner carries out by other means if it does not fit into one shard. The router then
 * suspends it: it sends nothing, but still enforces the deadline and keeps the write at the head of the
 * queues of its keys.
 *
 * For example, a client writes {a, z} and then a. While the owner commits {a, z}, the second write waits. It
 * keeps waiting if the caller of the first one times out, because the commit may still be under way. It
 * starts when the owner calls finishSuspended().
 */
export abstract class SuspendableWrite extends WriteOperation {
  #isSuspended = false;

  /** True until the owner returns the write, even if its caller has already received an error. */
  get isSuspended(): boolean {
    return this.#isSuspended;
  }

  suspend(): void {
    assert(!this.#isSuspended && !this.maybeApplied, 'an owner takes over only an unapplied write');
    this.moveTo('suspended');
    this.#isSuspended = true;
  }

  endSuspension(): void {
    assert(this.#isSuspended, 'a suspended write is returned once');
    this.#isSuspended = false;
  }

  /** Ends the suspension of a write that was taken over while it waited for an earlier one. */
  returnToQueue(): void {
    assert(this.queueEntry.blockedQueues > 0, 'the key queues will start the write');
    this.endSuspension();
    this.moveTo('waiting');
  }

  /** The owner is about to send the command at the commit point. */
  beginCommit(): void {
    assert(this.#isSuspended, 'only the owner of a write commits it');
    this.markMaybeApplied();
  }

  /** That command was not applied, and cannot be applied later. */
  commitRefused(): void {
    assert(this.#isSuspended, 'only the owner of a write learns the outcome of its commit');
    this.markUnapplied();
  }

  /** Takes the write over. Each group belongs to one shard. */
  abstract onSuspended(groups: KeyGroups, router: SuspendingRouter): void;
}
