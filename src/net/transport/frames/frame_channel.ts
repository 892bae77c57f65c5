import { assert } from '../../../base/assert.js';
import type { Runtime, TimerHandle } from '../../../base/runtime.js';
import type { StreamDial, StreamHandlers } from '../../rpc/channel.js';
import type { TlsDialler } from '../../tls/tls_dialler.js';
import { storeKeepalive } from '../limits.js';
import { dial } from '../port/host_port.js';
import { TcpStream } from './tcp_stream.js';

/**
 * Connects a client to stores by sending the Kv.Batch messages as frames directly over TCP, on the port that
 * also serves gRPC. HTTP/2 would account for a tenth of the CPU time of a put and a sixth of that of a get. A
 * channel has at most one stream at a time, which uses the connection exclusively.
 */
export function dialFrames(runtime: Runtime, tls: TlsDialler | null = null): StreamDial {
  return (address) => {
    let connection: Connection | null = null;
    let closed = false;
    return {
      connected: (timeoutMs) => {
        if (closed) return Promise.resolve('the channel was closed');
        connection?.cancel();
        connection = new Connection(address, runtime, tls);
        return connection.opened(timeoutMs);
      },
      // Must be called after connected() has resolved to null. Kv.Batch is the only supported method.
      duplex: (method, handlers) => {
        const used = connection;
        assert(used !== null && !closed, 'a stream needs a connection');
        used.use({
          frame: (bytes) => handlers.frame(method.responseDeserialize(bytes)),
          drained: () => handlers.drained?.(),
          closed: (reason) => handlers.closed(reason),
        });
        return { write: (request) => used.stream.write(method.requestSerialize(request)), cancel: () => used.cancel() };
      },
      close: () => {
        closed = true;
        connection?.cancel();
      },
    };
  };
}

/** One connection, which is connecting, open or closed. */
class Connection {
  readonly #address: string;
  readonly #runtime: Runtime;
  readonly stream: TcpStream;
  #handlers: StreamHandlers<Buffer> | null = null;
  /** The reason why the connection closed, or null if it has not closed. */
  #closeReason: string | null = null;
  #onHandshake: ((failure: string | null) => void) | null = null;
  #timer: TimerHandle | null = null;

  constructor(address: string, runtime: Runtime, tls: TlsDialler | null) {
    this.#address = address;
    this.#runtime = runtime;
    this.stream = new TcpStream(dial(address, tls), 'client', runtime, storeKeepalive);
    this.stream.listen({
      opened: () => this.#finishHandshake(null),
      frame: (bytes) => this.#handlers?.frame(bytes),
      drained: () => this.#handlers?.drained?.(),
      closed: ({ reason }) => this.#handleClosed(reason),
    });
  }

  /**
   * Waits for the store's preamble. A TCP connection alone proves nothing, because the kernel also accepts
   * connections for a paused process.
   */
  opened(timeoutMs: number): Promise<string | null> {
    return new Promise((resolve) => {
      this.#onHandshake = resolve;
      this.#timer = this.#runtime.after(timeoutMs, () => {
        this.stream.destroy();
        this.#handleClosed(`no connection to ${this.#address} within ${Math.round(timeoutMs)} ms`);
      });
    });
  }

  use(handlers: StreamHandlers<Buffer>): void {
    this.#handlers = handlers;
    const closeReason = this.#closeReason;
    if (closeReason !== null) this.#runtime.nextTurn(() => this.#handlers?.closed(closeReason));
  }

  cancel(): void {
    this.#handlers = null;
    this.stream.destroy();
    this.#handleClosed('the channel was closed');
  }

  #handleClosed(reason: string): void {
    if (this.#closeReason !== null) return;
    this.#closeReason = reason;
    this.#finishHandshake(`no connection to ${this.#address}: ${reason}`);
    this.#handlers?.closed(reason);
  }

  #finishHandshake(failure: string | null): void {
    this.#timer?.cancel();
    this.#onHandshake?.(failure);
    this.#onHandshake = null;
  }
}
