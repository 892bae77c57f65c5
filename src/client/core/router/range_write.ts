import { must } from '../../../base/assert.js';
import { inRange, type KeySpan } from '../../../model/encoded_key.js';
import type { QueuedWrite } from './key_queues.js';
import { noKeys, type OperationInit, type WriteOwner } from './operation.js';
import type { KeyGroups } from './operation_policy.js';
import type { KeyFilter } from './range_waits.js';
import { SuspendableWrite, type SuspendingRouter } from './suspendable_write.js';

export interface RangeInit extends OperationInit {
  readonly endKey: Buffer;
  /** Selects the keys of the span that are deleted. */
  readonly matches: KeyFilter;
  /** A queued write that hands over its keys from `key` on. The new write must be submitted at once. */
  readonly origin: RangeWrite | null;
}

/**
 * Holds the position of a span's deletion among the writes of its client, and is never sent. It starts `work`
 * when the earlier writes to the span have finished, and the later ones wait until `work` has settled and
 * none of its writes can be applied any longer.
 */
export class RangeWrite extends SuspendableWrite implements WriteOwner {
  override readonly usesKeyQueues = false;
  readonly contains: KeyFilter;
  readonly splitFrom: QueuedWrite | null;
  #span: KeySpan;
  readonly #work: (owner: RangeWrite) => Promise<void>;
  /** The spans that `work` has completed, with neighbours joined. Only the unfinished ones separate them. */
  #released: readonly KeySpan[] = [];
  #router: SuspendingRouter | null = null;
  #abandonedParts = 0;
  #onPartsFinished: (() => void) | null = null;

  /**
   * The operations of `work` must have the given owner. They must use the direct lane, because the queued
   * ones may be waiting for them.
   */
  constructor(init: RangeInit, work: (owner: RangeWrite) => Promise<void>) {
    super(init, noKeys, [], () => undefined);
    const { key: startKey, endKey, matches, origin } = init;
    this.#span = { startKey, endKey };
    this.contains = (key) => inRange(key, startKey, this.#span.endKey) && matches(key) && !this.#isReleased(key);
    this.#work = work;
    this.splitFrom = origin?.queueEntry ?? null;
    if (origin !== null) origin.#span = { startKey: origin.key, endKey: startKey };
  }

  /** It is replaced by a shorter one when another write takes over its end. */
  get span(): KeySpan {
    return this.#span;
  }

  override fitsInto(): boolean {
    return false;
  }

  override onSuspended(_groups: KeyGroups, router: SuspendingRouter): void {
    this.#router = router;
    const finish = (): void => router.finishSuspended(this);
    this.#work(this).then(finish, () => this.#untilPartsFinished().then(finish));
  }

  /** Lets the later writes to a span start, while `work` continues with other spans. */
  release(span: KeySpan): void {
    const meet = (left: KeySpan, right: KeySpan): boolean =>
      left.endKey.length > 0 && left.endKey.equals(right.startKey);
    const before = this.#released.find((other) => meet(other, span)) ?? span;
    const after = this.#released.find((other) => meet(span, other)) ?? span;
    const others = this.#released.filter((other) => other !== before && other !== after);
    this.#released = [...others, { startKey: before.startKey, endKey: after.endKey }];
    must(this.#router, 'the router of a write that has started').narrow(this);
  }

  #isReleased(key: Buffer): boolean {
    return this.#released.some(({ startKey, endKey }) => inRange(key, startKey, endKey));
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
