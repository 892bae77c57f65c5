import { createHash } from 'node:crypto';
import { must } from '../../base/assert.js';
import type { KeyspaceClient } from '../../client/core/keyspace_client.js';
import type { ClientMutation } from '../../client/core/mutations.js';
import type { RawTransaction } from '../../client/core/transactions/raw_transaction.js';
import { invalidArgument, SkerryError } from '../../client/errors.js';
import { codecs } from '../../client/kv/codecs.js';
import {
  EnqueueRequest,
  EnqueueResponse,
  type MutationResult,
  NewMessage,
  type ResolveTransactionRequest,
  type ResolveTransactionResponse,
  WriteRequest,
  WriteResponse,
} from '../../gen/skerry/gateway/v1/gateway.js';
import { idempotencyDigestBytes, idempotencyFormatVersion, idempotencyTag } from '../../net/wire/client_rows.js';
import type { DecodedRow } from '../../net/wire/row_codec.js';
import type { GatewayCall } from './gateway_call.js';
import { idempotencyMs } from './limits.js';
import { acceptTicket } from './tickets.js';
import { checkUniqueText, toRejection, type WritePlan } from './write_plan.js';

/**
 * Applies a write at most once, whichever stores its attempts reach. One transaction applies the write and
 * stores its response in a record, which expires:
 *
 *     key     fd | digest of the user and the idempotency key
 *     value   format version u8 | digest of the request | WriteResponse, whose revision is that of the record
 *
 * A failed check is recorded too. Otherwise a delayed attempt could be applied after the caller has learned
 * that the write was not.
 * @throws SkerryError
 */
export async function writeOnce(
  call: GatewayCall,
  client: KeyspaceClient,
  request: WriteRequest,
  messages: readonly NewMessage[],
  plan: WritePlan,
): Promise<WriteResponse> {
  const key = toRecordKey([call.user, request.idempotencyKey]);
  const encoded = WriteRequest.encode({ ...request, keyspace: '', reservedKeys: false });
  for (const message of messages) encoded.bytes(NewMessage.encode(message).finish());
  const header = toHeader(encoded.finish());
  // The results of these mutations depend on the entries, and must be known before the commit.
  const readKeys = plan.mutations.filter(({ type }) => type !== 'set').map((mutation) => mutation.key);
  const body = async (transaction: RawTransaction): Promise<WriteResponse> => {
    await transaction.prefetch([key, ...plan.checks.map((check) => check.key), ...readKeys]);
    const record = await transaction.getEntry(key);
    if (record !== null) {
      const recorded = WriteResponse.decode(readRecord(record, header));
      return recorded.applied ? { ...recorded, revision: record.revision } : recorded;
    }
    const response = await apply(transaction, request, plan);
    addRecord(transaction, key, header, WriteResponse.encode(response).finish());
    return response;
  };
  const listFailed = ({ failedChecks, lostLocks }: WriteResponse): number[] => [
    ...failedChecks,
    ...lostLocks.map((at) => request.checks.length + at),
  ];
  const mayHold = (key: Buffer): boolean => call.mayHold(key);
  const checked =
    plan.checks.length === 0 ? undefined : { writerId: toWriterId(call), checks: plan.checks, listFailed, mayHold };
  const options = { ...call.operationOptions(), keys: readKeys, isIndependent: true, checked };
  const { value: response, revision } = await client.transaction(body, options);
  return response.applied && response.revision === 0 ? { ...response, revision } : response;
}

async function apply(transaction: RawTransaction, request: WriteRequest, plan: WritePlan): Promise<WriteResponse> {
  const checked = await transaction.getEntries(plan.checks.map(({ key }) => key));
  const failed = plan.checks.flatMap(({ revision }, at) => ((checked[at]?.revision ?? 0) === revision ? [] : at));
  if (failed.length > 0) return toRejection(request, failed);
  const results: MutationResult[] = [];
  for (const mutation of plan.mutations) {
    const found = mutation.type !== 'set' && (await transaction.getEntry(mutation.key)) !== null;
    transaction.add(mutation);
    const counter = mutation.type === 'fold' ? must(await transaction.getEntry(mutation.key), 'a counter') : null;
    results.push({ found, counter: counter === null ? '0' : String(codecs.counter.decode(counter.value)) });
  }
  return {
    applied: true,
    revision: 0,
    failedChecks: [],
    lostLocks: [],
    results: results.slice(0, request.mutations.length),
  };
}

