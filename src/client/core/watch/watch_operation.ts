import type { KeySpan } from '../../../model/encoded_key.js';
import { decodeWatchResult, encodeScanOp, OpKind, ResultKind } from '../../../net/wire/kv_codec.js';
import type { BufferMeter } from '../raw_types.js';
import type { OperationInit } from '../router/operation.js';
import { RepeatableOperation } from '../router/repeatable_operations.js';
import type { CachedShard } from '../router/shard_cache.js';
import { WatchFeed, type WatchConnection } from './watch_feed.js';

/** A watch that a store has opened. */
export interface OpenedWatch {
  readonly feed: WatchFeed;
  /** The feed delivers all changes after this revision. */
  readonly sinceRevision: number;
  /** The watch covers only the part of the range that lies in this shard. */
  readonly shard: CachedShard;
}

/** Opens a watch. The router finishes it on the first response, and later results go directly to the feed. */
export class WatchOperation extends RepeatableOperation {
  readonly #resolve: (opened: OpenedWatch) => void;
  readonly #meter: BufferMeter | undefined;
  #sinceRevision: number | null = null;

  constructor(
    init: OperationInit,
    range: KeySpan & { readonly watchedKeys?: readonly Buffer[] },
    { prefix, meter }: { readonly prefix: Buffer; readonly meter: BufferMeter | undefined },
    resolve: (opened: OpenedWatch) => void,
  ) {
    const scan = { ...range, prefix, limit: 0, reverse: false, keysOnly: false };
    super(init, OpKind.watch, encodeScanOp(scan), ResultKind.watch, (body) => {
      this.#sinceRevision = decodeWatchResult(body).sinceRevision;
    });
    this.#resolve = resolve;
    this.#meter = meter;
  }

  /** Called by the connection after the first response. Returns null if the watch is no longer wanted. */
  open(connection: WatchConnection): WatchFeed | null {
    if (this.#sinceRevision === null || this.shard === null) return null;
    const feed = new WatchFeed(connection, this.#meter);
    this.#resolve({ feed, sinceRevision: this.#sinceRevision, shard: this.shard });
    return feed;
  }
}
