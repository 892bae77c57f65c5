import { EventEmitter } from 'node:events';
import { Metadata, type ServiceDefinition, type UntypedServiceImplementation } from '@grpc/grpc-js';
import { must } from '../../base/assert.js';
import { within } from '../../base/runtime.js';
import {
  type Dial,
  type Headers,
  type RpcChannel,
  RpcError,
  type RpcFailure,
  type RpcMethod,
  type RpcStream,
  type StreamHandlers,
  type UnaryOptions,
} from '../../net/rpc/channel.js';
import { Direction } from './direction.js';
import type { VirtualRuntime } from './virtual_runtime.js';

/**
 * RPC between simulated processes in virtual time. It uses the real service handlers and message codecs over
 * a network with delays, partitions and process crashes.
 *
 * A connection delivers packets in order. While a direction is cut, its packets wait. If a connection stays
 * cut or one end stays paused for the keepalive timeout, it breaks at both ends. A process that dies resets
 * its connections.
 */
interface MemoryRpcOptions {
  readonly runtime: VirtualRuntime;
  isCut(from: string, to: string): boolean;
  /** Returns the latency of a packet, in ms. */
  delayMs(from: string, to: string): number;
  /** Returns the share of packets that TCP must retransmit. The default is none. */
  packetLoss?(from: string, to: string): number;
}

interface RpcService {
  readonly definition: ServiceDefinition;
  readonly implementation: UntypedServiceImplementation;
}

interface Host {
  readonly name: string;
  readonly runtime: VirtualRuntime;
  readonly services: readonly RpcService[];
}

/** A request header that simulates the names in the caller's certificate. */
export const certificateKey = 'test-certificate';
/** Together these model the keepalive interval and timeout (src/net/rpc/grpc_channel.ts). */
const keepaliveCheckMs = 1_000;
const keepaliveChecksMax = 2;
/** With more bytes than this in flight, a stream's write() signals backpressure. */
const streamBytesMax = 1024 * 1024;

export class MemoryRpc {
  readonly #options: MemoryRpcOptions;
  readonly #hosts = new Map<string, Host>();
  readonly #connections = new Set<Connection>();

  constructor(options: MemoryRpcOptions) {
    this.#options = options;
  }

  /** Cuts and delays apply to the `name` of the process, whatever its address is. */
  listen(address: string, runtime: VirtualRuntime, services: readonly RpcService[], name: string = address): void {
    this.#hosts.set(address, { name, runtime, services });
  }

  /** Resets the connections of the process with this name, which has exited. */
  drop(name: string): void {
    for (const [address, host] of this.#hosts) if (host.name === name) this.#hosts.delete(address);
    for (const connection of [...this.#connections]) {
      if (connection.from === name || connection.to === name) connection.break('the connection was reset');
    }
  }

  /** Resumes delivery on the links that are no longer cut. Call it when the cuts have changed. */
  healed(): void {
    for (const connection of this.#connections) connection.healed();
  }

  /** Returns the dialer of the process named `from`. It adds `headers` to each call. */
  dial(from: string, runtime: VirtualRuntime, headers: Headers = {}): Dial {
    return (address) => new MemoryChannel(() => this.#connect(from, runtime, address), runtime, headers);
  }

  /** Resolves to a connection, or to the reason for the failure. */
  #connect(from: string, runtime: VirtualRuntime, address: string): Promise<Connection | string> {
    const net = this.#options;
    return new Promise((resolve) => {
      net.runtime.after(net.delayMs(from, address) * 2, () => {
        const host = this.#hosts.get(address);
        const to = host?.name ?? address;
        if (net.isCut(from, to) || net.isCut(to, from) || host?.runtime.isPaused === true) return;
        if (host === undefined) {
          runtime.run(() => resolve(`no connection to ${address}`));
          return;
        }
        const connection = new Connection(net, from, runtime, to, host, () => this.#connections.delete(connection));
        this.#connections.add(connection);
        runtime.run(() => resolve(connection));
      });
    });
  }
}

/** A connection from a client to a server. */
class Connection {
  readonly from: string;
  readonly to: string;
  readonly host: Host;
  breakReason: string | null = null;
  readonly #net: MemoryRpcOptions;
  readonly #runtime: VirtualRuntime;
  readonly #outbound: Direction;
  readonly #inbound: Direction;
  readonly #onBreak: () => void;
  readonly #watchers = new Set<{ client(reason: string): void; server(): void }>();
  #missed = 0;

  constructor(
    net: MemoryRpcOptions,
    from: string,
    runtime: VirtualRuntime,
    to: string,
    host: Host,
    onBreak: () => void,
  ) {
    this.#net = net;
    this.from = from;
    this.#runtime = runtime;
    this.to = to;
    this.host = host;
    this.#onBreak = onBreak;
    const direction = (a: string, b: string): Direction =>
      new Direction({
        runtime: net.runtime,
        isCut: () => net.isCut(a, b),
        delayMs: () => net.delayMs(a, b),
        packetLoss: () => net.packetLoss?.(a, b) ?? 0,
      });
    this.#outbound = direction(from, to);
    this.#inbound = direction(to, from);
    this.#watchContact();
  }

  toServer(arrive: () => void): void {
    this.#outbound.send(() => {
      if (this.breakReason === null) this.host.runtime.run(arrive);
    });
  }

  toClient(arrive: () => void): void {
    this.#inbound.send(() => {
      if (this.breakReason === null) this.#runtime.run(arrive);
    });
  }

