import { isExpired, mayExpire, readExpiresAtMs } from '../../src/net/wire/row_codec.js';

/** The rows found at a list of keys, with null for a key that has no row. */
export type Rows = readonly (Buffer | null)[];

/**
 * Filters expired rows out of a read. Only the shard's replicated clock decides, so all replicas agree, and
 * an entry that one read saw as expired never reappears, even after a leader change (INV-48).
 *
 * The shard's clock does not advance without writes. A linearizable read therefore also checks the leader's
 * clock. If a row has expired by that clock, the read waits until the shard's clock has advanced. A read
 * with a staleness bound does the same with a clock that is behind by its bound.
 */
export class ExpiryFilter {
  /** True if a row has expired by the leader's clock but not yet by the shard's. */
  isClockBehind = false;
  /** The earliest expiry of the rows that have not expired. */
  nextExpiryMs = Infinity;
  readonly timeUs: number;
  readonly #leaderTimeMs: (() => number) | null;

  /**
   * `timeUs` must be the shard's time from before the rows were read. With a later time, an entry renewed in
   * between would be missing. `leaderTimeMs` reads the leader's clock, or is null to ignore it.
   */
  constructor(timeUs: number, leaderTimeMs: (() => number) | null) {
    this.timeUs = timeUs;
    this.#leaderTimeMs = leaderTimeMs;
  }

  hasExpired(row: Buffer): boolean {
    if (!mayExpire(row)) return false;
    if (isExpired(row, this.timeUs)) return true;
    this.nextExpiryMs = Math.min(this.nextExpiryMs, readExpiresAtMs(row));
    if (this.#leaderTimeMs !== null && isExpired(row, this.#leaderTimeMs() * 1000)) this.isClockBehind = true;
    return false;
  }

  /** The rows, with null in place of those that have expired. */
  live(rows: Rows): Rows {
    return anyMayExpire(rows) ? rows.map((row) => (row === null || this.hasExpired(row) ? null : row)) : rows;
  }
}

export function anyMayExpire(rows: Rows): boolean {
  for (const row of rows) if (row !== null && mayExpire(row)) return true;
  return false;
}
