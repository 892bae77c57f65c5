import type { Runtime } from '../../base/runtime.js';
import { TransactionStep, type Settlement, type TransactionId } from '../../gen/skerry/v1/kv.js';
import { decodeWriteResult, encodeWriteCommand, OpKind, ResultKind, type WriteResult } from '../../wire/kv_codec.js';
import type { SkerryError } from '../errors.js';
import { consistencyLinearizable } from '../router/consistency.js';
import { type Operation, type OperationInit, WriteOperation } from '../router/operation.js';
import { RepeatableOperation } from '../router/repeatable_operations.js';

/** The steps of two-phase commit, as router operations. docs/protocol.md describes their order. */

/** What a transaction needs from its client. */
export interface TransactionPort {
  readonly runtime: Runtime;
  /** The id of the client's session, which is open before any write is sent. */
  readonly sessionId: number;
  encodedKey(userKey: Buffer): Buffer;
  submitStep(step: Operation): void;
  /** Retries the write after its transaction was rolled back. */
  goOn(write: WriteOperation): void;
  /** Finishes the write. `error` goes to the caller, unless it already has a result. */
  concluded(write: WriteOperation, error?: SkerryError): void;
}

export type ProtocolStep = NonNullable<TransactionStep['step']>;

export function encodeStep(step: ProtocolStep): Buffer {
  return Buffer.from(TransactionStep.encode({ step }).finish());
}

/** A prepare or commit step. Like every write, it is deduplicated by the session. */
export class LockingStep extends WriteOperation {
  /** The parent write already heads the per-key queues. */
  override readonly takesTurns = false;
  override readonly givesWay = true;
}

/** A step has a size of 0, because its parent write accounts for the bytes. */
export function stepInit(key: Buffer, deadlineMs: number, reject: OperationInit['reject']): OperationInit {
  return { key, consistency: consistencyLinearizable, deadlineMs, bytes: 0, reject };
}

function repeatable(
  init: OperationInit,
  step: ProtocolStep,
  resolve: (result: WriteResult) => void,
): RepeatableOperation {
  const command = { sessionId: 0, sequence: 0, ackedBelow: 0, retry: false, partOf: [], mutations: [] };
  const body = encodeWriteCommand({ ...command, transaction: encodeStep(step) });
  return new RepeatableOperation(init, OpKind.write, body, ResultKind.write, (answer) =>
    resolve(decodeWriteResult(answer)),
  );
}

/** Resolves the locks on some keys, which may be in any number of shards. */
export function settle(port: TransactionPort, settlements: readonly Settlement[], deadlineMs: number): Promise<void> {
  return new Promise((resolve, reject) => {
    port.submitStep(settleStep(port, settlements, deadlineMs, resolve, reject));
  });
}

function settleStep(
  port: TransactionPort,
  settlements: readonly Settlement[],
  deadlineMs: number,
  resolve: () => void,
  reject: OperationInit['reject'],
): Operation {
  const [key = Buffer.alloc(0), ...moreKeys] = settlements.map((one) => port.encodedKey(Buffer.from(one.key)));
  const content: ProtocolStep = { $case: 'settle', value: { settlements: [...settlements] } };
  const step = repeatable(stepInit(key, deadlineMs, reject), content, () => resolve());
  step.moreKeys = moreKeys;
  step.divide = (groups) => {
    let missing = groups.length;
    const partDone = (): void => {
      if (--missing === 0) resolve();
    };
    return groups.map((group) => {
      const part = group.flatMap((at) => settlements[at] ?? []);
      return settleStep(port, part, deadlineMs, partDone, reject);
    });
  };
  return step;
}

/** The outcome of a transaction. */
type TransactionStatus =
  | { readonly kind: 'committed'; readonly revision: number; readonly keys: readonly Buffer[] }
  /** The transaction has no commit record and can no longer commit. */
  | { readonly kind: 'undone' }
  | { readonly kind: 'open' };

/** Gets a transaction's status from its primary shard. `revision` is the revision of one of its locks. */
export async function checkTransactionStatus(
  port: TransactionPort,
  id: TransactionId,
  primaryKey: Buffer,
  revision: number,
  deadlineMs: number,
): Promise<TransactionStatus> {
  const result = await new Promise<WriteResult>((resolve, reject) => {
    const init = stepInit(port.encodedKey(primaryKey), deadlineMs, reject);
    port.submitStep(repeatable(init, { $case: 'ask', value: { id, primaryKey, revision, clock: 0 } }, resolve));
  });
  if (!result.applied) return { kind: 'open' };
  if (result.revision === 0) return { kind: 'undone' };
  // The keys are copied, because they are views into the frame.
  const keys = (result.lockedKeys ?? []).map((key) => Buffer.from(key));
  return { kind: 'committed', revision: result.revision, keys };
}
