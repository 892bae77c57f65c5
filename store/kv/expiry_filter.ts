import { isExpired, mayExpire } from '../../src/wire/row_codec.js';

/** What was found at some keys. null: there is no row. */
export type Rows = readonly (Buffer | null)[];

/**
 * Tells which of the rows that a read found have expired. Only the shard's clock decides, so that all
 * replicas agree, and so that an entry which one read called expired is shown by no later one, whoever leads
 * (INV-48).
 *
 * The shard's clock stands still while nothing is written. So for a linearizable read the leader's own clock
 * counts, too: a row that has expired by it makes the read wait until the shard's clock has moved.
 */
export class ExpiryFilter {
  /** The leader's clock is past the expiry of a row that the shard's clock still lets live. */
  isClockBehind = false;
  private readonly timeUs: number;
  private readonly leaderTimeMs: (() => number) | null;

  /**
   * `timeUs`: the shard's clock from before the rows were read. With a later one, an entry that was renewed
   * in between would be missing. `leaderTimeMs`: the leader's clock; null: it does not count.
   */
  constructor(timeUs: number, leaderTimeMs: (() => number) | null) {
    this.timeUs = timeUs;
    this.leaderTimeMs = leaderTimeMs;
  }

  hasExpired(row: Buffer): boolean {
    if (!mayExpire(row)) return false;
    if (isExpired(row, this.timeUs)) return true;
    if (this.leaderTimeMs !== null && isExpired(row, this.leaderTimeMs() * 1000)) this.isClockBehind = true;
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