/** Like writeOnce(). The record has the EnqueueResponse. @throws SkerryError */
export async function enqueueOnce(
  call: GatewayCall,
  client: KeyspaceClient,
  request: EnqueueRequest,
  mutations: readonly ClientMutation[],
  response: EnqueueResponse,
): Promise<EnqueueResponse> {
  checkUniqueText('idempotency_key', request.idempotencyKey);
  const key = toRecordKey([call.user, request.idempotencyKey, 'enqueue']);
  const header = toHeader(EnqueueRequest.encode({ ...request, keyspace: '' }).finish());
  const body = async (transaction: RawTransaction): Promise<EnqueueResponse> => {
    const record = await transaction.getEntry(key);
    if (record !== null) return EnqueueResponse.decode(readRecord(record, header));
    for (const mutation of mutations) transaction.add(mutation);
    addRecord(transaction, key, header, EnqueueResponse.encode(response).finish());
    return response;
  };
  return (await client.transaction(body, { ...call.operationOptions(), isIndependent: true })).value;
}

/** The record of an interactive transaction has no request. One byte says whether it has committed. */
const outcomeHeader = Buffer.of(idempotencyFormatVersion);
const outcomes = { aborted: Buffer.of(0), committed: Buffer.of(1) };

/** @throws SkerryError INVALID_ARGUMENT */
export function transactionRecordKey(call: GatewayCall, transactionId: string): Buffer {
  checkUniqueText('transaction_id', transactionId);
  return toRecordKey([call.user, transactionId, 'transaction']);
}

/** Makes a transaction record its commit. It then commits only if its outcome has not been recorded yet. */
export function recordCommit(transaction: RawTransaction, key: Buffer): void {
  transaction.require(key, 0, () => {
    const message = 'this transaction_id was resolved or has committed before: give each stream an id of its own';
    return invalidArgument('transaction_id', 'IDEMPOTENCY_KEY_REUSED', message);
  });
  addRecord(transaction, key, outcomeHeader, outcomes.committed);
}

/**
 * Reads the outcome of a transaction. If there is none, it records an abort, which a delayed commit will
 * find.
 */
export async function resolveTransaction(
  call: GatewayCall,
  { keyspace, transactionId, ticket }: ResolveTransactionRequest,
): Promise<ResolveTransactionResponse> {
  const { client } = await call.open(keyspace);
  call.require({ of: 'anything', grant: 'write' });
  if (ticket !== undefined) {
    const { applied, revision } = await client.resolveTicket(
      acceptTicket(call, client, ticket),
      call.operationOptions(),
    );
    return { committed: applied, revision };
  }
  if (transactionId === '') throw invalidArgument('transaction_id', 'MISSING', 'pass the transaction_id of begin');
  const key = transactionRecordKey(call, transactionId);
  const body = async (transaction: RawTransaction): Promise<ResolveTransactionResponse> => {
    const record = await transaction.getEntry(key);
    if (record === null) addRecord(transaction, key, outcomeHeader, outcomes.aborted);
    const committed = record !== null && readRecord(record, outcomeHeader).equals(outcomes.committed);
    return { committed, revision: committed ? record.revision : 0 };
  };
  return (await client.transaction(body, { ...call.operationOptions(), isIndependent: true })).value;
}

export function toWriterId({ origin }: GatewayCall): number {
  return digest(origin).readUInt32BE() || 1;
}

function toRecordKey(identity: readonly string[]): Buffer {
  return Buffer.concat([Buffer.of(idempotencyTag), digest(JSON.stringify(identity))]);
}

function toHeader(request: Uint8Array): Buffer {
  return Buffer.concat([Buffer.of(idempotencyFormatVersion), digest(request)]);
}

function addRecord(transaction: RawTransaction, key: Buffer, header: Buffer, response: Uint8Array): void {
  transaction.add({ type: 'set', key, value: Buffer.concat([header, response]), expireInMs: idempotencyMs });
}

/** Returns the part of a record that follows its header. */
function readRecord({ value }: DecodedRow, header: Buffer): Buffer {
  if (value[0] !== idempotencyFormatVersion) {
    const message = 'a newer release has recorded this idempotency key: retry at a store that has been upgraded';
    throw new SkerryError('UNDETERMINED', message);
  }
  if (!value.subarray(0, header.length).equals(header)) {
    const message = 'a different request has used this idempotency key: give each write a key of its own';
    throw invalidArgument('idempotency_key', 'IDEMPOTENCY_KEY_REUSED', message);
  }
  return value.subarray(header.length);
}

function digest(content: string | Uint8Array): Buffer {
  return createHash('sha256').update(content).digest().subarray(0, idempotencyDigestBytes);
}
