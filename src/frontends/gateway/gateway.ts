import type { EventEmitter } from 'node:events';
import type { Writable } from 'node:stream';
import type { handleUnaryCall } from '@grpc/grpc-js';
import { type TimerHandle, within } from '../../base/runtime.js';
import { errorMessage } from '../../base/thrown.js';
import { SkerryError } from '../../client/errors.js';
import { type GatewayServer, GatewayService } from '../../net/gen/skerry/gateway/v1/gateway.js';
import type { GrpcService } from '../../net/transport/port/grpc_server.js';
import { toCallStatus } from './call_status.js';
import { changes, watch } from './feeds.js';
import { GatewayCall, type GatewayOptions, type GrpcCall } from './gateway_call.js';
import { KeyspacePool } from './keyspace_pool.js';
import { closeGraceMs, openStreamsMax, reauthorizeMs } from './limits.js';
import { holdLock } from './lock_stream.js';
import { get, range } from './reads.js';
import { deleteKey, increment, put, write } from './writes.js';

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
  /** It runs only while streams are open. */
  #reauthorization: TimerHandle | null = null;
  #isClosing = false;

  constructor(options: GatewayOptions, streamsMax = openStreamsMax) {
    this.#options = options;
    this.#streamsMax = streamsMax;
    this.#pool = new KeyspacePool(() => ({ ...options.cluster(), runtime: options.runtime }));
    const implementation: GatewayServer = {
      get: this.#unary('read', get),
      range: this.#unary('read', range),
      put: this.#unary('write', put),
      delete: this.#unary('write', deleteKey),
      increment: this.#unary('write', increment),
      write: this.#unary('write', write),
      watch: (grpc) => this.#stream(grpc, (call) => watch(call, grpc.request)),
      changes: (grpc) => this.#stream(grpc, (call) => changes(call, grpc.request)),
      lock: (grpc) => this.#stream(grpc, (call) => holdLock(call, grpc)),
    };
    this.service = { definition: GatewayService, implementation };
  }

  /** Rejects new calls, ends the streams, and waits briefly for the unary calls. */
  async close(): Promise<void> {
    this.#isClosing = true;
    for (const call of this.#streams) call.abort(stoppingError);
    await within(this.#options.runtime, closeGraceMs, Promise.all(this.#running));
    await this.#pool.close();
  }

  #unary<Request, Response>(
    kind: 'read' | 'write',
    handle: (call: GatewayCall, request: Request) => Promise<Response>,
  ): handleUnaryCall<Request, Response> {
    return (grpc, respond) =>
      this.#run(
        grpc,
        async (call) => respond(null, await handle(call, grpc.request)),
        (error) => respond(toCallStatus(error, kind === 'write')),
      );
  }

  #stream(grpc: GrpcCall & Writable, produce: (call: GatewayCall) => AsyncIterable<object>): void {
    const serve = async (call: GatewayCall): Promise<void> => {
      if (this.#streams.size >= this.#streamsMax) {
        const message = `this store has ${this.#streams.size} open watches, feeds and locks: retry at another store`;
        throw new SkerryError('SERVER_BUSY', message, { retryable: true, details: { limit: 'gateway_streams' } });
      }
      this.#streams.add(call);
      this.#reauthorization ??= this.#options.runtime.every(reauthorizeMs, () => this.#reauthorize());
      try {
        for await (const response of produce(call)) {
          call.authorize();
          await send(grpc, response, call.signal);
        }
        grpc.end();
      } catch (error) {
        // An operation that was aborted does not know why.
        throw call.signal.aborted ? call.signal.reason : error;
      } finally {
        this.#streams.delete(call);
        if (this.#streams.size === 0) {
          this.#reauthorization.cancel();
          this.#reauthorization = null;
        }
      }
    };
    // grpc-js takes an error event as the status of the stream.
    this.#run(grpc, serve, (error) => grpc.emit('error', toCallStatus(error, false)));
  }

  #run(
    grpc: GrpcCall & EventEmitter,
    serve: (call: GatewayCall) => Promise<void>,
    fail: (error: SkerryError) => void,
  ): void {
    if (this.#isClosing) {
      fail(stoppingError);
      return;
    }
    const call = new GatewayCall(this.#options, this.#pool, grpc);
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

  #reauthorize(): void {
    for (const call of this.#streams) {
      try {
        call.authorize();
      } catch (error) {
        call.abort(this.#explain(error));
      }
    }
  }
}

/** Resolves once the connection has accepted the response, which applies backpressure. */
function send(stream: Writable, response: object, signal: AbortSignal): Promise<void> {
  return new Promise((resolve, reject) => {
    signal.throwIfAborted();
    const abort = (): void => reject(signal.reason as Error);
    signal.addEventListener('abort', abort);
    stream.write(response, () => {
      signal.removeEventListener('abort', abort);
      resolve();
    });
  });
}
