import { idsPerSegment } from '../limits.js';

/**
 * A map for an entry per shard. A Map copies all of its entries whenever it doubles or halves, which stalls
 * the event loop in a large cluster. This one has a Map for each range of ids, so each copy is small.
 *
 * The entries of a range are in insertion order. An iteration may be paused while the map changes. It then
 * visits every entry that has stayed, but may miss new ones.
 */
export class IdMap<T> {
  readonly #segments = new Map<number, Map<number, T>>();
  #size = 0;

  get size(): number {
    return this.#size;
  }

  get(id: number): T | undefined {
    return this.#segments.get(segmentOf(id))?.get(id);
  }

  set(id: number, value: T): void {
    let segment = this.#segments.get(segmentOf(id));
    if (segment === undefined) this.#segments.set(segmentOf(id), (segment = new Map<number, T>()));
    this.#size -= segment.size;
    this.#size += segment.set(id, value).size;
  }

  /** Returns true if the entry existed. */
  delete(id: number): boolean {
    const segment = this.#segments.get(segmentOf(id));
    if (segment?.delete(id) !== true) return false;
    if (segment.size === 0) this.#segments.delete(segmentOf(id));
    this.#size--;
    return true;
  }

  /** Moves the range of an id behind all others, so that a map can serve as a fair queue. */
  moveRangeToEnd(id: number): void {
    const segment = this.#segments.get(segmentOf(id));
    if (segment === undefined) return;
    this.#segments.delete(segmentOf(id));
    this.#segments.set(segmentOf(id), segment);
  }

  *keys(): IterableIterator<number> {
    for (const segment of this.#segments.values()) yield* segment.keys();
  }

  *values(): IterableIterator<T> {
    for (const segment of this.#segments.values()) yield* segment.values();
  }
}

const segmentsPerCycle = 16;

/**
 * Equal segments would fill or empty at the same rate, and all be copied at the same time. Their widths
 * therefore rise from 0.75 to 1.5 times the mean within each cycle.
 */
function segmentOf(id: number): number {
  const position = id / (segmentsPerCycle * idsPerSegment);
  const cycle = Math.floor(position);
  const share = position - cycle;
  return segmentsPerCycle * cycle + Math.floor((segmentsPerCycle * share * (4 - share)) / 3);
}
