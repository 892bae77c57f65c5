import type { Readable } from 'node:stream';
import { within } from '../../base/runtime.js';
import { validateKey } from '../../client/core/arguments.js';
import type { RawTransaction } from '../../client/core/transactions/raw_transaction.js';
import { invalidArgument, SkerryError } from '../../client/errors.js';
import type { Scope } from '../../client/kv/entry.js';
import { lockNotHeldError } from '../../client/kv/transaction.js';
import { timeoutMsDefault, transactionKeysMax } from '../../client/limits.js';
import { toMapKey } from '../../model/encoded_key.js';
import type * as wire from '../../gen/skerry/gateway/v1/gateway.js';
import { markHandled } from '../../net/transport/port/stream_requests.js';
import { isOutcomeUnknown } from './call_status.js';
import type { GatewayCall } from './gateway_call.js';
import { recordCommit, transactionRecordKey } from './idempotency.js';
import { isReserved, reservedKeyError } from './key_selection.js';
import * as limits from './limits.js';
import { toEnqueueMutations } from './queues.js';
import { countInTransaction, rangeInTransaction, readMany, rejectReadOptions } from './reads.js';
import { outOfOrderError, readRequest, type Requested } from './request_reader.js';
import type { ResponseStream } from './response_stream.js';
import { acceptTicket } from './tickets.js';
import { checkElementCount, decodeName, type PlannedMutation, toClientMutation, toHeldCheck } from './write_plan.js';

type Request = Requested<wire.TransactionRequest>;
type Response = NonNullable<wire.TransactionResponse['response']>;

/** Stands for the failure of the caller's function. The runner validates the reads before it rethrows. */
const rollback = new Error('the caller has rolled the transaction back');

/**
 * Runs a transaction whose function is at the other end of a stream. The client's runner retries, queues and
 * commits as for any callback, and ends one that outlasts the deadline. The callback here only relays
 * requests.
 */
export async function runTransaction(call: GatewayCall, responses: ResponseStream, requests: Readable): Promise<void> {
  const first = await readRequest<wire.TransactionRequest>(call, requests);
  if (first?.request.$case !== 'begin' || countWrites(first) > 0) {
    throw outOfOrderError('the first request must be begin, without writes');
  }
  const begin = first.request.value;
  responses.startHeartbeats(begin.heartbeatMs, { heartbeat: true });
  const defaultMs = call.leftMs() === Infinity ? timeoutMsDefault : Infinity;
  call.limitTime(Math.min(begin.timeoutMs === 0 ? defaultMs : begin.timeoutMs, limits.transactionTimeoutMsMax));
  const scope = await call.open(begin.keyspace, limits.streamOpenMs);
  await responses.waitForMemory();
  const outcome = await new RemoteTransaction(call, scope, begin, responses, requests).run();
  responses.stopHeartbeats();
  await responses.send({ response: outcome, heartbeat: false });
  // gRPC resets a stream that the store ends first, and a connection can have only so many resets.
  await within(scope.runtime, limits.halfCloseWaitMs, Promise.allSettled([readRequest(call, requests)]));
}

class RemoteTransaction {
  readonly #call: GatewayCall;
  readonly #scope: Scope;
  readonly #begin: wire.BeginTransaction;
  readonly #responses: ResponseStream;
  readonly #requests: Readable;
  readonly #keys: Buffer[];
  readonly #recordKey: Buffer | null;
  #attempts = 0;
  /** What the current attempt has written, the locks that it requires, and the memory that it holds. */
  readonly #written = new Map<string, Buffer>();
  #heldLocks = 0;
  readonly #heldBytes = new Map<string, number>();

