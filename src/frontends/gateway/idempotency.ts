import { createHash } from 'node:crypto';
import { BinaryWriter } from '@bufbuild/protobuf/wire';
import { must } from '../../base/assert.js';
import { divideBySize } from '../../base/chunks.js';
import type { Runtime } from '../../base/runtime.js';
import { Pacer, runSliced, type Sliced, sliceWorkMax, weighCopy } from '../../base/slices.js';
import type { KeyspaceClient } from '../../client/core/keyspace_client.js';
import type { ClientMutation } from '../../client/core/mutations.js';
import { mayHaveApplied } from '../../client/core/router/operation_errors.js';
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
import { recordPerKeyVersion } from '../../model/cluster_version.js';
import { matchHashToken } from '../../model/slot.js';
import { idempotencyDigestBytes, idempotencyFormatVersion, idempotencyTag } from '../../net/wire/client_rows.js';
import type { DecodedRow } from '../../net/wire/row_codec.js';
import type { GatewayCall } from './gateway_call.js';
import { idempotencyMs } from './limits.js';
import { acceptTicket } from './tickets.js';
import { checkUniqueText, toRejection, type WritePlan } from './write_plan.js';

export interface OnceOptions {
  /** The messages that the write enqueues. */
  readonly messages?: readonly NewMessage[];
  /** See PutRequest.idempotency_per_key. */
  readonly isPerKey?: boolean | undefined;
}

/** The copies of a write's record, and the first bytes of their value, which identify the request. */
interface RecordIdentity {
  readonly keys: readonly Buffer[];
  readonly header: Buffer;
}

/**
 * Applies a write at most once, whichever stores its attempts reach. One transaction applies the write and
 * stores its response in a record, which expires:
 *
 *     key     fd | digest of the user and the idempotency key
 *     value   format version u8 | digest of the request | WriteResponse, whose revision is that of the record
 *
 * A failed check is recorded too. Otherwise a delayed attempt could be applied after the caller has learned
 * that the write was not.
 *
 * In a hash keyspace, the record of a single mutation belongs to its key: the digest also covers that key, and is
 * adjusted to have its hash token, so that the write stays in one shard.
 * @throws SkerryError
 */
export async function writeOnce(
  call: GatewayCall,
  client: KeyspaceClient,
  request: WriteRequest,
  plan: WritePlan,
  { messages = [], isPerKey }: OnceOptions,
): Promise<WriteResponse> {
  const first = must(plan.mutations[0], 'a write with a record has a mutation');
  const identity = [call.user, request.idempotencyKey];
  const header = await runSliced(client.runtime, toWriteHeader(request, messages));
  const isSingle = plan.mutations.length === 1 && messages.length === 0;
  let keys = [toRecordKey(identity)];
  if (isPerKey ?? (isSingle && !client.isOrdered)) {
    const own = toRecordKey([...identity, 'key', first.key.toString('base64')]);
    matchHashToken(own, first.key);
    // Release 0.7.0 knows only the shared record, so both are written while it can run. Afterwards, no attempt
    // writes the shared record alone, and a plain read finds those that did.
    if (isPerKey === undefined && call.clusterVersion < recordPerKeyVersion) keys.push(own);
    else {
      const shared = isPerKey ? null : await client.getEntry(toRecordKey(identity), call.operationOptions());
      if (shared !== null) return toRecordedResponse(shared, header);
      keys = [own];
    }
  }
  const record = { keys, header };
  const transact = (): Promise<WriteResponse> => transactOnce(call, client, request, plan, record);
  if (!isSingle || first.type !== 'set' || plan.checks.length > 0) return transact();
  // A full quota, a standby or a failed commit must not hide the response of an earlier attempt.
  return putFirstTime(call, client, first, record).then(
    (response) => response ?? transact(),
    (error: unknown) => {
      if (!(error instanceof SkerryError)) throw error;
      return transact().catch((later: unknown) => {
        throw mayHaveApplied(error) ? error : later;
      });
    },
  );
}

const putResponse: WriteResponse = {
  applied: true,
  revision: 0,
  failedChecks: [],
  lostLocks: [],
  results: [{ found: false, counter: '0' }],
};
const encodedPutResponse = WriteResponse.encode(putResponse).finish();

/**
 * Nearly every request is a first attempt, so a put checks in its commit that the record is missing, instead
 * of reading it. Returns null if the record exists. It leaves half of the call's time for reading the record.
 */
async function putFirstTime(
  call: GatewayCall,
  client: KeyspaceClient,
  put: ClientMutation,
  { keys, header }: RecordIdentity,
): Promise<WriteResponse | null> {
  // The shard of the first mutation is the primary, so a repeated put ends at its prepare step.
  const mutations = [put, ...keys.map((key) => toRecord(key, header, encodedPutResponse))];
  const checks = keys.map((key) => ({ key, revision: 0 }));
  const options = { timeoutMs: call.timeoutMs() / 2, signal: call.signal };
  const outcome = await client.writeForFrontend({ checks, mutations, caller: call }, options);
  return outcome.ok ? { ...putResponse, revision: outcome.revision } : null;
}

