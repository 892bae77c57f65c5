import type { Server } from '@grpc/grpc-js';
import { EventEmitter } from 'node:events';
import { constants, type IncomingHttpHeaders, type ServerHttp2Session, type ServerHttp2Stream } from 'node:http2';
import { realTimers } from '../../base/real_time.js';
import { FramingError, UnfinishedBytes } from '../frames/frame_format.js';
import { flowControlWindowBytes, unfinishedBytesMax } from '../limits.js';
import { markVersion1Call } from './version1_client.js';

/**
 * Widens the receive windows of a gRPC server, bounds the calls that never end, and refuses compressed
 * messages. grpc-js has no option for that (`grpc-node.flow_control_window` is for the dialling side), and
 * with HTTP/2's 64 KiB a large frame would wait for credit halfway. Its HTTP/2 servers are hidden, so this
 * searches with care. False: nothing was found, and the server works, but slower. Call it once there is a
 * connection injector.
 */
export function tuneSessions(server: Server): boolean {
  const unfinished = new UnfinishedBytes(unfinishedBytesMax);
  const inner: unknown = Reflect.get(server, 'http2Servers');
  if (!(inner instanceof Map) || inner.size === 0) return false;
  for (const http2Server of inner.keys() as Iterable<unknown>) {
    if (!(http2Server instanceof EventEmitter)) return false;
    // grpc-js refuses a compression that it does not know. Else a few bytes could become megabytes.
    http2Server.prependListener('stream', (stream: ServerHttp2Stream, headers: IncomingHttpHeaders) => {
      if (headers['grpc-encoding'] !== undefined) headers['grpc-encoding'] = 'any';
      markVersion1Call(headers, stream.session?.remoteSettings);
    });
    http2Server.on('session', (session: ServerHttp2Session) => {
      session.settings({ initialWindowSize: flowControlWindowBytes });
      session.setLocalWindowSize(flowControlWindowBytes);
      boundCalls(session, unfinished);
    });
  }
  return true;
}

/** A gRPC message begins with a byte of flags and the length of its content. */
const headBytes = 5;

/**
 * Counts what one connection has sent of gRPC messages that are not complete, in all of its calls. grpc-js
 * keeps these bytes until the last one has come. Past the limit a call ends as RESOURCE_EXHAUSTED.
 */
export function boundCalls(session: ServerHttp2Session, unfinished: UnfinishedBytes): void {
  let ofConnection = 0;
  const count = (bytes: number): void => {
    ofConnection += bytes;
    unfinished.add(bytes, ofConnection);
  };
  session.on('stream', (stream: ServerHttp2Stream) => {
    const message = new MessageBytes();
    stream.on('data', (chunk: Buffer) => {
      try {
        count(message.push(chunk));
      } catch (error) {
        if (!(error instanceof FramingError)) throw error;
        // Not at once: Node 20 may never return from it while it reads (nodejs/node#52952).
        realTimers.immediate(() => stream.close(constants.NGHTTP2_ENHANCE_YOUR_CALM));
      }
    });
    stream.once('close', () => count(-message.held));
  });
}

/** The present message of a call. */
class MessageBytes {
  /** Bytes of it that have come. */
  held = 0;
  private readonly head = Buffer.alloc(headBytes);

  /** By how much `held` has changed. */
  push(chunk: Buffer): number {
    const before = this.held;
    for (let at = 0; at < chunk.length;) {
      const isHead = this.held < headBytes;
      const bytes = Math.min((isHead ? headBytes : this.wholeBytes()) - this.held, chunk.length - at);
      if (isHead) chunk.copy(this.head, this.held, at, at + bytes);
      this.held += bytes;
      at += bytes;
      if (this.held >= headBytes && this.held === this.wholeBytes()) this.held = 0;
    }
    return this.held - before;
  }

  private wholeBytes(): number {
    return headBytes + this.head.readUInt32BE(1);
  }
}
