import type { Socket } from 'node:net';
import type { Runtime } from '../base/runtime.js';
import type { FileCalls } from '../base/file_calls.js';
import type { Dial } from '../net/rpc/channel.js';
import type { IsWorthWaiting } from '../net/rpc/grpc_channel.js';
import type { TlsDialler } from '../net/tls/tls_dialler.js';
import type { GrpcServer, GrpcServerOptions } from '../net/transport/port/grpc_server.js';
import type { PortListenerOptions } from '../net/transport/port/port_listener.js';

/** How a store or a placement member listens, and how it reaches other servers. */
export interface ServerNetwork {
  /** Binds an address. No connection is served before serve(). @throws AddressInUseError, BindError */
  bind(address: string, options: PortListenerOptions): Promise<ServerPort>;
  /** Returns the dialler for calls to other servers. `isWorthWaiting` may keep a silent connection open. */
  dial(runtime: Runtime, tls: TlsDialler | undefined, isWorthWaiting?: IsWorthWaiting): Dial;
  /** Returns a connecting socket for the Raft transport. It reports a failure as an event. */
  readonly connect: (address: string, tls: TlsDialler | null) => Socket;
}

export interface ServerPort {
  /** The bound port, which differs from the requested one if that was 0. */
  readonly port: number;
  /** Closing the result also closes the port. */
  serve(options: Omit<GrpcServerOptions, 'address' | keyof PortListenerOptions>): Promise<RpcServer>;
  close(): Promise<void>;
}

export type RpcServer = Pick<GrpcServer, 'setServing' | 'close'>;

/** What a server needs from the program that hosts it, besides its configuration. */
export interface ServerHost {
  readonly network: ServerNetwork;
  /** Defaults to the real clock and timers. */
  readonly runtime?: Runtime;
  /** Defaults to calls in libuv's pool. */
  readonly fileCalls?: FileCalls;
  /**
   * True inside an application's process. The server then has no metrics and no dashboard, and reserves
   * little disk space.
   */
  readonly isEmbedded?: boolean;
  /** The directory of the embedded database to which the server belongs, also under `skerry serve`. */
  readonly root?: string;
  /** Returns true if no other server has the data of this one. */
  readonly isOnlyCopy?: () => boolean;
  /** While it returns true, the server makes no periodic writes to its disk. */
  readonly isIdle?: () => boolean;
}
