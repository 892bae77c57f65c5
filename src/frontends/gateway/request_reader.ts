import type { Readable } from 'node:stream';
import { invalidArgument, type SkerryError } from '../../client/errors.js';
import type { GatewayCall } from './gateway_call.js';

/** A message of a bidirectional stream, whose `request` says what the caller wants. */
export type Requested<Message extends { request?: unknown }> = Message & { request: NonNullable<Message['request']> };

/**
 * Returns the next message, or null if the caller has closed its side. Later messages stay unread.
 * @throws SkerryError
 */
export function readRequest<Message extends { request?: unknown }>(
  { signal }: GatewayCall,
  stream: Readable,
): Promise<Requested<Message> | null> {
  return new Promise((resolve, reject) => {
    const poll = (): boolean => {
      const message = signal.aborted ? null : (stream.read() as Message | null);
      if (message === null && !signal.aborted && !stream.readableEnded) return false;
      stream.off('readable', poll).off('end', poll);
      signal.removeEventListener('abort', poll);
      if (signal.aborted) reject(signal.reason as Error);
      else if (message === null || message.request !== undefined) resolve(message as Requested<Message> | null);
      else reject(invalidArgument('request', 'UNKNOWN_VALUE', 'a message of the stream needs a request'));
      return true;
    };
    // A new listener would read a further message, and the port would take this one for handled.
    if (poll()) return;
    stream.on('readable', poll).on('end', poll);
    signal.addEventListener('abort', poll);
  });
}

export function outOfOrderError(message: string): SkerryError {
  return invalidArgument('request', 'OUT_OF_ORDER', message);
}

export function untilAborted({ signal }: GatewayCall): Promise<never> {
  return new Promise((_, reject) => {
    signal.throwIfAborted();
    signal.addEventListener('abort', () => reject(signal.reason as Error));
  });
}
