import type { EventEmitter } from 'node:events';
import type { Http2Session, ServerHttp2Stream } from 'node:http2';
import type { Socket } from 'node:net';
import { AssertionError } from '../../../base/assert.js';
import type { Logger } from '../../../base/logger.js';
import { realNowMs, realTimers } from '../../../base/real_time.js';
import { protectSession } from '../../rpc/http2_workarounds.js';
import { repeatedLogMs } from '../../../base/limits.js';

/**
 * Makes an exception that a client's input causes close that client's connection, instead of stopping the
 * process. A failed assertion still stops it, because the server's state may then be wrong. Connections
 * between hosts are not guarded, because their handlers change replicated state.
 */
export class ConnectionGuard {
  readonly #logger: Logger;
  #loggedAtMs = -Infinity;

  constructor(logger: Logger) {
    this.#logger = logger;
  }

  /** Runs `handle`, and destroys the socket if it throws. */
  run(socket: Socket, handle: () => void): void {
    try {
      handle();
    } catch (error) {
      this.#report(error);
      socket.destroy();
    }
  }

  /** Guards the event listeners of a socket, or those of an HTTP/1.1 request or response on it. */
  guardSocket(socket: Socket, emitter: EventEmitter = socket): void {
    this.#guardEvents(emitter, () => socket.destroy());
  }

  /** Guards the event listeners of a session and of its streams. */
  guardSession(session: Http2Session): void {
    // Deferred, because Node.js may hang if a session is closed during a read (nodejs/node#52952).
    const close = (): void => void realTimers.immediate(() => session.destroy());
    this.#guardEvents(session, close);
    protectSession(session);
    session.prependListener('stream', (stream: ServerHttp2Stream) => {
      this.#guardEvents(stream, close);
      tolerateReset(stream);
    });
  }

  /** Handles an exception in a call that the listeners of its session do not see. */
  fail(session: Http2Session, error: unknown): void {
    this.#report(error);
    realTimers.immediate(() => session.destroy());
  }

  #guardEvents(emitter: EventEmitter, close: () => void): void {
    const emit = emitter.emit.bind(emitter);
    emitter.emit = (event: string | symbol, ...args: unknown[]): boolean => {
      try {
        return emit(event, ...args);
      } catch (error) {
        this.#report(error);
        close();
        return true;
      }
    };
  }

  #report(error: unknown): void {
    if (error instanceof AssertionError) throw error;
    if (realNowMs() - this.#loggedAtMs < repeatedLogMs) return;
    this.#loggedAtMs = realNowMs();
    this.#logger.error({ err: error }, 'closed a connection whose input caused an exception; please report this');
  }
}

/**
 * A client can reset a stream at any time, even in the packet that opens it. Node.js then throws from
 * respond(), possibly far from any event of the connection, so the response is discarded instead.
 */
function tolerateReset(stream: ServerHttp2Stream): void {
  // The 'close' event follows and does the cleanup.
  stream.on('error', () => undefined);
  const respond = stream.respond.bind(stream);
  stream.respond = (headers, options): void => {
    if (!stream.closed && !stream.destroyed) respond(headers, options);
  };
}
