import { anonymous } from '../../../src/model/identity.js';
import {
  decodeBatchResponse,
  decodeErrorResult,
  decodeWatchResult,
  encodeBatchRequest,
  encodeScanOp,
  encodeWatchMore,
  OpKind,
  ResultKind,
  type ScanOp,
  type WireOp,
  type WireResult,
} from '../../../src/net/wire/kv_codec.js';
import { readTombstoneCause, decodeRow, readRevision } from '../../../src/net/wire/row_codec.js';
import { BatchStream } from '../../../store/kv/batch_stream.js';
import type { KvService } from '../../../store/kv/kv_service.js';

const head = { shardId: 1, confVer: 0, version: 0, timeoutMs: 1_000, consistency: 0, allowForward: false };
/** A scan of everything. */
export const anyKeys: ScanOp = {
  startKey: Buffer.alloc(0),
  endKey: Buffer.alloc(0),
  limit: 0,
  reverse: false,
  keysOnly: false,
  prefix: Buffer.alloc(0),
};

/** A client stream that records watch events as strings: `key=value`, `key delete`, `key expire` or `read`. */
export class WatchingClient {
  /** The received events, by watch id. */
  readonly received = new Map<number, string[]>();
  readonly revisions: number[] = [];
  lastRow: Buffer = Buffer.alloc(0);
  /** Set to false to apply backpressure. */
  writable = true;
  readonly stream: BatchStream;
  readonly #kv: KvService;

  constructor(kv: KvService) {
    this.#kv = kv;
    this.stream = new BatchStream(kv, {
      identity: anonymous,
      write: (frame, tail) => {
        for (const result of decodeBatchResponse(Buffer.concat([frame, ...tail]))) this.#handleResult(result);
        return this.writable;
      },
      pause: () => undefined,
      resume: () => undefined,
      end: () => undefined,
    });
  }

  /** Opens a watch. `allow` is the credit that is granted after the first result. */
  watch(id: number, range: Partial<ScanOp>, allow = 1_000, change: Partial<WireOp> = {}): void {
    this.received.set(id, []);
    this.#send({ ...head, id, kind: OpKind.watch, body: encodeScanOp({ ...anyKeys, ...range }), ...change });
    if (allow > 0) this.#allowLater.set(id, allow);
  }

  allow(id: number, results: number): void {
    this.#send({ ...head, id, kind: OpKind.watchMore, body: encodeWatchMore(results) });
  }

  /** Asks whether a key exists. The response is recorded as `exists` among the events of a watch. */
  exists(watchId: number, key: string): void {
    const id = 1_000 + watchId;
    this.received.set(id, this.received.get(watchId) ?? []);
    this.#send({ ...head, id, kind: OpKind.exists, body: Buffer.from(key) });
  }

  /** Returns the events of a watch since the last call. */
  take(id: number): string[] {
    return this.received.get(id)?.splice(0) ?? [];
  }

  readonly #allowLater = new Map<number, number>();

  #send(op: WireOp): void {
    this.stream.frame(encodeBatchRequest(this.#kv.clusterId, this.#kv.storeId, [op]));
  }

  #handleResult({ id, kind, body }: WireResult): void {
    const received = this.received.get(id);
    if (kind === ResultKind.error) received?.push(decodeErrorResult(body).detail?.$case ?? 'an error');
    if (kind === ResultKind.exists) received?.push('exists');
    if (kind !== ResultKind.watch) return;
    const { changes, sinceRevision } = decodeWatchResult(body);
    if (sinceRevision > 0 || changes.length === 0) received?.push('read');
    for (const { key, row } of changes) {
      const cause = readTombstoneCause(row);
      received?.push(
        cause === null ? `${key.toString()}=${decodeRow(row).value.toString()}` : `${key.toString()} ${cause}`,
      );
      this.revisions.push(readRevision(row));
      this.lastRow = row;
    }
    const allowed = this.#allowLater.get(id) ?? 0;
    this.#allowLater.delete(id);
    if (allowed > 0) queueMicrotask(() => this.allow(id, allowed));
  }
}

/** The bounds of a single key in a range keyspace. */
export function only(key: string): Partial<ScanOp> {
  return { startKey: Buffer.from(key), endKey: Buffer.from(`${key}\0`) };
}
