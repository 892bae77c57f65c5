import type { KeyFilter } from './key_queues.js';
import { noKeys, type OperationInit, type WriteOwner } from './operation.js';
import type { KeyGroups } from './operation_policy.js';
import { SuspendableWrite, type SuspendingRouter } from './suspendable_write.js';

/**
 * Holds the position of a range deletion among the writes of its client, and is never sent. It starts `work`
 * when the earlier writes to the range have finished, and the later ones wait until `work` has settled and
 * none of its writes can be applied any longer.
 */
export class RangeWrite extends SuspendableWrite implements WriteOwner {
  override readonly usesKeyQueues = false;
  readonly contains: KeyFilter;
  readonly #work: (owner: WriteOwner) => Promise<void>;
  #abandonedParts = 0;
  #onPartsFinished: (() => void) | null = null;

  /**
   * The operations of `work` must have the given owner. They must use the direct lane, because the queued
   * ones may be waiting for them.
   */
  constructor(init: OperationInit, contains: KeyFilter, work: (owner: WriteOwner) => Promise<void>) {
    super(init, noKeys, [], () => undefined);
    this.contains = contains;
    this.#work = work;
  }

  override fitsInto(): boolean {
    return false;
  }

  override onSuspended(_groups: KeyGroups, router: SuspendingRouter): void {
    const finish = (): void => router.finishSuspended(this);
    this.#work(this).then(finish, () => this.#untilPartsFinished().then(finish));
  }

  partAbandoned(): void {
    this.#abandonedParts++;
  }

  abandonedPartFinished(): void {
    if (--this.#abandonedParts === 0) this.#onPartsFinished?.();
  }

  #untilPartsFinished(): Promise<void> {
    return new Promise((resolve) => {
      if (this.#abandonedParts === 0) resolve();
      else this.#onPartsFinished = resolve;
    });
  }
}
