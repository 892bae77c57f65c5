import type { Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';

export const connectionFaults = ['delay', 'stall', 'half-close', 'reset', 'abandon'] as const;

export interface ConnectionFault {
  /** `abandon` drops all further data and the close of either side, as a lost NAT entry does. */
  readonly kind: (typeof connectionFaults)[number];
  readonly direction: 'toServer' | 'toClient';
  /** The fault begins after this many more bytes in its direction, wherever in a frame that is. */
  readonly afterBytes: number;
  /** The length of a stall, or of the period in which chunks are delayed. */
  readonly durationMs: number;
}

/** One connection through the proxy. Both sockets allow half-open connections. */
export class Relay {
  isAbandoned = false;
  readonly #client: Socket;
  readonly #server: Socket;
  readonly #onFault: (fault: ConnectionFault) => void;
  #planned: ConnectionFault | null = null;
  #stalled: Promise<void> = Promise.resolve();
  #delayedUntilMs = 0;

  constructor(client: Socket, server: Socket, onFault: (fault: ConnectionFault) => void) {
    this.#client = client;
    this.#server = server;
    this.#onFault = onFault;
    for (const socket of [client, server]) socket.on('error', () => void this.#forwardReset());
    this.#forward(client, server, 'toServer');
    this.#forward(server, client, 'toClient');
  }

  /** Replaces the planned fault. */
  plan(fault: ConnectionFault | null): void {
    this.#planned = fault;
    if (fault?.afterBytes === 0) this.#inject(fault);
  }

  reset(): void {
    for (const socket of [this.#client, this.#server]) {
      // Node.js cannot reset a socket whose shutdown is pending.
      if (socket.writableEnded || socket.connecting || socket.destroyed) socket.destroy();
      else socket.resetAndDestroy();
    }
  }

  #forward(from: Socket, to: Socket, direction: ConnectionFault['direction']): void {
    let queue = Promise.resolve();
    from.on('data', (chunk: Buffer) => {
      queue = queue.then(() => this.#forwardChunk(chunk, to, direction));
    });
    from.on('end', () => {
      queue = queue.then(async () => {
        await this.#stalled;
        if (!this.isAbandoned) to.end();
      });
    });
  }

  async #forwardChunk(chunk: Buffer, to: Socket, direction: ConnectionFault['direction']): Promise<void> {
    const write = (bytes: Buffer): void => {
      if (!this.isAbandoned && to.writable) to.write(bytes);
    };
    let rest = chunk;
    await this.#stalled;
    const fault = this.#planned;
    if (fault?.direction === direction) {
      this.#planned = { ...fault, afterBytes: fault.afterBytes - chunk.length };
      if (fault.afterBytes <= chunk.length) {
        write(chunk.subarray(0, fault.afterBytes));
        rest = chunk.subarray(fault.afterBytes);
        this.#inject(fault);
        await this.#stalled;
      }
    }
    if (performance.now() < this.#delayedUntilMs) {
      // The receiver gets the chunk in two reads.
      write(rest.subarray(0, rest.length >> 1));
      rest = rest.subarray(rest.length >> 1);
      await sleep(150);
    }
    write(rest);
  }

  async #forwardReset(): Promise<void> {
    await this.#stalled;
    if (!this.isAbandoned) this.reset();
  }

  #inject(fault: ConnectionFault): void {
    this.#planned = null;
    this.#onFault(fault);
    switch (fault.kind) {
      case 'delay':
        this.#delayedUntilMs = performance.now() + fault.durationMs;
        return;
      case 'stall':
        this.#stalled = sleep(fault.durationMs);
        return;
      case 'half-close':
        (fault.direction === 'toServer' ? this.#server : this.#client).end();
        return;
      case 'reset':
        this.reset();
        return;
      case 'abandon':
        this.isAbandoned = true;
    }
  }
}