  /** Notifies both ends of a call when the connection breaks. Returns a function that unsubscribes. */
  watch(watcher: { client(reason: string): void; server(): void }): () => void {
    this.#watchers.add(watcher);
    return () => void this.#watchers.delete(watcher);
  }

  healed(): void {
    this.#outbound.heal();
    this.#inbound.heal();
  }

  break(reason: string): void {
    if (this.breakReason !== null) return;
    this.breakReason = reason;
    this.#onBreak();
    for (const watcher of [...this.#watchers]) {
      this.#net.runtime.nextTurn(() => {
        this.#runtime.run(() => watcher.client(reason));
        this.host.runtime.run(() => watcher.server());
      });
    }
    this.#watchers.clear();
  }

  #watchContact(): void {
    this.#net.runtime.after(keepaliveCheckMs, () => {
      if (this.breakReason !== null) return;
      const silent =
        this.#net.isCut(this.from, this.to) ||
        this.#net.isCut(this.to, this.from) ||
        this.host.runtime.isPaused ||
        this.#runtime.isPaused;
      this.#missed = silent ? this.#missed + 1 : 0;
      if (this.#missed >= keepaliveChecksMax) this.break('no response to a keepalive');
      else this.#watchContact();
    });
  }
}

class MemoryChannel implements RpcChannel {
  readonly #connect: () => Promise<Connection | string>;
  readonly #runtime: VirtualRuntime;
  readonly #headers: Headers;
  #connection: Connection | null = null;
  #closed = false;

  constructor(connect: () => Promise<Connection | string>, runtime: VirtualRuntime, headers: Headers) {
    this.#headers = headers;
    this.#connect = connect;
    this.#runtime = runtime;
  }

