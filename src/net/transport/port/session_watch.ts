import { constants, type ServerHttp2Session, type ServerHttp2Stream, type ServerOptions } from 'node:http2';
import type { Socket } from 'node:net';
import type { Runtime } from '../../../base/runtime.js';
import * as limits from '../limits.js';

/** Decides when the server ends the HTTP/2 connection of a client. */

/**
 * Destroys a connection on which nothing arrives, although a live client acknowledges the keepalive pings.
 * Intervals are counted, so a pause of this process does not count as silence. The keepalive timeout of
 * grpc-js would count that pause, and would leave the socket open until the client has read all bytes.
 *
 * A ping waits behind the responses that were written before it, and a client that is receiving them may have
 * nothing to say. It therefore gets the time that a slow link needs for the bytes that it has not confirmed.
 */
export function destroyWhenSilent(socket: Socket, session: ServerHttp2Session | null, runtime: Runtime): void {
  let { bytesRead } = socket;
  let silentIntervals = 0;
  let confirmedBytes = 0;
  let isPinging = false;
  const timer = runtime.every(limits.serverKeepaliveTimeMs, () => {
    silentIntervals = socket.bytesRead === bytesRead ? silentIntervals + 1 : 0;
    bytesRead = socket.bytesRead;
    const { bytesWritten } = socket;
    const transferIntervals = Math.floor((bytesWritten - confirmedBytes) / limits.slowLinkBytesPerInterval);
    const allowed = limits.serverSilentIntervalsMax + Math.min(transferIntervals, limits.transferIntervalsMax);
    if (silentIntervals >= allowed) socket.destroy();
    else if (transferIntervals > 0 && !isPinging && session?.destroyed === false) {
      isPinging = true;
      session.ping((error) => {
        isPinging = false;
        if (error === null) confirmedBytes = bytesWritten;
      });
    }
  });
  socket.once('close', () => timer.cancel());
}

/**
 * The options of every HTTP/2 server. Node.js counts a reset stream until the end of the event loop iteration, so
 * it may reject the streams that replace it. By default, 100 such rejections would fail the whole connection.
 */
export const sessionOptions: ServerOptions = {
  ...limits.resetLimits,
  maxSessionRejectedStreams: limits.concurrentStreamsMax,
};

/**
 * A client ends a watch by resetting its stream. Above its limit on resets, nghttp2 fails the connection with
 * all other calls. Shortly before that, this sends a graceful GOAWAY: the open calls continue and may be
 * reset without limit, and the client makes its new calls on a new connection. The returned function counts
 * the reset of a stream that the listeners of the session do not see.
 */
export function retireBeforeResetLimit(session: ServerHttp2Session, runtime: Pick<Runtime, 'nowMs'>): () => void {
  const { streamResetBurst, streamResetRate } = limits.resetLimits;
  let allowance = streamResetBurst;
  let countedAtMs = runtime.nowMs();
  let isRetired = false;
  const count = (): void => {
    const nowMs = runtime.nowMs();
    allowance = Math.min(streamResetBurst, allowance + (streamResetRate * (nowMs - countedAtMs)) / 1000) - 1;
    countedAtMs = nowMs;
    if (isRetired || allowance > streamResetBurst * limits.resetReserveShare || session.destroyed) return;
    isRetired = true;
    session.goaway(constants.NGHTTP2_NO_ERROR);
    session.on('goaway', (code: number) => {
      if (code === constants.NGHTTP2_NO_ERROR) skipNextClose(session);
    });
  };
  session.on('stream', (stream: ServerHttp2Stream) => {
    // This event is emitted while the frame is parsed, so a packet full of resets cannot overtake it.
    stream.once('aborted', count);
    // A client that is still sending when its call ends resets a stream that the server no longer has.
    stream.once('finish', () => {
      if (!stream.aborted && stream.state.remoteClose === 0) count();
    });
  });
  return count;
}

/**
 * A client may respond with a GOAWAY of its own, after which Node.js calls close(). A closed session can no
 * longer ping, so its open calls would be dropped as dead. The client closes the socket after its last call.
 */
function skipNextClose(session: ServerHttp2Session): void {
  const close = session.close.bind(session);
  session.close = (): void => void (session.close = close);
}
