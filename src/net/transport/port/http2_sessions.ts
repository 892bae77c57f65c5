import type { Server } from '@grpc/grpc-js';
import { EventEmitter } from 'node:events';
import { constants, type IncomingHttpHeaders, type ServerHttp2Session, type ServerHttp2Stream } from 'node:http2';
import { realTimers } from '../../../base/real_time.js';
import { receiveWindowBytes } from '../../rpc/limits.js';
import type { ConnectionGuard } from './connection_guard.js';

interface SessionTuning {
  readonly guard: ConnectionGuard;
  /** Called for each session, before the injection of its connection returns. */
  readonly onSession: (session: ServerHttp2Session) => void;
}

/**
 * Guards the sessions of a gRPC server, enlarges their receive windows, and rejects compressed messages.
 * grpc-js has no options for this (`grpc-node.flow_control_window` applies to clients), and with the HTTP/2
 * default of 64 KiB a large frame would stall waiting for credit.
 *
 * This file reads private fields of grpc-js, so package.json pins its version, and grpc_internals.test.ts
 * checks the fields. Returns false if an override has installed a version without them, in which case the
 * server runs without these settings. Call this after creating a connection injector.
 */
export function tuneSessions(server: Server, tuning: SessionTuning): boolean {
  const { guard, onSession } = tuning;
  const inner: unknown = Reflect.get(server, 'http2Servers');
  if (!(inner instanceof Map) || inner.size === 0) return false;
  for (const http2Server of inner.keys() as Iterable<unknown>) {
    if (!(http2Server instanceof EventEmitter)) return false;
    http2Server.prependListener('stream', (_stream: ServerHttp2Stream, headers: IncomingHttpHeaders) =>
      refuseCompression(headers),
    );
    http2Server.on('session', (session: ServerHttp2Session) => {
      guard.guardSession(session);
      session.settings({ initialWindowSize: receiveWindowBytes });
      session.setLocalWindowSize(receiveWindowBytes);
      onSession(session);
    });
  }
  return true;
}

/** Adds options for the HTTP/2 servers that a gRPC server creates afterwards. grpc-js does not pass them on. */
export function addHttp2Options(server: Server, options: object): boolean {
  const common: unknown = Reflect.get(server, 'commonServerOptions');
  if (typeof common !== 'object' || common === null) return false;
  Object.assign(common, options);
  return true;
}

/**
 * Cancels a call of a gRPC server, and discards its unsent responses. A status would wait behind them for a
 * client that does not read. Returns false if the private stream of the call is not found.
 */
export function resetCall(call: object): boolean {
  const stream = findStream(call);
  // Deferred, because Node.js may hang if a stream is closed during a read (nodejs/node#52952).
  if (stream !== null) realTimers.immediate(() => stream.close(constants.NGHTTP2_CANCEL));
  return stream !== null;
}

/**
 * Sends the large responses of a call in slices, and reports each slice that the connection accepts before
 * the last one. Node.js reports only the end of a write, so a slow reader would look like a stalled one.
 * Returns false if the private stream of the call is not found.
 */
export function sliceResponses(call: object, sliceBytes: number, onProgress: () => void): boolean {
  const stream = findStream(call);
  if (stream === null) return false;
  // Below the stream's queue, nothing can come between the slices. grpc-js writes one response at a time.
  const write = stream._write.bind(stream);
  stream._write = (chunk: Buffer, encoding, done) => {
    if (chunk.length <= sliceBytes) {
      write(chunk, encoding, done);
      return;
    }
    write(chunk.subarray(0, sliceBytes), encoding, (error) => {
      if (error instanceof Error || stream.closed || stream.destroyed) {
        done(error);
        return;
      }
      onProgress();
      stream._write(chunk.subarray(sliceBytes), encoding, done);
    });
  };
  return true;
}

/** Makes a streaming call read only the request that its handler asks for, instead of 16 further ones. */
export function disableReadAhead(call: object): void {
  const state: unknown = Reflect.get(call, '_readableState');
  if (typeof state === 'object' && state !== null) Reflect.set(state, 'highWaterMark', 0);
}

/** Returns the private stream of the call that a handler has received. */
export function findStream(call: object): ServerHttp2Stream | null {
  let inner: unknown = Reflect.get(call, 'call');
  for (; typeof inner === 'object' && inner !== null; inner = Reflect.get(inner, 'nextCall')) {
    const stream = Reflect.get(inner, 'stream') as ServerHttp2Stream | undefined;
    if (stream !== undefined) return stream;
  }
  return null;
}

/** With compression, a few bytes could expand to megabytes. grpc-js rejects an unknown encoding. */
function refuseCompression(headers: IncomingHttpHeaders): void {
  if (headers['grpc-encoding'] !== undefined) headers['grpc-encoding'] = 'compression; send requests uncompressed';
}
