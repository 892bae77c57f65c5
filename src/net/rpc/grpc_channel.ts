import { type ClientHttp2Session, connect as connectHttp2, constants, type IncomingHttpHeaders } from 'node:http2';
import { connect, type Socket } from 'node:net';
import { frameBytesMax } from '../../base/limits.js';
import type { Runtime, TimerHandle } from '../../base/runtime.js';
import { errorMessage } from '../../base/thrown.js';
import { describeError, type TlsDialler } from '../tls/tls_dialler.js';
import type { Dial, Headers, RpcChannel, RpcMethod, RpcStream, StreamHandlers, UnaryOptions } from './channel.js';
import { RpcError } from './channel.js';
import { frameMessage, MessageParser, parseStatus, type GrpcStatus } from './grpc_format.js';
import { protectSession } from './http2_workarounds.js';
import {
  closeGraceMs,
  connectAttemptMs,
  connectionCallsMax,
  connectionResetsMax,
  idlePingIntervalMs,
  pingIntervalMs,
  pingTimeoutMs,
  receiveWindowBytes,
  slowAcceptMsMax,
  slowPingMsMax,
} from './limits.js';

type ChannelRuntime = Pick<Runtime, 'nextTurn' | 'after'>;

/** A proxy for HTTP/2 answers pings in place of a frozen server, but it forwards a call. */
type LivenessCheck = 'ping' | 'call';

/**
 * Decides whether open calls keep waiting for a server that has not responded in time. It is asked again
 * after each `pingTimeoutMs`, and must resolve before that.
 */
export type IsWorthWaiting = (address: string) => Promise<boolean>;

interface ConnectionOptions {
  readonly check: LivenessCheck;
  readonly isWorthWaiting: IsWorthWaiting | undefined;
  readonly callsMax: number;
}

/** Returns a Dial for gRPC channels. They are unencrypted if `tls` is null. */
export function dialGrpc(
  runtime: ChannelRuntime,
  tls: TlsDialler | null = null,
  check: LivenessCheck = 'ping',
  isWorthWaiting?: IsWorthWaiting,
  callsMax = connectionCallsMax,
): Dial {
  return (address) => new GrpcChannel(address, runtime, tls, { check, isWorthWaiting, callsMax });
}

/** A gRPC client built directly on node:http2. */
class GrpcChannel implements RpcChannel {
  readonly #address: string;
  readonly #runtime: ChannelRuntime;
  readonly #tls: TlsDialler | null;
  readonly #options: ConnectionOptions;
  #connection: Connection | null = null;
  /** Worn-out connections. Each stays until its last call ends, so the open calls bound their number. */
  readonly #retired = new Set<Connection>();
  #closed = false;

  constructor(address: string, runtime: ChannelRuntime, tls: TlsDialler | null, options: ConnectionOptions) {
    this.#address = address;
    this.#runtime = runtime;
    this.#tls = tls;
    this.#options = options;
  }

