import type { Writable } from 'node:stream';
import { timerDelayMsMax } from '../../base/limits.js';
import { describeMemoryLack } from '../../base/memory_account.js';
import type { TimerHandle } from '../../base/runtime.js';
import type { BufferMeter } from '../../client/core/raw_types.js';
import { invalidArgument, SkerryError } from '../../client/errors.js';
import { resetCall, sliceResponses } from '../../net/transport/port/http2_sessions.js';
import type { StreamAccount } from '../shared/index.js';
import { responseSliceBytes } from '../shared/limits.js';
import type { GatewayCall, GatewayOptions } from './gateway_call.js';
import { heartbeatMsMin, responseBytesMax, sparedTransactionBytesMax, unreadLingerMs } from './limits.js';

/** The responses of a stream: their backpressure, their heartbeats and the memory that they hold. */
export class ResponseStream {
  readonly #options: GatewayOptions;
  readonly #call: GatewayCall;
  readonly #grpc: Writable;
  readonly #account: StreamAccount;
  #sendHeaders: (() => void) | null;
  #meteredBytes = 0;
  /** The responses that were written, and those of them that the connection has accepted. */
  #written = 0;
  #accepted = 0;
  /** The slices of large responses that the connection has accepted. */
  #slices = 0;
  /** Identifies the wait for a request, or is null. It is negative, unlike the position of a reader. */
  #callerWait: number | null = null;
  #callerWaits = 0;
  #heartbeat: { readonly intervalMs: number; readonly response: object } | null = null;
  /** The next heartbeat, or after close() the end of the wait for the reader. */
  #timer: TimerHandle | null = null;
  #isClosed = false;

  constructor(options: GatewayOptions, call: GatewayCall, grpc: Writable, sendHeaders: () => void) {
    this.#options = options;
    this.#call = call;
    this.#grpc = grpc;
    this.#sendHeaders = sendHeaders;
    if (!sliceResponses(grpc, responseSliceBytes, () => this.#slices++)) {
      options.logger.warn({}, 'cannot observe a stream of grpc-js; a slow reader may be taken for a stalled one');
    }
    this.#account = options.streams.open({
      source: () => call.client,
      blockedAt: () => this.#callerWait ?? (this.#accepted < this.#written ? this.#accepted + this.#slices : null),
      check: () => this.#reauthorize(),
      end: (cause, error) => {
        call.abort(error);
        if (cause === 'memory') this.#discardUnsent();
      },
    });
  }

  /** Counts the data that the stream holds for its caller. One response of it also exists as an encoded copy. */
  readonly meter: BufferMeter = (bytes) => {
    if (this.#isClosed) return;
    const before = withCopy(this.#meteredBytes);
    this.#meteredBytes += bytes;
    this.#account.count(withCopy(this.#meteredBytes) - before);
  };

  /**
   * Counts data that a retry would need again, however promptly its caller reads.
   * @throws SkerryError INVALID_ARGUMENT if even an idle store could not hold it
   */
  retain(bytes: number): void {
    const { bytesMax } = this.#options.streams;
    if (withCopy(this.#meteredBytes + bytes) > bytesMax) {
      throw invalidArgument('request', 'BATCH_TOO_LARGE', describeMemoryLack(bytesMax));
    }
    this.meter(bytes);
  }

  /** @throws SkerryError SERVER_BUSY */
  waitForMemory(): Promise<void> {
    return this.#options.streams.waitForMemory(this.#call.signal);
  }

  /** A large transaction counts as stalled until the request arrives, even if its heartbeats are accepted. */
  async waitForCaller<Request>(request: Promise<Request>): Promise<Request> {
    if (this.#meteredBytes > sparedTransactionBytesMax) this.#callerWait = -++this.#callerWaits;
    try {
      return await request;
    } finally {
      this.#callerWait = null;
    }
  }

  /** Sends the response now, and whenever the stream has been idle for the interval. 0 means never. */
  startHeartbeats(intervalMs: number, response: object): void {
    if (intervalMs === 0) return;
    this.#heartbeat = { intervalMs: Math.min(Math.max(intervalMs, heartbeatMsMin), timerDelayMsMax), response };
    this.#write(response);
  }

  stopHeartbeats(): void {
    this.#heartbeat = null;
    this.#timer?.cancel();
  }

  async sendAll(responses: AsyncIterable<object>): Promise<void> {
    for await (const response of responses) await this.send(response);
  }

  /**
   * Resolves once the connection has accepted the response, which applies backpressure.
   * @throws SkerryError if the call has ended, or its caller has lost a grant
   */
  send(response: object): Promise<void> {
    const { signal } = this.#call;
    return new Promise((resolve, reject) => {
      signal.throwIfAborted();
      this.#call.authorize();
      const abort = (): void => reject(signal.reason as Error);
      signal.addEventListener('abort', abort);
      this.#write(response, () => {
        signal.removeEventListener('abort', abort);
        resolve();
      });
    });
  }

  /** A response that is still unsent stays in the account until it is read or discarded. */
  close(): void {
    this.stopHeartbeats();
    this.#isClosed = true;
    if (this.#accepted === this.#written || this.#grpc.destroyed) this.#account.close();
    else this.#timer = this.#options.runtime.after(unreadLingerMs, () => this.#discardUnsent());
  }

  #write(response: object, onAccepted?: () => void): void {
    this.#sendHeaders?.();
    this.#sendHeaders = null;
    this.#timer?.cancel();
    this.#written++;
    this.#grpc.write(response, () => {
      this.#accepted = Math.min(this.#accepted + 1, this.#written);
      if (this.#accepted === this.#written) this.#onIdle();
      onAccepted?.();
    });
  }

  #onIdle(): void {
    this.#timer?.cancel();
    const heartbeat = this.#heartbeat;
    if (this.#isClosed) this.#account.close();
    else if (heartbeat !== null) {
      this.#timer = this.#options.runtime.after(heartbeat.intervalMs, () => this.#write(heartbeat.response));
    }
  }

  #discardUnsent(): void {
    if (this.#accepted === this.#written) return;
    if (!resetCall(this.#grpc)) {
      this.#options.logger.warn({}, 'cannot reset a stream of grpc-js; its unread response stays in memory');
    }
    this.stopHeartbeats();
    this.#accepted = this.#written;
    this.#account.close();
  }

  #reauthorize(): void {
    try {
      this.#call.authorize();
    } catch (error) {
      if (!(error instanceof SkerryError)) throw error;
      this.#call.abort(error);
    }
  }
}

function withCopy(bytes: number): number {
  return bytes + Math.min(bytes, responseBytesMax);
}
