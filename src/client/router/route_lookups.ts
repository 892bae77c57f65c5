import { assert } from '../../base/assert.js';
import type { Operation } from './operation.js';

const noKey: Buffer = Buffer.alloc(0);
const justAfter: Buffer = Buffer.from([0]);

/** Operations that wait for routes, by one look-up at a time. Who arrives meanwhile shares the next. */
export class RouteLookups {
  readonly #ask: (startKey: Buffer, endKey: Buffer) => void;
  #next = new Set<Operation>();
  #now = new Set<Operation>();
  #underWay = false;
  /** Look-ups begun so far. */
  count = 0;

  constructor(ask: (startKey: Buffer, endKey: Buffer) => void) {
    this.#ask = ask;
  }

  want(operation: Operation): void {
    this.#next.add(operation);
    this.goOn();
  }

  forget(operation: Operation): void {
    this.#next.delete(operation);
    this.#now.delete(operation);
  }

  /** The running look-up is over. @returns the operations that waited for it. goOn() must follow. */
  done(): Operation[] {
    assert(this.#underWay, 'a look-up is under way');
    this.#underWay = false;
    return [...this.#now];
  }

  /** Begins the next look-up if operations wait and none is running. */
  goOn(): void {
    if (this.#underWay || this.#next.size === 0) return;
    this.#underWay = true;
    this.#now = this.#next;
    this.#next = new Set();
    this.count++;
    const { startKey, endKey } = rangeOf(this.#now);
    this.#ask(startKey, endKey);
  }
}

/** The range from the lowest key to the highest. */
function rangeOf(operations: Iterable<Operation>): { startKey: Buffer; endKey: Buffer } {
  let low: Buffer | null = null;
  let high = noKey;
  for (const { key, moreKeys } of operations) {
    for (const k of moreKeys.length === 0 ? [key] : [key, ...moreKeys]) {
      if (low === null || k.compare(low) < 0) low = k;
      if (k.compare(high) > 0) high = k;
    }
  }
  // A reverse scan is routed by its upper bound. An empty one is the end: all routes may be needed.
  if (low === null || low.length === 0) return { startKey: noKey, endKey: noKey };
  return { startKey: low, endKey: Buffer.concat([high, justAfter]) };
}
