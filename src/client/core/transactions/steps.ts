import type { Runtime } from '../../../base/runtime.js';
import {
  type AskStep,
  type EncodedRange,
  type ReleaseStep,
  type Settlement,
  type TransactionId,
  TransactionStep,
} from '../../../gen/skerry/v1/kv.js';
import {
  decodeWriteResult,
  encodeWriteCommand,
  OpKind,
  ResultKind,
  type WriteCommand,
  type WriteResult,
} from '../../../net/wire/kv_codec.js';
import { consistencyLinearizable } from '../router/consistency.js';
import type { Operation, OperationInit, SubmitOptions, WaitOptions } from '../router/operation.js';
import { RepeatableOperation } from '../router/repeatable_operations.js';
import type { WaitLimits } from '../arguments.js';
import type { SpanPart } from '../router/span_parts.js';
import type { KeySpan } from '../../../model/encoded_key.js';
import { statusFromResult, type TransactionStatus } from '../../../net/wire/transaction_status.js';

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

function repeatable(
  init: OperationInit,
  content: Partial<WriteCommand>,
  resolve: (result: WriteResult) => void,
): RepeatableOperation {
  const command = { sessionId: 0, sequence: 0, ackedBelow: 0, retry: false, partOf: [], mutations: [] };
  const body = encodeWriteCommand({ ...command, ...content });
  return new RepeatableOperation(init, OpKind.write, body, ResultKind.write, (response) =>
    resolve(decodeWriteResult(response)),
  );
}

/** Resolves the locks on some keys, which may be in any number of shards. */
export function sendResolveLocks(
  port: TransactionPort,
  settlements: readonly Settlement[],
  deadlineMs: number,
): Promise<void> {
  return new Promise((resolve, reject) => {
    port.submit(createResolveStep(port, settlements, deadlineMs, resolve, reject), { lane: 'direct' });
  });
}

function createResolveStep(
  port: TransactionPort,
  settlements: readonly Settlement[],
  deadlineMs: number,
  resolve: () => void,
  reject: OperationInit['reject'],
): Operation {
  const [key = Buffer.alloc(0), ...moreKeys] = settlements.map((one) => port.encodedKey(Buffer.from(one.key)));
  const content: ProtocolStep = { $case: 'settle', value: { settlements: [...settlements] } };
  const step = repeatable(stepInit(key, deadlineMs, reject), { transaction: encodeStep(content) }, () => resolve());
  step.moreKeys = moreKeys;
  step.divide = (groups) => {
    let missing = groups.length;
    const partDone = (): void => {
      if (--missing === 0) resolve();
    };
    return groups.map((group) => {
      const part = group.flatMap((at) => settlements[at] ?? []);
      return createResolveStep(port, part, deadlineMs, partDone, reject);
    });
  };
  return step;
}

/** Gets a transaction's status from its primary shard. */
export async function checkTransactionStatus(
  port: TransactionPort,
  value: AskStep & { readonly primaryKey: Buffer },
  deadlineMs: number,
): Promise<TransactionStatus> {
  return statusFromResult(await sendStep(port, port.encodedKey(value.primaryKey), { $case: 'ask', value }, deadlineMs));
}

/** Resolves a transaction's locks in a range, which may take several steps and span several shards. */
export async function releaseRange(
  port: TransactionPort,
  step: ReleaseStep & { readonly range: EncodedRange },
  deadlineMs: number,
): Promise<void> {
  for (let startKey: Buffer | undefined = Buffer.from(step.range.startKey); startKey !== undefined;) {
    const value: ReleaseStep = { ...step, range: { ...step.range, startKey } };
    startKey = (await sendStep(port, startKey, { $case: 'release', value }, deadlineMs)).resumeKey;
  }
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
    const operation = repeatable(stepInit(key, deadlineMs, reject), { transaction: encodeStep(step) }, resolve);
    port.submit(operation, { signal, onSilentShard, lane: 'direct' });
  });
}
