import type { Writable } from 'node:stream';
import type { BufferMeter } from '../../client/core/raw_types.js';
import type { HttpExchange } from '../../net/transport/port/http_exchanges.js';
import type { OpenStreams, StreamOwner } from '../shared/index.js';
import { responseSliceBytes } from '../shared/limits.js';

/** Writes the body of a response as fast as its client reads, and keeps it in the store's account of streams. */
export class PacedBody {
  readonly meter: BufferMeter;
  /** The calls of write() that have not finished, and the last of them. */
  #writes = 0;
  #lastWrite = Promise.resolve();
  #sentParts = 0;
  #isClosed = false;
  #wake = (): void => undefined;

  constructor(streams: OpenStreams, exchange: HttpExchange, owner: Pick<StreamOwner, 'source' | 'check'>) {
    // KV Connect has no error within a body. Its clients retry a request whose response is cut off.
    const account = streams.open({
      ...owner,
      blockedAt: () => (this.isWriting ? this.#sentParts : null),
      end: exchange.cut,
    });
    this.meter = account.count;
    void exchange.closed.then(() => {
      this.#isClosed = true;
      account.close();
      this.#wake();
    });
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  get isWriting(): boolean {
    return this.#writes > 0;
  }

  /** Resolves when the connection has accepted the bytes, or has closed. */
  write(response: Writable, bytes: Uint8Array): Promise<void> {
    this.#writes++;
    this.meter(bytes.length);
    return (this.#lastWrite = this.#lastWrite.then(async () => {
      for (let at = 0; at < bytes.length && !this.#isClosed; at += responseSliceBytes) {
        await new Promise<void>((resolve) => {
          this.#wake = resolve;
          response.write(bytes.subarray(at, at + responseSliceBytes), () => resolve());
        });
        this.#sentParts++;
      }
      this.meter(-bytes.length);
      this.#writes--;
    }));
  }
}
