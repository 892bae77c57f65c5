import { assert } from '../../../base/assert.js';
import type { Operation } from './operation.js';

const noKey: Buffer = Buffer.alloc(0);
const keySuccessor: Buffer = Buffer.from([0]);

/** Batches route lookups. One lookup runs at a time, and operations that arrive meanwhile share the next. */
export class RouteLookups {
  readonly #sendLookup: (startKey: Buffer, endKey: Buffer) => void;
  #next = new Set<Operation>();
  #now = new Set<Operation>();
  #inFlight = false;
  /** The number of lookups started so far. */
  count = 0;

  constructor(sendLookup: (startKey: Buffer, endKey: Buffer) => void) {
    this.#sendLookup = sendLookup;
  }

  enqueue(operation: Operation): void {
    this.#next.add(operation);
    this.startNext();
  }

  forget(operation: Operation): void {
    this.#next.delete(operation);
    this.#now.delete(operation);
  }

  /**
   * Ends the running lookup and returns the operations that waited for it. The caller must then call
   * startNext().
   */
  finishLookup(): Operation[] {
    assert(this.#inFlight, 'a lookup is in progress');
    this.#inFlight = false;
    return [...this.#now];
  }

  /** Starts the next lookup if operations are waiting and no lookup is running. */
  startNext(): void {
    if (this.#inFlight || this.#next.size === 0) return;
    this.#inFlight = true;
    this.#now = this.#next;
    this.#next = new Set();
    this.count++;
    const { startKey, endKey } = coveringRange(this.#now);
    this.#sendLookup(startKey, endKey);
  }
}

/** Returns the range that covers all keys of the operations. */
function coveringRange(operations: Iterable<Operation>): { startKey: Buffer; endKey: Buffer } {
  let low: Buffer | null = null;
  let high = noKey;
  for (const { key, moreKeys } of operations) {
    for (const k of moreKeys.length === 0 ? [key] : [key, ...moreKeys]) {
      if (low === null || k.compare(low) < 0) low = k;
      if (k.compare(high) > 0) high = k;
    }
  }
  // A reverse scan has an empty routing key and is located by its upper bound, so it may need any route.
  if (low === null || low.length === 0) return { startKey: noKey, endKey: noKey };
  return { startKey: low, endKey: Buffer.concat([high, keySuccessor]) };
}
