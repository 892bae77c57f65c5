import type { Writable } from 'node:stream';
import { Metadata, type sendUnaryData } from '@grpc/grpc-js';
import { within } from '../../base/runtime.js';
import { errorMessage } from '../../base/thrown.js';
import { SkerryError } from '../../client/errors.js';
import { timeoutMsDefault } from '../../client/limits.js';
import { type GatewayServer, GatewayService, type GetTimeResponse } from '../../gen/skerry/gateway/v1/gateway.js';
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

type Method = Capitalize<keyof typeof GatewayService>;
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
    const getTime = (): Promise<GetTimeResponse> => Promise.resolve({ timeMs: Math.floor(options.runtime.wallMs()) });
    const implementation: GatewayServer = {
      get: this.#unary('Get', 'read', get),
      range: this.#unary('Range', 'read', range),
      put: this.#unary('Put', 'write', put),
      delete: this.#unary('Delete', 'write', deleteKey),
      increment: this.#unary('Increment', 'write', increment),
      write: this.#unary('Write', 'write', write, transactionWeight),
      getMany: this.#unary('GetMany', 'read', getMany),
      count: this.#unary('Count', 'read', count),
      deleteRange: this.#unary('DeleteRange', 'write', deleteRange),
      resolveTransaction: this.#unary('ResolveTransaction', 'write', resolveTransaction, unqueued),
      enqueue: this.#unary('Enqueue', 'write', enqueue, transactionWeight),
      countMessages: this.#unary('CountMessages', 'read', countMessages),
      writeAndEnqueue: this.#unary('WriteAndEnqueue', 'write', writeAndEnqueue, transactionWeight),
      renewClaims: this.#unary('RenewClaims', 'write', renewClaims, unqueued),
      settleClaims: this.#unary('SettleClaims', 'write', settleClaims, unqueued),
      renewLease: this.#unary('RenewLease', 'write', renewLease, unqueued),
      releaseLease: this.#unary('ReleaseLease', 'write', releaseLease, unqueued),
      getTime: this.#unary('GetTime', 'read', getTime, unqueued),
      getLock: this.#unary('GetLock', 'read', getLock),
      watch: (grpc) => this.#stream('Watch', grpc, (call, stream) => stream.sendAll(watch(call, stream, grpc.request))),
      changes: (grpc) =>
        this.#stream('Changes', grpc, (call, stream) => stream.sendAll(changes(call, stream, grpc.request))),
      watchLock: (grpc) =>
        this.#stream('WatchLock', grpc, (call, stream) => stream.sendAll(watchLock(call, stream, grpc.request))),
      lock: (grpc) => this.#stream('Lock', grpc, (call, stream) => stream.sendAll(holdLock(call, stream, grpc))),
      transaction: (grpc) =>
        this.#stream('Transaction', grpc, (call, stream) => runTransaction(call, stream, grpc), transactionWeight),
      consume: (grpc) => this.#stream('Consume', grpc, (call, stream) => consume(call, stream, grpc)),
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
    method: Method,
    kind: 'read' | 'write',
    handle: (call: GatewayCall, request: Request) => Promise<Response>,
    weight = 1,
  ): (grpc: PlainUnaryCall<Request>, respond: sendUnaryData<Response>) => void {
    return (grpc, respond) =>
      this.#enter(
        method,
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
    method: Method,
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
    this.#enter(method, grpc, weight, serve, (error) => grpc.emit('error', toCallStatus(error, mayHaveWritten)));
  }

  #enter(method: Method, grpc: ServedCall, weight: number, serve: Serve, fail: (error: SkerryError) => void): void {
    const end = (error?: SkerryError): void => {
      this.#options.countCall?.(method, error?.code ?? 'OK');
      if (error !== undefined) fail(error);
    };
    if (this.#isClosing) {
      end(stoppingError);
      return;
    }
    const arrivedMs = this.#options.runtime.nowMs();
    const start = (): void => {
      if (grpc.cancelled) this.#options.countCall?.(method, cancelledError.code);
      else this.#run(grpc, arrivedMs, serve, end);
    };
    if (weight === unqueued) {
      start();
      return;
    }
    const leftMs = findTimeLeftMs(grpc);
    const timeoutMs = leftMs === Infinity ? timeoutMsDefault : leftMs;
    this.#starts.enter({ weight, arrivedMs, timeoutMs, start, refuse: end });
  }

  #run(grpc: ServedCall, arrivedMs: number, serve: Serve, end: (error?: SkerryError) => void): void {
    const call = new GatewayCall(this.#options, this.#pool, grpc, arrivedMs);
    const cancel = (): void => call.abort(cancelledError);
    grpc.once('cancelled', cancel);
    const running = serve(call)
      .then(
        () => end(),
        (error: unknown) => end(this.#explain(error)),
      )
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
