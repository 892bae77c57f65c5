import type { Writable } from 'node:stream';
import { Metadata, type sendUnaryData } from '@grpc/grpc-js';
import { within } from '../../base/runtime.js';
import { errorMessage } from '../../base/thrown.js';
import { SkerryError } from '../../client/errors.js';
import { timeoutMsDefault } from '../../client/limits.js';
import { type GatewayServer, GatewayService } from '../../gen/skerry/gateway/v1/gateway.js';
import { gatewayDirectMethods, gatewayRequestBounds } from '../../net/transport/limits.js';
import type { PlainUnaryCall } from '../../net/transport/port/direct_calls.js';
import type { GrpcService } from '../../net/transport/port/grpc_server.js';
import { toCallStatus } from './call_status.js';
import { consume } from './consumer_stream.js';
import { changes, watch } from './feeds.js';
import { findTimeLeftMs, GatewayCall, type GatewayOptions } from './gateway_call.js';
import { resolveTransaction } from './idempotency.js';
import { KeyspacePool } from './keyspace_pool.js';
import { releaseLease, renewLease } from './leases.js';
import { closeGraceMs, openStreamsMax, transactionWeight } from './limits.js';
import { getLock, watchLock } from './lock_holders.js';
import { holdLock } from './lock_stream.js';
import { countMessages, enqueue } from './queues.js';
import { count, get, getMany, range } from './reads.js';
import { renewClaims, settleClaims } from './receipts.js';
import { ResponseStream } from './response_stream.js';
import { StartQueue } from './start_queue.js';
import { runTransaction } from './transaction_stream.js';
import { deleteKey, deleteRange, increment, put, write, writeAndEnqueue } from './writes.js';

type Serve = (call: GatewayCall) => Promise<void>;
type ServedCall = Omit<PlainUnaryCall<unknown>, 'request'>;

/** The weight of a call that starts at once, because it keeps or ends earlier work, or is a long stream. */
const unqueued = 0;

const cancelledError = new SkerryError('ABORTED', 'the caller cancelled the call');
const stoppingError = new SkerryError('STORE_UNAVAILABLE', 'this store is shutting down: retry at another store', {
  retryable: true,
});

/** Runs the calls of the service, from their admission to their status. */
export class Gateway {
  readonly service: GrpcService;
  readonly #options: GatewayOptions;
  readonly #pool: KeyspacePool;
  readonly #streamsMax: number;
  readonly #running = new Set<Promise<void>>();
  readonly #streams = new Set<GatewayCall>();
  readonly #starts: StartQueue;
  #isClosing = false;

  constructor(options: GatewayOptions, streamsMax = openStreamsMax) {
    this.#options = options;
    this.#streamsMax = streamsMax;
    this.#starts = new StartQueue(options.runtime);
    this.#pool = new KeyspacePool(() => ({ ...options.cluster(), runtime: options.runtime }));
    const implementation: GatewayServer = {
      get: this.#unary('read', get),
      range: this.#unary('read', range),
      put: this.#unary('write', put),
      delete: this.#unary('write', deleteKey),
      increment: this.#unary('write', increment),
      write: this.#unary('write', write, transactionWeight),
      getMany: this.#unary('read', getMany),
      count: this.#unary('read', count),
      deleteRange: this.#unary('write', deleteRange),
      resolveTransaction: this.#unary('write', resolveTransaction, unqueued),
      enqueue: this.#unary('write', enqueue, transactionWeight),
      countMessages: this.#unary('read', countMessages),
      writeAndEnqueue: this.#unary('write', writeAndEnqueue, transactionWeight),
      renewClaims: this.#unary('write', renewClaims, unqueued),
      settleClaims: this.#unary('write', settleClaims, unqueued),
      renewLease: this.#unary('write', renewLease, unqueued),
      releaseLease: this.#unary('write', releaseLease, unqueued),
      getLock: this.#unary('read', getLock),
      watch: (grpc) => this.#stream(grpc, (call, stream) => stream.sendAll(watch(call, stream, grpc.request))),
      changes: (grpc) => this.#stream(grpc, (call, stream) => stream.sendAll(changes(call, stream, grpc.request))),
      watchLock: (grpc) => this.#stream(grpc, (call, stream) => stream.sendAll(watchLock(call, stream, grpc.request))),
      lock: (grpc) => this.#stream(grpc, (call, stream) => stream.sendAll(holdLock(call, stream, grpc))),
      transaction: (grpc) =>
        this.#stream(grpc, (call, stream) => runTransaction(call, stream, grpc), transactionWeight),
      consume: (grpc) => this.#stream(grpc, (call, stream) => consume(call, stream, grpc)),
    };
    this.service = {
      definition: GatewayService,
      implementation,
      callers: options,
      bounds: gatewayRequestBounds,
      directMethods: gatewayDirectMethods,
    };
  }