async function transactOnce(
  call: GatewayCall,
  client: KeyspaceClient,
  request: WriteRequest,
  plan: WritePlan,
  { keys, header }: RecordIdentity,
): Promise<WriteResponse> {
  // The results of these mutations depend on the entries, and must be known before the commit.
  const readKeys = plan.mutations.filter(({ type }) => type !== 'set').map((mutation) => mutation.key);
  const body = async (transaction: RawTransaction): Promise<WriteResponse> => {
    // The record does not count towards the limit on reads if it is in the step that reaches that limit.
    const all = [...plan.checks.map((check) => check.key), ...readKeys, ...keys];
    for (const some of divideBySize(all, () => 1, sliceWorkMax)) await transaction.prefetch(some);
    for (const key of keys) {
      const record = await transaction.getEntry(key);
      if (record !== null) return toRecordedResponse(record, header);
    }
    const response = await apply(client.runtime, transaction, request, plan);
    for (const key of keys) transaction.add(toRecord(key, header, WriteResponse.encode(response).finish()));
    return response;
  };
  const listFailed = ({ failedChecks, lostLocks }: WriteResponse): number[] => [
    ...failedChecks,
    ...lostLocks.map((at) => request.checks.length + at),
  ];
  const checked =
    plan.checks.length === 0 ? undefined : { writerId: toWriterId(call), ...plan, listFailed, caller: call };
  const options = { ...call.operationOptions(), keys: readKeys, isIndependent: true, checked };
  const { value: response, revision } = await client.transaction(body, options);
  return response.applied && response.revision === 0 ? { ...response, revision } : response;
}

function toRecordedResponse(record: DecodedRow, header: Buffer): WriteResponse {
  const recorded = WriteResponse.decode(readRecord(record, header));
  return recorded.applied ? { ...recorded, revision: record.revision } : recorded;
}

async function apply(
  runtime: Runtime,
  transaction: RawTransaction,
  request: WriteRequest,
  plan: WritePlan,
): Promise<WriteResponse> {
  const pacer = new Pacer(runtime);
  const failed: number[] = [];
  for (const [at, { key, revision }] of plan.checks.entries()) {
    const entry = await transaction.getEntry(key);
    if ((entry?.revision ?? 0) !== revision) failed.push(at);
    if (pacer.spend(weighCopy(entry?.value.length ?? 0))) await pacer.turn();
  }
  if (failed.length > 0) return toRejection(request, failed);
  const results: MutationResult[] = [];
  for (const mutation of plan.mutations) {
    const found = mutation.type !== 'set' && (await transaction.getEntry(mutation.key)) !== null;
    transaction.add(mutation);
    const counter = mutation.type === 'fold' ? must(await transaction.getEntry(mutation.key), 'a counter') : null;
    results.push({ found, counter: counter === null ? '0' : String(codecs.counter.decode(counter.value)) });
    if (pacer.spend(weighCopy(mutation.type === 'set' ? mutation.value.length : 0))) await pacer.turn();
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
    transaction.add(toRecord(key, header, EnqueueResponse.encode(response).finish()));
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
  transaction.add(toRecord(key, outcomeHeader, outcomes.committed));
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
    if (record === null) transaction.add(toRecord(key, outcomeHeader, outcomes.aborted));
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

/** Equals toHeader() of the whole encoding. Records store the result, so it must not change. */
export function* toWriteHeader(request: WriteRequest, messages: readonly NewMessage[]): Sliced<Buffer> {
  const hash = createHash('sha256');
  for (const piece of divideRequest({ ...request, keyspace: '', reservedKeys: false })) {
    const bytes = WriteRequest.encode(piece).finish();
    hash.update(bytes);
    yield weighCopy(bytes.length) + countElements(piece);
  }
  for (const message of messages) {
    const bytes = new BinaryWriter().bytes(NewMessage.encode(message).finish()).finish();
    hash.update(bytes);
    yield weighCopy(bytes.length);
  }
  return Buffer.concat([Buffer.of(idempotencyFormatVersion), hash.digest().subarray(0, idempotencyDigestBytes)]);
}

/** Returns requests whose encodings add up to that of the given one, in which the lists precede the other fields. */
function divideRequest(request: WriteRequest): WriteRequest[] {
  if (countElements(request) <= 1) return [request];
  const { checks, holding, mutations } = request;
  const empty = WriteRequest.create();
  return [
    ...Array.from(divideBySize(checks, weighKey, sliceWorkMax), (some) => ({ ...empty, checks: some })),
    ...Array.from(
      divideBySize(holding, () => 1, sliceWorkMax),
      (some) => ({ ...empty, holding: some }),
    ),
    ...Array.from(divideBySize(mutations, weighMutation, sliceWorkMax), (some) => ({ ...empty, mutations: some })),
    { ...request, checks: [], holding: [], mutations: [] },
  ];
}

function countElements({ checks, holding, mutations }: WriteRequest): number {
  return checks.length + holding.length + mutations.length;
}

function weighKey({ key }: { readonly key: Uint8Array }): number {
  return weighCopy(key.length);
}

function weighMutation({ key, op }: WriteRequest['mutations'][number]): number {
  return weighCopy(key.length + (op?.$case === 'put' ? op.value.length : 0));
}

function toRecord(key: Buffer, header: Buffer, response: Uint8Array): ClientMutation {
  return { type: 'set', key, value: Buffer.concat([header, response]), expireInMs: idempotencyMs };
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
