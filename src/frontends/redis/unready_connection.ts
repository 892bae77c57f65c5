import type { Socket } from 'node:net';
import type { Runtime, TimerHandle } from '../../base/runtime.js';
import { requestMsMax, unreadyRepliesMax } from './limits.js';
import { RedisError } from './protocol/reply.js';
import { RequestParser } from './protocol/request_parser.js';

/**
 * Answers a connection for which the store does not become ready in time. Its first requests fail, and it is
 * then closed, because a client may not notice that its AUTH, SELECT or MULTI was among them. Cancel the
 * result to serve the connection instead.
 */
export function rejectUnlessServed(socket: Socket, runtime: Runtime, describeCause: () => string): TimerHandle {
  const reject = (chunk: Buffer): void => {
    socket.resume().end(`-CLUSTERDOWN ${describeCause()}\r\n`.repeat(countRequests(chunk)));
  };
  const timer = runtime.after(requestMsMax, () => socket.once('data', reject));
  return {
    cancel: () => {
      timer.cancel();
      socket.off('data', reject);
    },
  };
}

/** A request that is incomplete or malformed counts too, if it is the first. */
function countRequests(chunk: Buffer): number {
  const requests = new RequestParser(() => undefined).read(chunk);
  let count = 0;
  try {
    while (count < unreadyRepliesMax && requests.next().done !== true) count++;
  } catch (error) {
    if (!(error instanceof RedisError)) throw error;
  }
  return Math.max(count, 1);
}
