import type { Runtime } from '../../../base/runtime.js';
import { type TransactionId, TransactionStep } from '../../../gen/skerry/v1/kv.js';
import {
  decodeWriteResult,
  encodeWriteCommand,
  OpKind,
  ResultKind,
  type WriteResult,
} from '../../../net/wire/kv_codec.js';
import { consistencyLinearizable } from '../router/consistency.js';
import type { Operation, OperationInit, SubmitOptions, WaitOptions } from '../router/operation.js';
import { RepeatableOperation } from '../router/repeatable_operations.js';
import type { WaitLimits } from '../arguments.js';
import type { SpanPart } from '../router/span_parts.js';
import type { KeySpan } from '../../../model/encoded_key.js';

/** The steps of two-phase commit, as router operations. docs/internals/protocol.md describes their order. */

/** The part of the client that a transaction uses. */
export interface TransactionPort {
  readonly runtime: Runtime;
  /** The id of the client's session, which is open before any write is sent. */
  readonly sessionId: number;
  encodedKey(userKey: Buffer): Buffer;
  /** Returns the encoded start key of the cached shard of an encoded key, or that key if none is cached. */
  findShardStart(key: Buffer): Buffer;
  /** Returns the encoded keys inside a span at which a cached shard begins or ends. */
  shardStarts(span: KeySpan): Buffer[];
  /** Divides a span by shards, and fetches the routes that are missing. */
  divideSpan(span: KeySpan, limits: WaitLimits): SpanPart[] | Promise<SpanPart[]>;
  newTransactionId(): TransactionId;
  submit(operation: Operation, options: SubmitOptions): void;
}

export type ProtocolStep = NonNullable<TransactionStep['step']>;

export function encodeStep(step: ProtocolStep): Buffer {
  return Buffer.from(TransactionStep.encode({ step }).finish());
}

/** A step has a size of 0, because its parent write accounts for the bytes. */
export function stepInit(key: Buffer, deadlineMs: number, reject: OperationInit['reject']): OperationInit {
  return { key, consistency: consistencyLinearizable, deadlineMs, bytes: 0, reject };
}

/** An idempotent step needs no session. */
export function createRepeatableStep(
  init: OperationInit,
  step: ProtocolStep,
  resolve: (result: WriteResult) => void,
): RepeatableOperation {
  const command = { sessionId: 0, sequence: 0, ackedBelow: 0, retry: false, partOf: [], mutations: [] };
  const body = encodeWriteCommand({ ...command, transaction: encodeStep(step) });
  return new RepeatableOperation(init, OpKind.write, body, ResultKind.write, (response) =>
    resolve(decodeWriteResult(response)),
  );
}

/** Sends an idempotent step to the shard of an encoded key. */
export function sendStep(
  port: TransactionPort,
  key: Buffer,
  step: ProtocolStep,
  deadlineMs: number,
  { signal, onSilentShard }: WaitOptions = {},
): Promise<WriteResult> {
  return new Promise((resolve, reject) => {
    const operation = createRepeatableStep(stepInit(key, deadlineMs, reject), step, resolve);
    port.submit(operation, { signal, onSilentShard, lane: 'direct' });
  });
}
