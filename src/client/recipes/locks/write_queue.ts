import { type IntervalNode, IntervalTree } from '../../../base/interval_tree.js';
import { type KeySpan, toMapKey } from '../../../model/encoded_key.js';

/** A place in the queue. `turn` is null if no earlier write is in the way. Call leave() when the write has ended. */
export interface QueuePlace {
  readonly turn: Promise<unknown> | null;
  readonly leave: () => void;
}

/**
 * Keeps writes in call order around one that keeps a lease, which may wait or be sent twice (kv/leased_write.ts).
 * The client orders only the writes that have been sent. The queue is empty unless such a write is pending.
 */
export class WriteQueue {
  /** For each key, its last write and all earlier ones. */
  readonly #keys = new Map<string, IntervalNode<Promise<unknown>>>();
  readonly #sortedKeys = new IntervalTree<Promise<unknown>>();
  readonly #deletions = new IntervalTree<Promise<unknown>>();

  get isEmpty(): boolean {
    return this.#keys.size === 0 && this.#deletions.isEmpty;
  }

  has(key: Buffer): boolean {
    return this.#listEarlier(toMapKey(key)).length > 0;
  }

  enter(keys: readonly Buffer[]): QueuePlace {
    const names = keys.map(toMapKey);
    const { ended, ...place } = createPlace(names.flatMap((name) => this.#listEarlier(name)));
    for (const name of names) {
      this.#forget(name);
      this.#keys.set(name, this.#sortedKeys.addPoint(name, ended));
    }
    void ended.then(() => {
      for (const name of names) if (this.#keys.get(name)?.value === ended) this.#forget(name);
    });
    return place;
  }

  /** Returns null if the deletion need not wait. */
  enterDeletion({ startKey, endKey }: KeySpan): QueuePlace | null {
    const [start, end] = [toMapKey(startKey), toMapKey(endKey)];
    const earlier = [this.#sortedKeys, this.#deletions].flatMap((tree) => tree.findOverlapping(start, end));
    if (earlier.length === 0) return null;
    const { ended, ...place } = createPlace(earlier);
    const deletion = this.#deletions.add(start, end, ended);
    void ended.then(() => this.#deletions.delete(deletion));
    return place;
  }

  #forget(name: string): void {
    const node = this.#keys.get(name);
    if (node !== undefined) this.#sortedKeys.delete(node);
    this.#keys.delete(name);
  }

  #listEarlier(name: string): Promise<unknown>[] {
    const earlier = this.#deletions.findContaining(name);
    const last = this.#keys.get(name);
    return last === undefined ? earlier : [...earlier, last.value];
  }
}

function createPlace(earlier: readonly Promise<unknown>[]): QueuePlace & { readonly ended: Promise<unknown> } {
  const { promise: left, resolve } = Promise.withResolvers<undefined>();
  const turn = earlier.length === 0 ? null : Promise.all(earlier);
  // A write that gives up early must not let its successors overtake its predecessors.
  return { turn, leave: () => resolve(undefined), ended: turn?.then(() => left) ?? left };
}