  connected(timeoutMs: number): Promise<string | null> {
    const connection = this.#currentConnection();
    return new Promise((resolve) => {
      const timer = this.#runtime.after(timeoutMs, () => {
        resolve(`no connection to ${this.#address} within ${Math.round(timeoutMs)} ms`);
      });
      void connection.ready.then((problem) => {
        timer.cancel();
        resolve(problem);
      });
    });
  }

  unary<Request, Reply>(method: RpcMethod<Request, Reply>, request: Request, options: UnaryOptions): Promise<Reply> {
    const { timeoutMs } = options;
    // The server gets a second more, so that the timer below ends the call with the same error everywhere.
    const headers = { ...options.headers, 'grpc-timeout': `${Math.ceil(Math.max(0, timeoutMs) / 1000) + 1}S` };
    return new Promise((resolve, reject) => {
      // Serialization can throw, so it happens before there is a stream to clean up.
      const bytes = method.requestSerialize(request);
      let reply: Reply | null = null;
      const call = this.#currentConnection().call(method, headers, {
        message: (message) => (reply = message),
        onStatus: ({ code, message }) => {
          timer.cancel();
          if (code === unimplemented) reject(new RpcError('unimplemented', message));
          else if (code !== 0) reject(new RpcError('failed', message, code === unauthenticated));
          else if (reply === null) reject(new RpcError('failed', 'the server sent an empty response'));
          else resolve(reply);
        },
      });
      const timer = this.#runtime.after(timeoutMs, () => {
        reject(new RpcError('deadline', `no response from ${this.#address} within ${Math.round(timeoutMs)} ms`));
        call.cancel();
      });
      options.signal?.addEventListener('abort', () => {
        timer.cancel();
        reject(new RpcError('failed', 'the call was aborted'));
        call.cancel();
      });
      call.end(bytes);
    });
  }

  serverStream<Request, Reply>(
    method: RpcMethod<Request, Reply>,
    request: Request,
    handlers: StreamHandlers<Reply>,
    headers?: Headers,
  ): RpcStream<never> {
    const bytes = method.requestSerialize(request);
    const call = this.#openStream(method, handlers, headers);
    call.end(bytes);
    return { write: () => true, cancel: () => call.cancel() };
  }

  duplex<Request, Reply>(method: RpcMethod<Request, Reply>, handlers: StreamHandlers<Reply>): RpcStream<Request> {
    const call = this.#openStream(method, handlers, undefined);
    return { write: (request) => call.write(method.requestSerialize(request)), cancel: () => call.cancel() };
  }

  close(): void {
    this.#closed = true;
    this.#connection?.close();
    for (const connection of this.#retired) connection.close();
  }

  #openStream<Reply>(
    method: RpcMethod<never, Reply>,
    handlers: StreamHandlers<Reply>,
    headers: Headers | undefined,
  ): Call {
    return this.#currentConnection().call(method, headers, {
      message: (reply) => handlers.frame(reply),
      drained: () => handlers.drained?.(),
      onStatus: ({ code, message }) => handlers.closed(code === 0 ? 'the other side ended the stream' : message),
    });
  }

  /** Returns the current connection, replacing it first if it no longer accepts calls. */
  #currentConnection(): Connection {
    const current = this.#connection;
    if (current !== null) {
      if (this.#closed || !(current.isExhausted || current.isWornOut)) return current;
      if (current.isExhausted) current.close();
      else {
        this.#retired.add(current);
        current.retire(() => this.#retired.delete(current));
      }
    }
    this.#connection = new Connection(this.#address, this.#runtime, this.#tls, this.#options);
    if (this.#closed) this.#connection.close();
    return this.#connection;
  }
}

const unimplemented = 12;
const unavailable = 14;
const unauthenticated = 16;

interface CallHandlers<Reply> {
  message(reply: Reply): void;
  drained?(): void;
  /** Called once, unless the call was cancelled. */
  onStatus(status: GrpcStatus): void;
}

interface Call {
  /** If it returns false, wait for drained() before the next write. */
  write(message: Buffer): boolean;
  end(message: Buffer): void;
  cancel(): void;
}

/**
 * One HTTP/2 connection, including the attempt to establish it.
 *
 * Every path ends in destroy(), which destroys the socket itself. Node.js only half-closes the socket of a
 * session and then waits for a pending connect, for unsent bytes, or for the server to close its side. A
 * faulty network can delay each of these indefinitely, and the session emits no 'close' event until then.
 */
class Connection {
  /** Resolves to null once the connection works, or to the reason why it failed. */
  readonly ready: Promise<string | null>;
  readonly #address: string;
  readonly #runtime: ChannelRuntime;
  readonly #options: ConnectionOptions;
  readonly #socket: Socket;
  readonly #session: ClientHttp2Session;
  #resolveReady: (problem: string | null) => void = () => undefined;
  #state: 'connecting' | 'open' | 'draining' | 'destroyed' = 'connecting';
  #reason: string | null = null;
  /** For each open call, the function that reports its end. */
  readonly #calls = new Set<() => void>();
  /** The only timer: the connect timeout, the next ping, the ping timeout or the grace period. */
  #timer: TimerHandle | null = null;
  /** Whether the timer waits for the next ping of an idle connection. */
  #isIdle = false;
  #begunCalls = 0;
  #cancelledCalls = 0;
  /** Set once the connection is retired. It is called when the connection is destroyed. */
  #onRetiredEnd: (() => void) | null = null;

  constructor(address: string, runtime: ChannelRuntime, tls: TlsDialler | null, options: ConnectionOptions) {
    this.#address = address;
    this.#runtime = runtime;
    this.#options = options;
    this.ready = new Promise((resolve) => (this.#resolveReady = resolve));
    const isAddress = URL.canParse(`http://${address}`);
    if (!isAddress) this.#reason = 'its address is not host:port';
    // Nothing listens on port 0, so a malformed address (from a member list, for example) fails like a
    // refused connection.
    const url = new URL(isAddress ? `http://${address}` : 'http://127.0.0.1:0');
    const host = url.hostname.replace(/^\[|\]$/g, '');
    const port = Number(url.port === '' ? 80 : url.port);
    this.#socket = tls === null ? connect({ host, port, noDelay: true }) : tls.connect(host, port);
    // The session reports a failure only after the socket has closed, and not at all once it is destroyed.
    this.#socket.on('error', (error) => this.#destroy(describeError(error)));
    this.#socket.once('close', () => this.#destroy('the connection was closed'));
    this.#session = connectHttp2(url, {
      createConnection: () => this.#socket,
      settings: { enablePush: false, initialWindowSize: receiveWindowBytes },
    });
    protectSession(this.#session);
    this.#schedule(connectAttemptMs, () =>
      this.#handleSilence(`${connectAttemptMs} ms without a response`, this.#socket.connecting ? 0 : slowAcceptMsMax),
    );
    this.#session.on('error', (error: Error) => this.#destroy(describeError(error)));
    this.#session.once('connect', () => {
      // Node.js also emits this event on a destroyed session.
      if (!this.#session.destroyed) this.#session.setLocalWindowSize(receiveWindowBytes);
    });
    this.#session.once('remoteSettings', () => this.#handleOpen());
    this.#session.once('goaway', () => this.#drain('the server is shutting down the connection'));
    this.#session.once('close', () => this.#destroy('the connection was closed'));
  }

  /** True if new calls need a new connection. */
  get isExhausted(): boolean {
    return this.#state === 'draining' || this.#state === 'destroyed' || this.#session.closed || this.#session.destroyed;
  }

  /** True if the connection works, but further calls would bring it close to a limit of HTTP/2. */
  get isWornOut(): boolean {
    return this.#begunCalls >= this.#options.callsMax || this.#cancelledCalls >= connectionResetsMax;
  }

  /** Closes the connection after its last call. It is still pinged, so the calls need no time limit. */
  retire(onEnd: () => void): void {
    this.#onRetiredEnd = onEnd;
    if (this.#calls.size === 0) this.#destroy('the connection was closed');
  }

  /** Closes the connection. Calls in flight have closeGraceMs to finish. */
  close(): void {
    this.#drain('the channel was closed');
  }

  call<Reply>(
    { path, responseDeserialize }: RpcMethod<never, Reply>,
    headers: Headers | undefined,
    handlers: CallHandlers<Reply>,
  ): Call {
    let isFinished = false;
    let status: GrpcStatus | null = null;
    const end = (): void => {
      if (isFinished) return;
      isFinished = true;
      handlers.onStatus(status ?? { code: unavailable, message: this.#reason ?? 'the other side aborted the call' });
    };
    if (this.isExhausted) {
      this.#runtime.nextTurn(end);
      return { write: () => true, end: () => undefined, cancel: () => void (isFinished = true) };
    }
    const stream = this.#session.request({
      ...headers,
      [constants.HTTP2_HEADER_METHOD]: 'POST',
      [constants.HTTP2_HEADER_PATH]: path,
      'content-type': 'application/grpc',
      te: 'trailers',
    });
    const parser = new MessageParser(frameBytesMax);
    const deliver = (reply: Reply): void => {
      if (!isFinished) handlers.message(reply);
    };
    const recordStatus = (received: IncomingHttpHeaders): void => void (status ??= parseStatus(received));
    this.#calls.add(end);
    this.#begunCalls++;
    if (this.#state === 'open' && this.#isIdle) this.#schedulePing();
    stream.on('response', recordStatus);
    stream.on('trailers', recordStatus);
    stream.on('error', (error: Error) => {
      status ??= { code: unavailable, message: this.#reason ?? describeError(error) };
    });
    stream.on('drain', () => {
      if (!isFinished) handlers.drained?.();
    });
    stream.on('data', (chunk: Buffer) => {
      if (isFinished) return;
      let replies: Reply[] = [];
      try {
        replies = parser.push(chunk).map(responseDeserialize);
      } catch (error) {
        // The peer does not use this protocol.
        status = { code: unavailable, message: errorMessage(error) };
        stream.close(constants.NGHTTP2_CANCEL);
        end();
      }
      replies.forEach(deliver);
    });
    stream.once('end', () => {
      // The server ignores anything more that the client sends. A complete request needs no reset, which
      // would count towards the server's limit on resets.
      if (!stream.writableFinished) stream.close();
      end();
    });
    stream.once('close', () => {
      end();
      this.#calls.delete(end);
      const isEnding = this.#state === 'draining' || this.#onRetiredEnd !== null;
      if (isEnding && this.#calls.size === 0) this.#destroy('the connection was closed');
    });
    return {
      write: (message) => isFinished || stream.writableEnded || stream.write(frameMessage(message)),
      end: (message) => stream.end(frameMessage(message)),
      cancel: () => {
        if (isFinished) return;
        isFinished = true;
        this.#cancelledCalls++;
        stream.close(constants.NGHTTP2_CANCEL);
      },
    };
  }

  #handleOpen(): void {
    if (this.#state !== 'connecting') return;
    this.#state = 'open';
    this.#schedulePing();
    this.#resolveReady(null);
  }

  /** Accepts no more calls, and destroys the connection once the open ones have ended. */
  #drain(reason: string): void {
    if (this.#state === 'draining') return;
    if (this.#state !== 'open' || this.#calls.size === 0) {
      this.#destroy(reason);
      return;
    }
    this.#state = 'draining';
    this.#schedule(closeGraceMs, () => this.#destroy(reason));
  }

  #destroy(reason: string): void {
    if (this.#state === 'destroyed') return;
    this.#state = 'destroyed';
    this.#reason ??= reason;
    this.#timer?.cancel();
    this.#onRetiredEnd?.();
    this.#session.destroy();
    this.#resolveReady(`no connection to ${this.#address}: ${this.#reason}`);
    // This may be a callback of the session's native code, which still uses the socket.
    this.#runtime.nextTurn(() => {
      this.#socket.destroy();
      for (const end of this.#calls) end();
    });
  }

  /**
   * Pings often while calls are open, and rarely otherwise. The end of a call does not postpone the next
   * ping, because calls with short timeouts would then keep using a dead connection.
   */
  #schedulePing(): void {
    this.#isIdle = this.#calls.size === 0;
    this.#schedule(this.#isIdle ? idlePingIntervalMs : pingIntervalMs, () => {
      this.#isIdle = false;
      this.#awaitPong();
      // Node.js may have destroyed the session without having reported it yet.
      if (this.#session.destroyed) return;
      const onPong = (error: Error | null): void => {
        if (error === null && this.#state === 'open') this.#schedulePing();
      };
      if (this.#options.check === 'ping') this.#session.ping(onPong);
      else if (!this.#session.closed) this.#callHealthService(() => onPong(null));
    });
  }

  /** The response to a call waits behind all earlier ones, so any byte that arrives extends the wait for it. */
  #awaitPong(): void {
    const { bytesRead } = this.#socket;
    this.#schedule(pingTimeoutMs, () => {
      if (this.#options.check === 'call' && this.#socket.bytesRead > bytesRead) this.#awaitPong();
      else this.#handleSilence('no response to a ping', slowPingMsMax);
    });
  }

  /** Destroys the connection, unless its calls should wait for the server, for at most `leftMs`. */
  #handleSilence(reason: string, leftMs: number): void {
    const { isWorthWaiting } = this.#options;
    if (isWorthWaiting === undefined || leftMs <= 0 || this.#calls.size === 0) {
      this.#destroy(reason);
      return;
    }
    this.#schedule(pingTimeoutMs, () => this.#handleSilence(reason, leftMs - pingTimeoutMs));
    const timer = this.#timer;
    void isWorthWaiting(this.#address).then((isWorth) => {
      // A response has replaced the timer.
      if (!isWorth && this.#timer === timer) this.#destroy(reason);
    });
  }

  /** Any response counts. A call that fails gets none, and the timeout reports that. */
  #callHealthService(onResponse: () => void): void {
    const path = '/grpc.health.v1.Health/Check';
    const stream = this.#session.request({
      ':method': 'POST',
      ':path': path,
      'content-type': 'application/grpc',
      te: 'trailers',
    });
    stream.on('error', () => undefined).once('response', onResponse);
    stream.resume().end(frameMessage(Buffer.alloc(0)));
  }

  #schedule(delayMs: number, fn: () => void): void {
    this.#timer?.cancel();
    this.#timer = this.#runtime.after(delayMs, fn);
  }
}
