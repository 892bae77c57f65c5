import { must } from '../../../base/assert.js';
import {
  type CopyOp,
  type CopyPage,
  decodeCopyPage,
  decodeExistsResult,
  decodeRowsResult,
  decodeValueResult,
  encodeCopyOp,
  encodeKeyList,
  encodeScanOp,
  OpKind,
  ResultKind,
  type RowsResult,
  type ScanOp,
  WireError,
} from '../../../net/wire/kv_codec.js';
import { detached, Operation, type OperationInit } from './operation.js';
import { lastKeyBelow } from '../../../model/encoded_key.js';
import type { CachedShard, ShardCache } from './shard_cache.js';

/** An idempotent operation, which needs no session. All of its attempts send the same body. */
export class RepeatableOperation extends Operation {
  readonly kind: OpKind;
  readonly #resultKind: ResultKind;
  readonly #resolve: (body: Buffer) => void;

  /** `resolve` receives the body of a response of kind `resultKind`. It may throw WireError. */
  constructor(
    init: OperationInit,
    kind: OpKind,
    body: Buffer,
    resultKind: ResultKind,
    resolve: (body: Buffer) => void,
  ) {
    super(init);
    this.kind = kind;
    this.body = body;
    this.#resultKind = resultKind;
    this.#resolve = resolve;
  }

  override encode(): void {
    // The constructor has already set the body.
  }

  override accept(kind: ResultKind, body: Buffer): boolean {
    if (kind !== this.#resultKind) return false;
    this.#resolve(body);
    return true;
  }
}

/** `resolve` receives the key's encoded row (row_codec.ts). */
export function getOperation(init: OperationInit, userKey: Buffer, resolve: (row: Buffer | null) => void): Operation {
  return new RepeatableOperation(init, OpKind.get, userKey, ResultKind.get, (body) => {
    const row = decodeValueResult(body);
    resolve(row === null ? null : detached(row));
  });
}

export function existsOperation(init: OperationInit, userKey: Buffer, resolve: (exists: boolean) => void): Operation {
  return new RepeatableOperation(init, OpKind.exists, userKey, ResultKind.exists, (body) =>
    resolve(decodeExistsResult(body)),
  );
}

export function copyOperation(init: OperationInit, op: CopyOp, resolve: (page: CopyPage) => void): Operation {
  return new RepeatableOperation(init, OpKind.copy, encodeCopyOp(op), ResultKind.copy, (body) =>
    resolve(decodeCopyPage(body)),
  );
}

/** `resolve` also receives the number of leading keys that the response covers, and its body. */
export function batchGetOperation(
  init: OperationInit,
  userKeys: readonly Buffer[],
  resolve: (rows: RowsResult['rows'], keysRead: number, body: Buffer) => void,
): Operation {
  return new RepeatableOperation(init, OpKind.batchGet, encodeKeyList(userKeys), ResultKind.rows, (body) => {
    const { rows, more, nextKey } = decodeRowsResult(body);
    const keysRead = more ? userKeys.findIndex((key) => key.equals(nextKey)) : userKeys.length;
    if (keysRead < 1) throw new WireError('the response resumes at a key that was not requested');
    resolve(rows, keysRead, body);
  });
}

/** One page of a scan, and its shard. */
export interface ScanPage extends RowsResult {
  readonly shard: CachedShard;
  /** The encoded response, of which the rows are views. */
  readonly body: Buffer;
}

export class ScanOperation extends RepeatableOperation {
  readonly #bounds: ScanOp;

  constructor(init: OperationInit, bounds: ScanOp, resolve: (page: ScanPage) => void) {
    super(init, OpKind.scan, encodeScanOp(bounds), ResultKind.rows, (body) =>
      resolve({
        shard: must(this.shard, 'the route of an operation that has a response'),
        body,
        ...decodeRowsResult(body),
      }),
    );
    this.#bounds = bounds;
  }

  override locate(cache: ShardCache): CachedShard | null {
    return this.#bounds.reverse ? cache.findBelow(this.#bounds.endKey) : cache.find(this.#bounds.startKey);
  }

  override lookupKey(): Buffer {
    return this.#bounds.reverse ? lastKeyBelow(this.#bounds.endKey) : this.key;
  }
}
