import { decodeWatchResult, type KeyRow, type WatchResult } from '../../wire/kv_codec.js';
import { watchWindow } from '../limits.js';

/** The way back to the store that serves an open watch. */
export interface WatchConnection {
  /** Allows the store so many more results. */
  allow(results: number): void;
  close(): void;
}

/** What a store tells about an open watch. At most watchWindow results come before the first taken(). */
export class WatchFeed {
  readonly #line: WatchConnection;
  /** Results for which nobody has asked yet. */
  readonly #results: WatchResult[] = [];
  #taken = 0;
  /** The store will tell nothing more. */
  isOver = false;
  #follower: { readonly tell: (result: WatchResult) => void; readonly end: (since: number | null) => void } | null =
    null;

  constructor(line: WatchConnection) {
    this.#line = line;
    line.allow(watchWindow);
  }

  /** @throws WireError */
  told(body: Buffer): void {
    const { changes, sinceRevision } = decodeWatchResult(body);
    this.#results.push({ changes: changes.map(copyOf), sinceRevision });
    this.#deliver();
  }

  /** The store ended the watch, or the connection is lost. */
  end(): void {
    this.isOver = true;
    this.#deliver();
  }

  /** The client wants to hear no more. */
  close(): void {
    if (!this.isOver) this.#line.close();
    this.end();
  }

  /** The next result, if it is here. */
  shift(): WatchResult | null {
    return this.#results.shift() ?? null;
  }

  /** The consumer has a result: the store may send another one. */
  taken(): void {
    this.#taken++;
    if (this.isOver || this.#taken * 2 < watchWindow) return;
    this.#line.allow(this.#taken);
    this.#taken = 0;
  }

  /** Passes on results. Resolves with the revision since which all come, after a gap; null: the end. */
  follow(tell: (result: WatchResult) => void): Promise<number | null> {
    return new Promise((end) => {
      this.#follower = { tell, end };
      this.#deliver();
    });
  }

  #deliver(): void {
    while (this.#follower !== null) {
      const { tell, end } = this.#follower;
      const result = this.shift();
      if (result === null && !this.isOver) return;
      if (result !== null) tell(result);
      if (result !== null && result.sinceRevision === 0) continue;
      this.#follower = null;
      end(result?.sinceRevision ?? null);
    }
  }
}

/** Views would keep whole frames in memory. */
export function copyOf({ key, row }: KeyRow): KeyRow {
  return { key: Buffer.from(key), row: Buffer.from(row) };
}
