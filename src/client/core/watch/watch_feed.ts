import { decodeWatchResult, type KeyRow, type WatchResult } from '../../../net/wire/kv_codec.js';
import { watchWindow } from '../../limits.js';
import type { BufferMeter } from '../raw_types.js';

/** The control channel to the store that serves an open watch. */
export interface WatchConnection {
  /** Grants the store credit for this many more results. */
  allow(results: number): void;
  close(): void;
}

/**
 * The stream of results of an open watch, with credit-based flow control. At most watchWindow results arrive
 * before the first recordConsumed().
 */
export class WatchFeed {
  readonly #connection: WatchConnection;
  /** Results that have not been consumed yet. */
  readonly #results: WatchResult[] = [];
  readonly #meter: BufferMeter | undefined;
  #consumed = 0;
  /** True once the store will send no more results. */
  isClosed = false;
  #follower: { readonly deliver: (result: WatchResult) => void; readonly end: (since: number | null) => void } | null =
    null;

  constructor(connection: WatchConnection, meter?: BufferMeter) {
    this.#meter = meter;
    this.#connection = connection;
    connection.allow(watchWindow);
  }

  /** @throws WireError */
  onEvents(body: Buffer): void {
    const { changes, sinceRevision } = decodeWatchResult(body);
    this.#results.push({ changes: changes.map(copyRow), sinceRevision });
    this.#meter?.(sumRowBytes(changes));
    this.#deliver();
  }

  /** Ends the feed because the store ended the watch or the connection was lost. */
  end(): void {
    this.isClosed = true;
    this.#deliver();
  }

  /** Cancels the watch from the client's side. */
  close(): void {
    if (!this.isClosed) this.#connection.close();
    this.end();
    // The next feed begins with a scan, which replaces the results that are left.
    while (this.shift() !== null);
  }

  /** Returns the next buffered result, or null. */
  shift(): WatchResult | null {
    const result = this.#results.shift() ?? null;
    if (result !== null) this.#meter?.(-sumRowBytes(result.changes));
    return result;
  }

  /** Records that the consumer has taken a result. Credit is returned to the store in batches. */
  recordConsumed(): void {
    this.#consumed++;
    if (this.isClosed || this.#consumed * 2 < watchWindow) return;
    this.#connection.allow(this.#consumed);
    this.#consumed = 0;
  }

  /**
   * Passes results to `deliver`. If the store dropped changes, resolves with the revision from which the feed
   * is complete again. Resolves with null when the feed ends.
   */
  follow(deliver: (result: WatchResult) => void): Promise<number | null> {
    return new Promise((end) => {
      this.#follower = { deliver, end };
      this.#deliver();
    });
  }

  #deliver(): void {
    while (this.#follower !== null) {
      const { deliver, end } = this.#follower;
      const result = this.shift();
      if (result === null && !this.isClosed) return;
      if (result !== null) deliver(result);
      if (result !== null && result.sinceRevision === 0) continue;
      this.#follower = null;
      end(result?.sinceRevision ?? null);
    }
  }
}

export function sumRowBytes(rows: readonly KeyRow[]): number {
  return rows.reduce((sum, { key, row }) => sum + key.length + row.length, 0);
}

/** Copies a row, because a view would keep its whole frame in memory. */
export function copyRow({ key, row }: KeyRow): KeyRow {
  return { key: Buffer.from(key), row: Buffer.from(row) };
}
