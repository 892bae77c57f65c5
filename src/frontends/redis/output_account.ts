import type { SkerryError } from '../../client/errors.js';
import type { StreamAccount } from '../shared/index.js';
import type { RedisSession } from './frontend.js';
import { countedOutputBytesMin } from './limits.js';
import { RedisError } from './protocol/reply.js';

/**
 * Keeps a connection among the store's open streams while it is subscribed, is blocked or has unsent output.
 */
export class OutputAccount {
  readonly #session: RedisSession;
  readonly #socket: object;
  readonly #disconnect: (reason: string) => void;
  #stream: StreamAccount | null = null;
  #countedBytes = 0;

  constructor(session: RedisSession, socket: object, disconnect: (reason: string) => void) {
    this.#session = session;
    this.#socket = socket;
    this.#disconnect = disconnect;
  }

  update(): void {
    const session = this.#session;
    const bytes = session.unsentBytes < countedOutputBytesMin ? 0 : session.unsentBytes;
    if (session.isClosed || (bytes === 0 && !this.#isWaiting())) {
      this.#stream?.close();
      this.#stream = null;
      this.#countedBytes = 0;
      return;
    }
    this.#stream ??= session.frontend.streams.open({
      source: () => (this.#isWaiting() ? session.frontend.client : null),
      blockedAt: () => (session.unsentBytes === 0 ? null : countSentBytes(this.#socket, session.unsentBytes)),
      check: () => {
        if (!session.isSubscribed || session.maySubscribe()) this.update();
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
