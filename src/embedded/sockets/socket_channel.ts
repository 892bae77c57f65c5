import { connect, Socket } from 'node:net';
import { frameBytesMax } from '../../base/limits.js';
import { type Runtime, within } from '../../base/runtime.js';
import { errorMessage, hasCode } from '../../base/thrown.js';
import {
  type Headers,
  type RpcChannel,
  RpcError,
  type RpcMethod,
  type RpcStream,
  type StreamHandlers,
  type UnaryOptions,
} from '../../net/rpc/channel.js';
import { frameMessage, type GrpcStatus, MessageParser, statusCodes } from '../../net/rpc/grpc_format.js';
import { streamBytesMax } from '../limits.js';
import { type CallHeader, encodeJson, replyKinds } from './call_format.js';

export interface SocketTarget {
  /** Returns the path of the socket, or throws the reason why it must not be used. */
  findPath(): string;
  /** Called when an attempt to connect has failed. */
  onUnreachable?(): void;
  /** Returns why no process serves the socket, if that is known. */
  explainAbsence?(): string | undefined;
}

/** The caller's side of call_format.ts. Its connections do not keep the process alive. */
export class SocketChannel implements RpcChannel {
  readonly #target: SocketTarget;
  readonly #runtime: Runtime;
  readonly #connections = new Set<Connection>();
  /** The connection that connected() has opened for the next call. */
  #spare: Connection | null = null;
  #isClosed = false;

  constructor(target: SocketTarget, runtime: Runtime) {
    this.#target = target;
    this.#runtime = runtime;
  }

  async connected(timeoutMs: number): Promise<string | null> {
    if (this.#spare === null || this.#spare.isClosed) this.#spare = this.#open();
    const outcome = await within(this.#runtime, timeoutMs, this.#spare.opened);
    return outcome === null ? `no connection within ${Math.round(timeoutMs)} ms` : outcome.problem;
  }

  unary<Request, Reply>(method: RpcMethod<Request, Reply>, request: Request, options: UnaryOptions): Promise<Reply> {
    const { timeoutMs, headers = {} } = options;
    return new Promise((resolve, reject) => {
      const bytes = method.requestSerialize(request);
      const connection = this.#take();
      const finish = (settle: () => void): void => {
        timer.cancel();
        connection.cancel();
        settle();
      };
      const timer = this.#runtime.after(timeoutMs, () =>
        finish(() => reject(new RpcError('deadline', `no response within ${Math.round(timeoutMs)} ms`))),
      );
      options.signal?.addEventListener('abort', () =>
        finish(() => reject(new RpcError('failed', 'the call was aborted'))),
      );
      connection.call({ path: method.path, headers, timeoutMs }, method, {
        frame: (reply) => finish(() => resolve(reply)),
        closed: (reason, code) =>
          finish(() => reject(new RpcError(code === statusCodes.unimplemented ? 'unimplemented' : 'failed', reason))),
      });
      connection.write(bytes);
    });
  }

  serverStream<Request, Reply>(
    method: RpcMethod<Request, Reply>,
    request: Request,
    handlers: StreamHandlers<Reply>,
    headers: Headers = {},
  ): RpcStream<never> {
    const bytes = method.requestSerialize(request);
    const connection = this.#take();
    connection.call({ path: method.path, headers }, method, handlers);
    connection.write(bytes);
    return { write: () => true, cancel: () => connection.cancel() };
  }

  duplex<Request, Reply>(method: RpcMethod<Request, Reply>, handlers: StreamHandlers<Reply>): RpcStream<Request> {
    const connection = this.#take();
    connection.call({ path: method.path, headers: {} }, method, handlers);
    return {
      write: (request) => connection.write(method.requestSerialize(request)),
      cancel: () => connection.cancel(),
    };
  }

  close(): void {
    this.#isClosed = true;
    for (const connection of this.#connections) connection.abort('the channel was closed');
  }

  #take(): Connection {
    const spare = this.#spare;
    this.#spare = null;
    return spare === null || spare.isClosed ? this.#open() : spare;
  }

  #open(): Connection {
    const connection = new Connection(this.#connect(), this.#target, () => this.#connections.delete(connection));
    this.#connections.add(connection);
    void connection.opened.then(({ problem }) => {
      if (problem !== null && !this.#isClosed) this.#target.onUnreachable?.();
    });
    return connection;
  }

  #connect(): Socket {
    try {
      if (this.#isClosed) throw new Error('the channel was closed');
      return connect(this.#target.findPath()).unref();
    } catch (error) {
      return new Socket().destroy(new Error(errorMessage(error)));
    }
  }
}

interface CallHandlers<Reply> extends Omit<StreamHandlers<Reply>, 'closed'> {
  closed(reason: string, code: number): void;
}

/** One connection, which carries at most one call. */
class Connection {
  readonly opened: Promise<{ readonly problem: string | null }>;
  readonly #socket: Socket;
  readonly #parser = new MessageParser(frameBytesMax + 1);
  #handlers: CallHandlers<unknown> | null = null;
  #decode: (bytes: Buffer) => unknown = (bytes) => bytes;
  #status: GrpcStatus | null = null;

  constructor(socket: Socket, target: SocketTarget, onClose: () => void) {
    this.#socket = socket;
    socket.on('data', (chunk: Buffer) => this.#receive(chunk));
    socket.on('drain', () => this.#handlers?.drained?.());
    socket.on('end', () => this.abort('the owner of the database has closed the connection'));
    socket.on('error', (error) => {
      const isAbsent = hasCode(error, 'ENOENT') || hasCode(error, 'ECONNREFUSED');
      this.abort(isAbsent ? (target.explainAbsence?.() ?? 'no process serves the database yet') : error.message);
    });
    this.opened = new Promise((resolve) => {
      socket.once('connect', () => resolve({ problem: null }));
      socket.once('close', () => {
        const { code, message } = this.#status ?? { code: statusCodes.unavailable, message: 'the call was cancelled' };
        resolve({ problem: message });
        onClose();
        this.#handlers?.closed(message, code);
      });
    });
  }

  get isClosed(): boolean {
    return this.#socket.destroyed;
  }

  call<Reply>(header: CallHeader, method: RpcMethod<never, Reply>, handlers: CallHandlers<Reply>): void {
    this.#handlers = handlers;
    this.#decode = method.responseDeserialize;
    this.write(encodeJson(header));
  }

  /** If it returns false, wait for drained(). */
  write(message: Buffer): boolean {
    const socket = this.#socket;
    return socket.destroyed || socket.write(frameMessage(message)) || socket.writableLength <= streamBytesMax;
  }

  /** Closes the connection, and reports that to the call later. */
  abort(message: string, code: number = statusCodes.unavailable): void {
    this.#status ??= { code, message };
    this.#socket.destroy();
  }

  cancel(): void {
    this.#handlers = null;
    this.#socket.destroy();
  }

  #receive(chunk: Buffer): void {
    const replies: unknown[] = [];
    try {
      for (const message of this.#parser.push(chunk)) {
        const payload = message.subarray(1);
        if (message[0] === replyKinds.reply) replies.push(this.#decode(payload));
        else {
          const status = JSON.parse(payload.toString()) as GrpcStatus;
          this.abort(status.message, status.code);
        }
      }
    } catch (error) {
      this.abort(`malformed response: ${errorMessage(error)}`);
    }
    for (const reply of replies) this.#handlers?.frame(reply);
  }
}
