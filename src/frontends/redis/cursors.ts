import { BoundedMap } from '../../base/bounded_map.js';
import { cursorsMax } from './limits.js';

/** A cursor is `slot * serials + serial`, which is small enough for every client's integer type. */
const serials = 2 ** 32;

/** The position at which a scan continues. */
export interface ScanPosition {
  readonly slot: number;
  /** The next row, or null for the start of the slot. */
  readonly row: Buffer | null;
}

/**
 * The cursors of SCAN. A cursor encodes a slot, and this class remembers the position within the slot. If a
 * cursor comes from another store or has been evicted, the scan restarts at the beginning of its slot. It may
 * then return keys twice, which Redis allows, but it misses none.
 */
export class Cursors {
  readonly #rows = new BoundedMap<number, Buffer>(cursorsMax);
  #serial = 0;

  /** Returns a cursor for a position. It is never `0`, which marks the start and the end of a scan. */
  createCursor({ slot, row }: ScanPosition): string {
    this.#serial = (this.#serial % (serials - 1)) + 1;
    const cursor = slot * serials + this.#serial;
    if (row !== null) this.#rows.set(cursor, row);
    return String(cursor);
  }

  /** Returns null if the text is not a valid cursor. */
  findPosition(text: Buffer): ScanPosition | null {
    const cursor = /^\d{1,16}$/.test(text.toString('latin1')) ? Number(text.toString('latin1')) : NaN;
    if (!Number.isSafeInteger(cursor)) return null;
    return { slot: Math.floor(cursor / serials), row: this.#rows.get(cursor) ?? null };
  }
}