  constructor(
    call: GatewayCall,
    scope: Scope,
    begin: wire.BeginTransaction,
    responses: ResponseStream,
    requests: Readable,
  ) {
    this.#call = call;
    this.#scope = scope;
    this.#begin = begin;
    this.#responses = responses;
    this.#requests = requests;
    checkElementCount('keys', begin.keys.length, limits.declaredKeysMax);
    this.#keys = begin.keys.map((key) => validateKey(key));
    // The transaction queues for these keys, which delays their writers.
    call.require({ of: 'keys', grant: 'write', keys: this.#keys });
    call.require({ of: 'keys', grant: 'read', keys: this.#keys });
    this.#recordKey = begin.transactionId === '' ? null : transactionRecordKey(call, begin.transactionId);
  }

  /** Returns the last response. @throws SkerryError */
  async run(): Promise<Response> {
    const options = { ...this.#call.operationOptions(), keys: this.#keys };
    try {
      const { revision } = await this.#scope.client.transaction((attempt) => this.#relay(attempt), options);
      return { $case: 'committed', value: { revision } };
    } catch (error) {
      if (error instanceof SkerryError && !isOutcomeUnknown(error)) this.#call.mayHaveWritten = false;
      if (error !== rollback) throw error;
      return { $case: 'rolledBack', value: true };
    }
  }

  /** Serves the requests of one attempt, and returns when the caller commits. */
  async #relay(attempt: RawTransaction): Promise<void> {
    this.#call.mayHaveWritten = false;
    this.#written.clear();
    this.#heldLocks = 0;
    for (const bytes of this.#heldBytes.values()) this.#responses.meter(-bytes);
    this.#heldBytes.clear();
    const { results } = await this.#read(attempt, this.#keys);
    let response: Response | null = { $case: 'attempt', value: { number: ++this.#attempts, results } };
    let ticket: wire.Ticket | undefined;
    while (response !== null) {
      await this.#responses.send({ response, heartbeat: false });
      const next = await this.#responses.waitForCaller(
        readRequest<wire.TransactionRequest>(this.#call, this.#requests),
      );
      if (next === null) throw new SkerryError('ABORTED', 'the caller closed the stream without a commit');
      response = await this.#serve(attempt, next);
      ({ ticket } = next);
    }
    if (this.#written.size === 0) return;
    // A grant may have been revoked since the write was buffered.
    const keys = [...this.#written.values()];
    this.#call.check({ of: 'keys', grant: 'write', keys });
    if (ticket !== undefined) attempt.ticket = acceptTicket(this.#call, this.#scope.client, ticket, keys);
    else if (this.#recordKey !== null) recordCommit(attempt, this.#recordKey);
    this.#call.mayHaveWritten = true;
  }

  /** Returns null for a commit. */
  async #serve(attempt: RawTransaction, message: Request): Promise<Response | null> {
    const { request } = message;
    if (request.$case === 'begin' || request.value === false) {
      throw outOfOrderError('only a read, flush, commit or rollback can follow begin');
    }
    if (request.$case === 'rollback') throw rollback;
    this.#buffer(attempt, message);
    // The account of the streams has the writes now, and they must not count twice.
    if (request.$case === 'commit' || request.$case === 'flush') markHandled(this.#requests);
    const { reservedKeys } = this.#begin;
    const { isOrdered } = this.#scope.client;
    switch (request.$case) {
      case 'commit':
        return null;
      case 'flush':
        return { $case: 'flush', value: true };
      case 'getMany':
        rejectReadOptions(request.value);
        return { $case: 'getMany', value: await this.#read(attempt, request.value.keys) };
      case 'range': {
        const page = await rangeInTransaction(this.#call, attempt, isOrdered, { ...request.value, reservedKeys });
        return { $case: 'range', value: page };
      }
      case 'count': {
        const count = await countInTransaction(this.#call, attempt, isOrdered, { ...request.value, reservedKeys });
        return { $case: 'count', value: { count } };
      }
    }
  }

  #read(attempt: RawTransaction, keys: readonly Uint8Array[]): Promise<wire.GetManyResponse> {
    return readMany(this.#call, keys, async (some) => {
      const rows = await attempt.getEntries(some);
      for (const [at, key] of some.entries()) this.#hold('read', key, rows[at]?.value.length ?? 0);
      return rows;
    });
  }

  #buffer(attempt: RawTransaction, message: Request): void {
    checkElementCount('mutations', countWrites(message), limits.requestWritesMax);
    const { readOnly, reservedKeys } = this.#begin;
    if (readOnly && message.mutations.length + message.messages.length > 0) {
      throw invalidArgument('mutations', 'READ_ONLY', 'the transaction is read-only: omit read_only to write');
    }
    const mutations = message.mutations.map((one): PlannedMutation => {
      const mutation = toClientMutation(one);
      if (!reservedKeys && isReserved(mutation.key)) throw reservedKeyError('key');
      return mutation;
    });
    mutations.push(...message.messages.flatMap((one) => toEnqueueMutations(this.#scope, one)));
    this.#call.check({ of: 'keys', grant: 'write', keys: mutations.map(({ key }) => key) });
    for (const mutation of mutations) {
      attempt.add(mutation);
      this.#hold('write', mutation.key, 0);
      this.#written.set(toMapKey(mutation.key), mutation.key);
    }
    // Only the buffer knows which of the earlier writes of a key it has kept.
    this.#charge('buffer', attempt.bufferedBytes);
    checkElementCount('holding', this.#heldLocks + message.holding.length, transactionKeysMax);
    for (const held of message.holding) {
      const { key, revision } = toHeldCheck(held);
      this.#call.check({ of: 'keys', grant: 'read', keys: [key] });
      attempt.require(key, revision, () => lockNotHeldError(decodeName(held.name, 'name')));
      this.#hold(`lock ${this.#heldLocks++}`, key, 0);
    }
  }

  /** The attempt keeps one value for each use of a key, however often the caller repeats that use. */
  #hold(use: string, key: Buffer, valueBytes: number): void {
    this.#charge(`${use} ${toMapKey(key)}`, key.length + valueBytes + limits.entryOverheadBytes);
  }

  #charge(name: string, bytes: number): void {
    this.#responses.retain(bytes - (this.#heldBytes.get(name) ?? 0));
    this.#heldBytes.set(name, bytes);
  }
}

function countWrites({ mutations, messages, holding }: wire.TransactionRequest): number {
  return mutations.length + messages.length + holding.length;
}
