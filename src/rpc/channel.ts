import { sharedClass } from '../base/shared_class.js';

/**
 * Calls from one process to another.
 *
 *   src/client, store (to placement), placement (to its other members)
 *        │  Dial: address ─▶ RpcChannel (connected, unary, serverStream, duplex)
 *        ▼
 *   grpc_channel.ts          a network in this process (src/testing/simulated/memory_rpc.ts)
 *
 * Clients' operations need only one stream of frames to each store (StreamDial), over TCP
 * (src/transport/frames/frame_channel.ts) or gRPC. A client in a store's own process needs no connection to
 * it (own_store.ts).
 *
 * While `connected` has not resolved to null, nothing was sent. An attempt to connect fails after 2 s, and
 * with it all calls that wait for it.
 *
 * Which placement member is asked, by clients and by stores alike: member_rotation.ts. The Raft traffic
 * between stores does not go this way: src/transport.
 */

/** How a process calls another one. A parameter, so that the simulator can have its own network. */
export type Dial = (address: string) => RpcChannel;

/** The part of a Dial that operations of clients need: one stream of frames to each store. */
export type StreamDial = (address: string) => StreamChannel;

/** A method as ts-proto describes it. */
export interface RpcMethod<Request, Reply> {
  readonly path: string;
  readonly requestSerialize: (value: Request) => Buffer;
  readonly responseDeserialize: (bytes: Buffer) => Reply;
}

export type RpcFailure =
  /** No answer in time: the call may have been carried out. */
  | 'deadline'
  /** The server at that address has no such method. */
  | 'unimplemented'
  /** The connection broke or could not be made, or the other side failed: it may have been carried out. */
  | 'failed';

export class RpcError extends Error {
  override readonly name = 'RpcError';
  readonly failure: RpcFailure;

  constructor(failure: RpcFailure, message: string) {
    super(message);
    this.failure = failure;
  }
}
// @ts-expect-error Assigning to the class binding keeps the exported declaration a class.
RpcError = sharedClass('RpcError', RpcError);

export type Headers = Readonly<Record<string, string>>;

export interface UnaryOptions {
  readonly timeoutMs: number;
  readonly headers?: Headers;
}

export interface StreamHandlers<Reply> {
  frame(reply: Reply): void;
  /** There is room again, after write() returned false. */
  drained?(): void;
  /** The stream has ended, and not by cancel(). At most once, never from within a call on the stream. */
  closed(reason: string): void;
}

export interface RpcStream<Request> {
  /** False: the frame is accepted, but wait for drained() before the next one. */
  write(request: Request): boolean;
  /** Ends the stream now. Its handlers are not called any more. Idempotent. */
  cancel(): void;
}

/** A channel to one address, for streams. It connects when it is used, and again when that was lost. */
export interface StreamChannel {
  /** Resolves to null once connected, or to why not: then nothing was sent, and another may be tried. */
  connected(timeoutMs: number): Promise<string | null>;
  duplex<Request, Reply>(method: RpcMethod<Request, Reply>, handlers: StreamHandlers<Reply>): RpcStream<Request>;
  /** Releases the connection in every state. Calls that do not finish within a short grace period fail. */
  close(): void;
}

/** A channel to one address, for all kinds of calls. */
export interface RpcChannel extends StreamChannel {
  /** Rejects with RpcError. */
  unary<Request, Reply>(method: RpcMethod<Request, Reply>, request: Request, options: UnaryOptions): Promise<Reply>;
  /** One request, a stream of replies. */
  serverStream<Request, Reply>(
    method: RpcMethod<Request, Reply>,
    request: Request,
    handlers: StreamHandlers<Reply>,
    headers?: Headers,
  ): RpcStream<never>;
}