  /** Rejects new calls, ends the streams, and waits briefly for the unary calls. */
  async close(): Promise<void> {
    this.#isClosing = true;
    this.#starts.refuseAll(stoppingError);
    for (const call of this.#streams) call.abort(stoppingError);
    await within(this.#options.runtime, closeGraceMs, Promise.all(this.#running));
    await this.#pool.close();
  }

  #unary<Request, Response>(
    kind: 'read' | 'write',
    handle: (call: GatewayCall, request: Request) => Promise<Response>,
    weight = 1,
  ): (grpc: PlainUnaryCall<Request>, respond: sendUnaryData<Response>) => void {
    return (grpc, respond) =>
      this.#enter(
        grpc,
        weight,
        async (call) => {
          const response = await handle(call, grpc.request);
          respond(null, response);
        },
        (error) => respond(toCallStatus(error, kind === 'write')),
      );
  }

  #stream(
    grpc: ServedCall & Writable & { sendMetadata(metadata: Metadata): void },
    respond: (call: GatewayCall, stream: ResponseStream) => Promise<void>,
    weight = unqueued,
  ): void {
    let mayHaveWritten = false;
    const serve = async (call: GatewayCall): Promise<void> => {
      if (this.#streams.size >= this.#streamsMax) {
        const message = `this store has ${this.#streams.size} open streams: retry at another store`;
        throw new SkerryError('SERVER_BUSY', message, { retryable: true, details: { limit: 'gateway_streams' } });
      }
      // The token may have been revoked while the call waited for its start.
      call.authorize();
      this.#streams.add(call);
      const stream = new ResponseStream(this.#options, call, grpc, () => grpc.sendMetadata(new Metadata()));
      try {
        await respond(call, stream);
        grpc.end();
      } catch (error) {
        // An operation that was aborted does not know why.
        const cause: unknown = call.signal.aborted ? call.signal.reason : error;
        ({ mayHaveWritten } = call);
        throw mayHaveWritten ? undeterminedError(this.#explain(cause)) : cause;
      } finally {
        // This ends a read of the next request that is still waiting.
        call.abort(cancelledError);
        stream.close();
        this.#streams.delete(call);
      }
    };
    // grpc-js takes an error event as the status of the stream.
    this.#enter(grpc, weight, serve, (error) => grpc.emit('error', toCallStatus(error, mayHaveWritten)));
  }

  #enter(grpc: ServedCall, weight: number, serve: Serve, fail: (error: SkerryError) => void): void {
    if (this.#isClosing) {
      fail(stoppingError);
      return;
    }
    const arrivedMs = this.#options.runtime.nowMs();
    const start = (): void => this.#run(grpc, arrivedMs, serve, fail);
    if (weight === unqueued) {
      start();
      return;
    }
    const leftMs = findTimeLeftMs(grpc);
    const timeoutMs = leftMs === Infinity ? timeoutMsDefault : leftMs;
    this.#starts.enter({ weight, arrivedMs, timeoutMs, start, refuse: fail });
  }

  #run(grpc: ServedCall, arrivedMs: number, serve: Serve, fail: (error: SkerryError) => void): void {
    if (grpc.cancelled) return;
    const call = new GatewayCall(this.#options, this.#pool, grpc, arrivedMs);
    const cancel = (): void => call.abort(cancelledError);
    grpc.once('cancelled', cancel);
    const running = serve(call)
      .catch((error: unknown) => fail(this.#explain(error)))
      .finally(() => {
        grpc.off('cancelled', cancel);
        call.finish();
        this.#running.delete(running);
      });
    this.#running.add(running);
  }

  #explain(error: unknown): SkerryError {
    if (!(error instanceof SkerryError)) {
      this.#options.logger.error({ err: error }, 'a call of the gateway failed unexpectedly');
      return new SkerryError('INTERNAL', errorMessage(error));
    }
    if (error.code !== 'CLIENT_CLOSED') return error;
    // The pool closes a client that is in use for only two reasons.
    const options = { retryable: this.#isClosing, details: error.details };
    return this.#isClosing
      ? new SkerryError(stoppingError.code, stoppingError.message, options)
      : new SkerryError('KEYSPACE_NOT_FOUND', 'the keyspace was dropped', options);
  }
}

function undeterminedError(cause: SkerryError): SkerryError {
  const message = `the transaction may have committed, and ResolveTransaction can tell: ${cause.message}`;
  return new SkerryError('UNDETERMINED', message, { cause });
}