  async connected(timeoutMs: number): Promise<string | null> {
    if (this.#closed) return 'the channel was closed';
    if (this.#connection !== null && this.#connection.breakReason === null) return null;
    const late = `no connection within ${Math.round(timeoutMs)} ms`;
    const found = (await within(this.#runtime, timeoutMs, this.#connect())) ?? late;
    if (typeof found === 'string') return found;
    // The connection may have broken while this process was paused.
    if (found.breakReason !== null) return found.breakReason;
    if (this.#isClosed()) {
      found.break('the channel was closed');
      return 'the channel was closed';
    }
    if (this.#connection === null || this.#connection.breakReason !== null) this.#connection = found;
    return null;
  }

  async unary<Request, Reply>(
    method: RpcMethod<Request, Reply>,
    request: Request,
    options: UnaryOptions,
  ): Promise<Reply> {
    const bytes = method.requestSerialize(request);
    const untilMs = this.#runtime.nowMs() + options.timeoutMs;
    const problem = await this.connected(options.timeoutMs);
    if (problem !== null || this.#connection === null) throw new RpcError('failed', problem ?? 'not connected');
    if (options.signal?.aborted === true) throw new RpcError('failed', 'the call was aborted');
    const line = this.#connection;
    return new Promise((resolve, reject) => {
      const leftMs = Math.max(0, untilMs - this.#runtime.nowMs());
      const finish = (settle: () => void): void => {
        timer.cancel();
        unwatch();
        settle();
      };
      const failed = (reason: string, failure: RpcFailure = 'failed'): void =>
        finish(() => reject(new RpcError(failure, reason)));
      const timer = this.#runtime.after(leftMs, () => failed(`no response within ${options.timeoutMs} ms`, 'deadline'));
      const call = new ServerCall(line, { ...this.#headers, ...options.headers }, leftMs, {
        frame: (reply) => finish(() => resolve(method.responseDeserialize(reply))),
        onEnd: failed,
      });
      const unwatch = line.watch({ client: failed, server: () => call.cancel() });
      options.signal?.addEventListener('abort', () => failed('the call was aborted'));
      line.toServer(() => call.open(method.path, bytes));
    });
  }

  serverStream<Request, Reply>(
    method: RpcMethod<Request, Reply>,
    request: Request,
    handlers: StreamHandlers<Reply>,
    headers: Headers = {},
  ): RpcStream<never> {
    return this.#stream(method, handlers, headers, method.requestSerialize(request));
  }

  duplex<Request, Reply>(method: RpcMethod<Request, Reply>, handlers: StreamHandlers<Reply>): RpcStream<Request> {
    return this.#stream(method, handlers, {}, null);
  }

  close(): void {
    this.#closed = true;
    this.#connection?.break('the channel was closed');
  }

  // A method avoids type narrowing: close() may have been called during an await.
  #isClosed(): boolean {
    return this.#closed;
  }

  #stream<Request, Reply>(
    method: RpcMethod<Request, Reply>,
    handlers: StreamHandlers<Reply>,
    headers: Headers,
    request: Buffer | null,
  ): RpcStream<Request> {
    const stream = new ClientStream(method, handlers);
    const begin = (connection: Connection): void => stream.begin(connection, { ...this.#headers, ...headers }, request);
    if (this.#connection !== null && this.#connection.breakReason === null) begin(this.#connection);
    else {
      // As with gRPC, a stream can be opened before the connection is established.
      void this.connected(keepaliveCheckMs * keepaliveChecksMax).then((problem) => {
        if (problem !== null || this.#connection === null) stream.end(problem ?? 'not connected');
        else begin(this.#connection);
      });
    }
    return stream;
  }
}

class ClientStream<Request, Reply> implements RpcStream<Request> {
  readonly #method: RpcMethod<Request, Reply>;
  readonly #handlers: StreamHandlers<Reply>;
  #connection: Connection | null = null;
  #call: ServerCall | null = null;
  #isClosed = false;
  #unwatch: () => void = () => undefined;
  #earlyFrames: Buffer[] = [];
  #inFlightBytes = 0;
  #blocked = false;

  constructor(method: RpcMethod<Request, Reply>, handlers: StreamHandlers<Reply>) {
    this.#method = method;
    this.#handlers = handlers;
  }

  begin(connection: Connection, headers: Headers, request: Buffer | null): void {
    if (this.#isClosed) return;
    this.#connection = connection;
    const call = new ServerCall(connection, headers, Infinity, {
      frame: (bytes) => {
        if (!this.#isClosed) this.#handlers.frame(this.#method.responseDeserialize(bytes));
      },
      onEnd: (reason) => this.end(reason),
    });
    this.#call = call;
    this.#unwatch = connection.watch({ client: (reason) => this.end(reason), server: () => call.cancel() });
    connection.toServer(() => call.open(this.#method.path, request));
    for (const bytes of this.#earlyFrames.splice(0)) this.#send(connection, call, bytes);
  }

  write(request: Request): boolean {
    if (this.#isClosed) return true;
    const bytes = this.#method.requestSerialize(request);
    if (this.#connection === null || this.#call === null) this.#earlyFrames.push(bytes);
    else this.#send(this.#connection, this.#call, bytes);
    return !this.#blocked;
  }

  cancel(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    // The connection may break before the cancellation arrives, and must then still end the server's call.
    this.#connection?.toServer(() => {
      this.#unwatch();
      this.#call?.cancel();
    });
  }

  end(reason: string): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#unwatch();
    this.#handlers.closed(reason);
  }

  #send(connection: Connection, call: ServerCall, bytes: Buffer): void {
    this.#inFlightBytes += bytes.length;
    this.#blocked = this.#inFlightBytes > streamBytesMax;
    connection.toServer(() => {
      call.receive(bytes);
      connection.toClient(() => this.#releaseBytes(bytes.length));
    });
  }

  #releaseBytes(bytes: number): void {
    this.#inFlightBytes -= bytes;
    if (!this.#blocked || this.#isClosed || this.#inFlightBytes > streamBytesMax) return;
    this.#blocked = false;
    this.#handlers.drained?.();
  }
}

interface ReplySink {
  frame(bytes: Buffer): void;
  onEnd(reason: string, failure?: RpcFailure): void;
}

interface HandlerError {
  readonly details?: string;
}

/** The server side of a call. It implements the part of the grpc-js interface that the services use. */
class ServerCall extends EventEmitter {
  readonly metadata: Metadata;
  request: unknown = null;
  destroyed = false;
  readonly #connection: Connection;
  readonly #leftMs: number;
  #deadlineMs = Infinity;
  readonly #sink: ReplySink;
  readonly #waiting: Buffer[] = [];
  #paused = false;
  #method: ServiceDefinition[string] | null = null;

  /** `leftMs` is the caller's remaining timeout, or Infinity for a stream. */
  constructor(connection: Connection, headers: Headers, leftMs: number, sink: ReplySink) {
    super();
    this.#connection = connection;
    this.#leftMs = leftMs;
    this.#sink = sink;
    this.metadata = new Metadata();
    for (const [name, value] of Object.entries(headers)) this.metadata.set(name, value);
    // grpc-js ends the stream with the status that a handler emits.
    this.on('error', (error: HandlerError) => this.#finish(error.details ?? 'the handler failed'));
  }

  getDeadline(): number {
    return this.#deadlineMs;
  }

  /** This network has no TLS, but a test can simulate a certificate with the `certificateKey` header. */
  getAuthContext(): object {
    const [names] = this.metadata.get(certificateKey);
    return names === undefined ? {} : { sslPeerCertificate: { subjectaltname: names.toString() } };
  }

  open(path: string, request: Buffer | null): void {
    const { services, runtime } = this.#connection.host;
    const service = services.find(({ definition }) => Object.values(definition).some((one) => one.path === path));
    const [name, method] = Object.entries(service?.definition ?? {}).find(([, one]) => one.path === path) ?? [];
    if (service === undefined || name === undefined || method === undefined) {
      this.#finish(`UNIMPLEMENTED: ${path}`, 'unimplemented');
      return;
    }
    this.#deadlineMs = runtime.wallMs() + this.#leftMs;
    this.#method = method;
    if (request !== null) this.request = method.requestDeserialize(request);
    const handle = must(service.implementation[name], `a handler of ${path}`) as (...args: unknown[]) => void;
    // Only the handler of a unary call responds through the callback.
    handle(this, (error: HandlerError | null, reply?: unknown) => {
      if (error === null) this.write(reply);
      else this.emit('error', error);
    });
  }

  receive(bytes: Buffer): void {
    if (this.destroyed || this.#method === null) return;
    if (this.#paused) this.#waiting.push(bytes);
    else this.emit('data', this.#method.requestDeserialize(bytes));
  }

  write(reply: unknown): boolean {
    if (this.destroyed || this.#method === null) return false;
    const bytes = this.#method.responseSerialize(reply);
    this.#connection.toClient(() => this.#sink.frame(bytes));
    return true;
  }

  end(): void {
    this.#finish('the other side ended the stream');
  }

  pause(): void {
    this.#paused = true;
  }

  resume(): void {
    this.#paused = false;
    while (!this.#paused) {
      const bytes = this.#waiting.shift();
      if (bytes === undefined) return;
      this.receive(bytes);
    }
  }

  /** Called when the client cancels the call or the connection breaks. */
  cancel(): void {
    if (this.destroyed) return;
    this.destroyed = true;
    this.emit('cancelled');
    this.emit('close');
  }

  #finish(reason: string, failure?: RpcFailure): void {
    if (this.destroyed) return;
    this.destroyed = true;
    this.#connection.toClient(() => this.#sink.onEnd(reason, failure));
    this.emit('close');
  }
}
