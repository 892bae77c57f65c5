import { encodeWatchMore, OpKind, ResultKind, type WireOp } from '../../../net/wire/kv_codec.js';
import { batchOpsMax } from '../../limits.js';
import type { Operation } from '../router/operation.js';
import type { WatchFeed } from '../watch/watch_feed.js';
import { WatchOperation } from '../watch/watch_operation.js';

export const controlOpHeader = {
  shardId: 0,
  confVer: 0,
  version: 0,
  timeoutMs: 0,
  consistency: 0,
  allowForward: false,
};

/** The open watches of one connection, keyed by the ids of the operations that opened them. */
export class OpenWatches {
  readonly #feeds = new Map<number, WatchFeed>();
  /** Control messages (flow-control credits and cancellations) to send with the next frame. */
  #controlOps: WireOp[] = [];
  readonly #onControlOp: () => void;

  constructor(onControlOp: () => void) {
    this.#onControlOp = onControlOp;
  }

  get hasControlOps(): boolean {
    return this.#controlOps.length > 0;
  }

  /** Removes and returns as many control messages as fit into a frame. */
  takeControlOps(): WireOp[] {
    return this.#controlOps.splice(0, batchOpsMax);
  }

  /** Registers a watch after the store has confirmed it in the first response to `operation`. */
  opened(id: number, operation: Operation): void {
    const allow = (results: number): void => this.#queueControlOp(id, results);
    const close = (): void => {
      if (this.#feeds.delete(id)) this.#queueControlOp(id, 0);
    };
    const feed = operation instanceof WatchOperation ? operation.open({ allow, close }) : null;
    if (feed === null) this.#queueControlOp(id, 0);
    else this.#feeds.set(id, feed);
  }

  /** Handles a result that belongs to no outstanding operation. @throws WireError */
  dispatch(id: number, kind: ResultKind, body: Buffer): void {
    const feed = this.#feeds.get(id);
    if (kind === ResultKind.watch) {
      // If the operation was abandoned but still opened a watch, cancel that watch.
      if (feed === undefined) this.#queueControlOp(id, 0);
      else feed.onEvents(body);
    } else if (feed !== undefined) {
      this.#feeds.delete(id);
      feed.end();
    }
  }

  /** Ends all watches after the connection is lost. */
  endAll(): void {
    const feeds = [...this.#feeds.values()];
    this.#feeds.clear();
    this.#controlOps = [];
    for (const feed of feeds) feed.end();
  }

  #queueControlOp(id: number, results: number): void {
    this.#controlOps.push({ ...controlOpHeader, id, kind: OpKind.watchMore, body: encodeWatchMore(results) });
    this.#onControlOp();
  }
}
