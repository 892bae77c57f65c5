import { sharedClass } from '../../base/shared_class.js';

/**
 * The client-side interface for remote procedure calls.
 *
 *   src/client, store (to placement), placement (to its other members)
 *        │  Dial: address ─▶ RpcChannel (connected, unary, serverStream, duplex)
 *        ▼
 *   grpc_channel.ts          in-process network (src/testing/simulated/memory_rpc.ts)
 *
 * Key-value operations need only one stream of frames to each store (StreamDial), which runs over TCP
 * (src/net/transport/frames/frame_channel.ts) or gRPC. A client inside a store's process needs no connection
 * to that store (own_store.ts).
 *
 * Nothing is sent until `connected` has resolved to null. A connection attempt times out after 2 s, which
 * fails all calls that are waiting for it. Only a store waits longer, for a busy placement leader.
 *
 * Clients and stores choose a placement member with member_rotation.ts. Raft traffic uses src/net/transport
 * instead of this module.
 */

/** Creates a channel to an address. It is injected so that the simulator can substitute its own network. */
export type Dial = (address: string) => RpcChannel;

/** The subset of Dial that key-value operations need: one stream of frames to each store. */
export type StreamDial = (address: string) => StreamChannel;

/** A method as ts-proto describes it. */
export interface RpcMethod<Request, Reply> {
  readonly path: string;
  readonly requestSerialize: (value: Request) => Buffer;
  readonly responseDeserialize: (bytes: Buffer) => Reply;
}

export type RpcFailure =
  /** No response arrived in time. The server may have executed the call. */
  | 'deadline'
  /** The server at that address has no such method. */
  | 'unimplemented'
  /** The connection failed or the server returned an error. The server may have executed the call. */
  | 'failed';

export class RpcError extends Error {
  override readonly name = 'RpcError';
  readonly failure: RpcFailure;
  /** Whether the server rejected the connection, for example because of its certificate. */
  readonly isRejection: boolean;

  constructor(failure: RpcFailure, message: string, isRejection = false) {
    super(message);
    this.failure = failure;
    this.isRejection = isRejection;
  }
}
// @ts-expect-error Assigning to the class binding keeps the exported declaration a class.
RpcError = sharedClass('RpcError', RpcError);

export type Headers = Readonly<Record<string, string>>;

export interface UnaryOptions {
  readonly timeoutMs: number;
  readonly headers?: Headers;
  /** Ends the call early, as its timeout would. It must belong to this call alone, because its listener stays. */
  readonly signal?: AbortSignal | undefined;
}

export interface StreamHandlers<Reply> {
  frame(reply: Reply): void;
  /** Called when the stream can accept more data after write() returned false. */
  drained?(): void;
  /**
   * Called at most once when the stream closes, except by cancel(). It is never called synchronously from a
   * method of the stream.
   */
  closed(reason: string): void;
}

export interface RpcStream<Request> {
  /** Always accepts the frame. If it returns false, wait for drained() before writing the next one. */
  write(request: Request): boolean;
  /** Closes the stream immediately and stops calling its handlers. The call is idempotent. */
  cancel(): void;
}

/** A channel for streams to one address. It connects and reconnects on demand. */
export interface StreamChannel {
  /**
   * Resolves to null once connected, or to the reason for the failure. After a failure nothing has been sent,
   * so the caller can safely try another server.
   */
  connected(timeoutMs: number): Promise<string | null>;
  duplex<Request, Reply>(method: RpcMethod<Request, Reply>, handlers: StreamHandlers<Reply>): RpcStream<Request>;
  /** Releases the connection in every state. Calls that do not finish within a short grace period fail. */
  close(): void;
}

/** A channel for all kinds of calls to one address. */
export interface RpcChannel extends StreamChannel {
  /** Rejects with RpcError. */
  unary<Request, Reply>(method: RpcMethod<Request, Reply>, request: Request, options: UnaryOptions): Promise<Reply>;
  /** Sends one request and receives a stream of replies. */
  serverStream<Request, Reply>(
    method: RpcMethod<Request, Reply>,
    request: Request,
    handlers: StreamHandlers<Reply>,
    headers?: Headers,
  ): RpcStream<never>;
}
