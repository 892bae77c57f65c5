import type { KeyFilter } from './key_queues.js';
import { noKeys, type OperationInit } from './operation.js';
import type { KeyGroups } from './operation_policy.js';
import { SuspendableWrite, type SuspendingRouter } from './suspendable_write.js';

/**
 * Holds the position of a range deletion among the writes of its client, and is never sent. It starts `work`
 * when the earlier writes to the range have finished, and the later ones wait until `work` has settled.
 */
export class RangeWrite extends SuspendableWrite {
  override readonly usesKeyQueues = false;
  readonly contains: KeyFilter;
  readonly #work: () => Promise<void>;

  /** The operations of `work` must use the direct lane, because the queued ones may be waiting for them. */
  constructor(init: OperationInit, contains: KeyFilter, work: () => Promise<void>) {
    super(init, noKeys, [], () => undefined);
    this.contains = contains;
    this.#work = work;
  }

  override fitsInto(): boolean {
    return false;
  }

  override onSuspended(_groups: KeyGroups, router: SuspendingRouter): void {
    const finish = (): void => router.finishSuspended(this);
    this.#work().then(finish, finish);
  }
}
