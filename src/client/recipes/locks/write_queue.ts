import { toMapKey } from '../../../model/encoded_key.js';

/** A place in the queue. `turn` is null if no earlier write is in the way. Call leave() when the write has ended. */
export interface QueuePlace {
  readonly turn: Promise<unknown> | null;
  readonly leave: () => void;
}

interface Deletion {
  readonly includes: (key: Buffer) => boolean;
  readonly ended: Promise<unknown>;
}

/**
 * Keeps writes in call order around one that keeps a lease, which may wait or be sent twice (kv/leased_write.ts).
 * The client orders only the writes that have been sent. The queue is empty unless such a write is pending.
 */
export class WriteQueue {
  /** For each key, its last write and all earlier ones. */
  readonly #keys = new Map<string, { readonly key: Buffer; readonly ended: Promise<unknown> }>();
  readonly #deletions = new Set<Deletion>();

  get isEmpty(): boolean {
    return this.#keys.size + this.#deletions.size === 0;
  }

  has(key: Buffer): boolean {
    return this.#listEarlier(key).length > 0;
  }

  enter(keys: readonly Buffer[]): QueuePlace {
    const { ended, ...place } = createPlace(keys.flatMap((key) => this.#listEarlier(key)));
    for (const key of keys) this.#keys.set(toMapKey(key), { key, ended });
    void ended.then(() => {
      for (const name of keys.map(toMapKey)) if (this.#keys.get(name)?.ended === ended) this.#keys.delete(name);
    });
    return place;
  }

  /** Returns null if the deletion need not wait. Ranges are not compared, so it waits for all earlier deletions. */
  enterDeletion(includes: (key: Buffer) => boolean): QueuePlace | null {
    const earlier = [...this.#keys.values().filter(({ key }) => includes(key)), ...this.#deletions];
    if (earlier.length === 0) return null;
    const { ended, ...place } = createPlace(earlier.map((one) => one.ended));
    const deletion = { includes, ended };
    this.#deletions.add(deletion);
    void ended.then(() => this.#deletions.delete(deletion));
    return place;
  }

  #listEarlier(key: Buffer): Promise<unknown>[] {
    const earlier = [...this.#deletions].filter(({ includes }) => includes(key)).map(({ ended }) => ended);
    const last = this.#keys.get(toMapKey(key));
    return last === undefined ? earlier : [...earlier, last.ended];
  }
}

function createPlace(earlier: readonly Promise<unknown>[]): QueuePlace & { readonly ended: Promise<unknown> } {
  const { promise: left, resolve } = Promise.withResolvers<undefined>();
  const turn = earlier.length === 0 ? null : Promise.all(earlier);
  // A write that gives up early must not let its successors overtake its predecessors.
  return { turn, leave: () => resolve(undefined), ended: turn?.then(() => left) ?? left };
}
