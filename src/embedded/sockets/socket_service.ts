import { EventEmitter, once } from 'node:events';
import { rmSync } from 'node:fs';
import { createServer, type Server, type Socket } from 'node:net';
import type { ServiceDefinition } from '@grpc/grpc-js';
import { frameBytesMax } from '../../base/limits.js';
import type { Runtime } from '../../base/runtime.js';
import { errorMessage } from '../../base/thrown.js';
import { MessageParser, statusCodes } from '../../net/rpc/grpc_format.js';
import type { GrpcService } from '../../net/transport/port/grpc_server.js';
import { socketCloseGraceMs, streamBytesMax } from '../limits.js';
import { type CallHeader, encodeJson, encodeReply } from './call_format.js';

interface HandlerError {
  readonly code?: number;
  readonly details?: string;
}

interface Method {
  readonly definition: ServiceDefinition[string];
  /** Only the handler of a unary call uses the callback. */
  readonly handle: (call: ServerCall, callback: (error: HandlerError | null, reply?: unknown) => void) => void;
}

export interface SocketServiceOptions {
  readonly runtime: Runtime;
  /** Called for each request, with the path of its method. */
  readonly onRequest: (path: string) => void;
}

/** The server's side of call_format.ts. It runs the same handlers as a gRPC server. */
export class SocketService {
  readonly #server: Server;
  readonly #sockets = new Set<Socket>();
  readonly #runtime: Runtime;

  constructor(services: readonly GrpcService[], options: SocketServiceOptions) {
    this.#runtime = options.runtime;
    const methods = new Map<string, Method>();
    for (const service of services) {
      for (const [name, definition] of Object.entries(service.definition)) {
        const handle = service.implementation[name] as Method['handle'] | undefined;
        if (handle !== undefined) methods.set(definition.path, { definition, handle });
      }
    }
    this.#server = createServer((socket) => {
      this.#sockets.add(socket);
      socket.once('close', () => this.#sockets.delete(socket));
      new ServerCall(socket, methods, options).serve();
    });
  }

  /** The caller must hold the lock of the directory, because this replaces the socket of a former owner. */
  async listen(path: string): Promise<this> {
    rmSync(path, { force: true });
    // Without `exclusive`, a worker of Node's cluster mode would ask the primary process to listen.
    await once(this.#server.listen({ path, exclusive: true }), 'listening');
    // An accept fails if the process has no free descriptor. The caller then retries.
    this.#server.on('error', () => undefined);
    return this;
  }

  async close(): Promise<void> {
    const closed = new Promise((resolve) => this.#server.close(resolve));
    for (const socket of this.#sockets) socket.destroySoon();
    const timer = this.#runtime.after(socketCloseGraceMs, () => this.#sockets.forEach((socket) => socket.destroy()));
    await closed;
    timer.cancel();
  }
}

/** One call. It implements the part of the grpc-js interface that the services use. */
class ServerCall extends EventEmitter {
  readonly metadata = { get: (name: string): string[] => [this.#header?.headers[name] ?? []].flat() };
  request: unknown = null;
  destroyed = false;
  cancelled = false;
  readonly #socket: Socket;
  readonly #methods: ReadonlyMap<string, Method>;
  readonly #options: SocketServiceOptions;
  readonly #parser = new MessageParser(frameBytesMax);
  #header: CallHeader | null = null;
  #method: Method | null = null;
  #deadlineMs = Infinity;

  constructor(socket: Socket, methods: ReadonlyMap<string, Method>, options: SocketServiceOptions) {
    super();
    this.#socket = socket;
    this.#methods = methods;
    this.#options = options;
  }

  serve(): void {
    const socket = this.#socket;
    // grpc-js ends a stream with the status that its handler emits.
    this.on('error', (error: HandlerError) => this.#fail(error));
    socket.on('data', (chunk: Buffer) => {
      for (const message of this.#decode(() => this.#parser.push(chunk)) ?? []) this.#receive(message);
    });
    socket.on('drain', () => this.emit('drain'));
    // The 'close' event follows every error.
    socket.on('error', () => undefined);
    socket.on('end', () => socket.destroy());
    socket.once('close', () => {
      this.destroyed = this.cancelled = true;
      this.emit('cancelled');
      this.emit('close');
    });
  }

  getDeadline(): number {
    return this.#deadlineMs;
  }

  /** The permissions of the directory admit the caller, which has no certificate. */
  getAuthContext(): object {
    return {};
  }

  write(reply: unknown): boolean {
    const socket = this.#socket;
    if (this.destroyed || this.#method === null || !socket.writable) return false;
    const bytes = encodeReply('reply', this.#method.definition.responseSerialize(reply));
    return socket.write(bytes) || socket.writableLength <= streamBytesMax;
  }

  end(): void {
    this.#fail({ code: 0, details: 'the other side ended the stream' });
  }

  pause(): void {
    this.#socket.pause();
  }

  resume(): void {
    this.#socket.resume();
  }

  #receive(message: Buffer): void {
    if (this.destroyed) return;
    if (this.#method === null) {
      this.#open(message);
      return;
    }
    const { definition } = this.#method;
    this.#options.onRequest(definition.path);
    const request = this.#decode((): unknown => definition.requestDeserialize(message));
    if (request === null) return;
    if (definition.requestStream) this.emit('data', request);
    else if (this.request === null) {
      this.request = request;
      this.#run(this.#method);
    }
  }

  #open(message: Buffer): void {
    const header = this.#decode((): CallHeader => {
      const { path, headers, timeoutMs = Infinity } = JSON.parse(message.toString()) as CallHeader;
      return { path, headers: { ...headers }, timeoutMs };
    });
    if (header === null) return;
    this.#header = header;
    this.#deadlineMs = this.#options.runtime.wallMs() + (header.timeoutMs ?? Infinity);
    this.#method = this.#methods.get(header.path) ?? null;
    if (this.#method === null) this.#fail({ code: statusCodes.unimplemented, details: 'the method is unknown' });
    else if (this.#method.definition.requestStream) this.#run(this.#method);
  }

  #run({ handle }: Method): void {
    handle(this, (error, reply) => {
      if (error === null) this.write(reply);
      else this.#fail(error);
    });
  }

  /** Returns null, and fails the call, if the caller has sent something malformed. */
  #decode<T>(decode: () => T): T | null {
    try {
      return decode();
    } catch (error) {
      this.#fail({ code: statusCodes.invalidArgument, details: `malformed request: ${errorMessage(error)}` });
      return null;
    }
  }

  #fail({ code = statusCodes.internal, details: message = 'the handler failed' }: HandlerError): void {
    if (this.destroyed) return;
    this.destroyed = true;
    // The socket keeps reading, or it would not notice that the caller has closed its end.
    if (this.#socket.writable) this.#socket.end(encodeReply('status', encodeJson({ code, message }))).resume();
  }
}
