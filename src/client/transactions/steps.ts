import type { Runtime } from '../../base/runtime.js';
import { TransactionStep, type Settlement, type TransactionId } from '../../gen/skerry/v1/kv.js';
import { decodeWriteResult, encodeWriteCommand, OpKind, ResultKind, type WriteResult } from '../../wire/kv_codec.js';
import type { SkerryError } from '../errors.js';
import { consistencyLinearizable } from '../router/consistency.js';
import { type Operation, type OperationInit, WriteOperation } from '../router/operation.js';
import { RepeatableOperation } from '../router/repeatable_operations.js';

/** The steps of a transaction as operations; docs/protocol.md has their order. */

/** What a transaction needs from its client. */
export interface TransactionPort {
  readonly runtime: Runtime;
  /** Of the client's session, which is open before a write is sent. */
  readonly sessionId: number;
  encodedKey(userKey: Buffer): Buffer;
  submitStep(step: Operation): void;
  /** The transaction had no effect: its write tries again. */
  goOn(write: WriteOperation): void;
  /** The transaction is over. `error`: what its caller is told, if it has not been told of an end yet. */
  concluded(write: WriteOperation, error?: SkerryError): void;
}

export type ProtocolStep = NonNullable<TransactionStep['step']>;

export function encodeStep(step: ProtocolStep): Buffer {
  return Buffer.from(TransactionStep.encode({ step }).finish());
}

/** Prepares or commits. Like every write it has a session, so it takes effect once. */
export class LockingStep extends WriteOperation {
  /** The write that it belongs to has the turn. */
  override readonly takesTurns = false;
  override readonly givesWay = true;
}

/** The write that a step belongs to counts its bytes. */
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

/** Settles some keys, whichever shards they are in. */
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

/** What became of a transaction. */
type TransactionStatus =
  | { readonly kind: 'committed'; readonly revision: number; readonly keys: readonly Buffer[] }
  /** It has no record, and can never be committed any more. */
  | { readonly kind: 'undone' }
  | { readonly kind: 'open' };

/** Asks the primary shard. `revision`: of a lock of the transaction. */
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
  // Copies, because these are views of the frame.
  const keys = (result.lockedKeys ?? []).map((key) => Buffer.from(key));
  return { kind: 'committed', revision: result.revision, keys };
}
