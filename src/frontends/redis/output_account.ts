import type { SkerryError } from '../../client/errors.js';
import type { StreamAccount } from '../shared/index.js';
import type { RedisSession } from './frontend.js';
import { countedOutputBytesMin, unreadBytesMax, unreadStallMsMax } from './limits.js';
import { RedisError } from './protocol/reply.js';

type OutputOwner = RedisSession & { readonly hasHeldRequests: boolean };

/** Keeps a connection among the store's open streams while it is subscribed, is blocked or has unsent output. */
export class OutputAccount {
  readonly #session: OutputOwner;
  readonly #socket: object;
  readonly #disconnect: (reason: string) => void;
  #stream: StreamAccount | null = null;
  #countedBytes = 0;
  /** True from an excess of output until it has been sent, because only that resumes the connection. */
  #isBacklogged = false;

  constructor(session: OutputOwner, socket: object, disconnect: (reason: string) => void) {
    this.#session = session;
    this.#socket = socket;
    this.#disconnect = disconnect;
  }

  update(): void {
    const session = this.#session;
    const bytes = session.unsentBytes < countedOutputBytesMin ? 0 : session.unsentBytes;
    this.#isBacklogged = bytes > (this.#isBacklogged ? 0 : unreadBytesMax);
    if (session.isClosed || (bytes === 0 && !this.#isWaiting())) {
      this.#stream?.close();
      this.#stream = null;
      this.#countedBytes = 0;
      return;
    }
    this.#stream ??= session.frontend.streams.open({
      source: () => (this.#isWaiting() ? session.frontend.client : null),
      blockedAt: () => (session.unsentBytes === 0 ? null : countSentBytes(this.#socket, session.unsentBytes)),
      check: (stalledMs) => {
        // Such a client is probably blocked in a write, so neither side would ever continue.
        if (this.#isBacklogged && session.hasHeldRequests && stalledMs >= unreadStallMsMax)
          this.#disconnect('a client that sends commands without reading their replies; it must use shorter pipelines');
        else if (!session.isSubscribed || session.maySubscribe()) this.update();
        else this.#disconnect('a subscriber that is no longer permitted to subscribe');
      },
      end: (cause, error) => this.#end(cause, error),
    });
    const change = bytes - this.#countedBytes;
    this.#countedBytes = bytes;
    this.#stream.count(change);
  }

  #isWaiting(): boolean {
    return this.#session.isBlocked || this.#session.isSubscribed;
  }

  #end(cause: 'cutOff' | 'memory', { message }: SkerryError): void {
    if (cause === 'memory') this.#disconnect('a client with unread output, because streams hold too much memory');
    else if (this.#session.isSubscribed) this.#disconnect('a subscriber, because this store is cut off');
    else this.#session.unblock(new RedisError(`CLUSTERDOWN ${message}`));
  }
}

/**
 * The public counters advance only when a whole write has been sent, and a write can have hundreds of
 * megabytes. Node.js's own timeouts therefore use the private size of the write queue, as this function does.
 */
function countSentBytes(socket: object, unsentBytes: number): number {
  const { bytesWritten = 0, _handle } = socket as {
    readonly bytesWritten?: number;
    readonly _handle?: { readonly writeQueueSize?: number } | null;
  };
  return bytesWritten - unsentBytes - (_handle?.writeQueueSize ?? 0);
}
