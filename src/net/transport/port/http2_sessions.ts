import type { Server } from '@grpc/grpc-js';
import { EventEmitter } from 'node:events';
import {
  constants,
  type IncomingHttpHeaders,
  type ServerHttp2Session,
  type ServerHttp2Stream,
  type Settings,
} from 'node:http2';
import { timerDelayMsMax } from '../../../base/limits.js';
import type { MemoryAccount } from '../../../base/memory_account.js';
import { realTimers } from '../../../base/real_time.js';
import { receiveWindowBytes } from '../../rpc/limits.js';
import type { ConnectionGuard } from './connection_guard.js';

/** May add headers to a call before gRPC reads them. `settings` are those of the client's connection. */
export type CallLabeler = (headers: IncomingHttpHeaders, settings: Settings | undefined) => void;

interface SessionTuning {
  readonly guard: ConnectionGuard;
  /** Counts the incomplete messages of all connections. */
  readonly incoming: MemoryAccount;
  readonly labelCall: CallLabeler | undefined;
  /** The paths of the methods whose responses are streams. */
  readonly streamingPaths: ReadonlySet<string>;
  /** Called for each session, before the injection of its connection returns. */
  readonly onSession: (session: ServerHttp2Session) => void;
}

/**
 * Guards the sessions of a gRPC server, enlarges their receive windows, limits the memory of incomplete
 * messages, and rejects compressed messages. grpc-js has no options for this (`grpc-node.flow_control_window`
 * applies to clients), and with the HTTP/2 default of 64 KiB a large frame would stall waiting for credit.
 *
 * This file reads private fields of grpc-js, so package.json pins its version, and grpc_internals.test.ts
 * checks the fields. Returns false if an override has installed a version without them, in which case the
 * server runs without these settings. Call this after creating a connection injector.
 */
export function tuneSessions(server: Server, tuning: SessionTuning): boolean {
  const { guard, incoming, labelCall, streamingPaths, onSession } = tuning;
  const inner: unknown = Reflect.get(server, 'http2Servers');
  if (!(inner instanceof Map) || inner.size === 0) return false;
  for (const http2Server of inner.keys() as Iterable<unknown>) {
    if (!(http2Server instanceof EventEmitter)) return false;
    http2Server.prependListener('stream', (stream: ServerHttp2Stream, headers: IncomingHttpHeaders) => {
      refuseCompression(stream, headers);
      clampTimeout(headers, streamingPaths);
      labelCall?.(headers, stream.session?.remoteSettings);
    });
    http2Server.on('session', (session: ServerHttp2Session) => {
      guard.guardSession(session);
      session.settings({ initialWindowSize: receiveWindowBytes });
      session.setLocalWindowSize(receiveWindowBytes);
      boundCalls(session, incoming);
      onSession(session);
    });
  }
  return true;
}

/**
 * Adds options for the HTTP/2 servers that a gRPC server creates afterwards. grpc-js does not pass them on.
 */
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
  // Deferred, because Node 20 may hang if a stream is closed during a read (nodejs/node#52952).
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

function findStream(call: object): ServerHttp2Stream | null {
  let inner: unknown = Reflect.get(call, 'call');
  for (; typeof inner === 'object' && inner !== null; inner = Reflect.get(inner, 'nextCall')) {
    const stream = Reflect.get(inner, 'stream') as ServerHttp2Stream | undefined;
    if (stream !== undefined) return stream;
  }
  return null;
}

/** Eight digits of a smaller unit cannot overflow. */
const timeoutUnitsMs: Readonly<Record<string, number>> = { H: 3_600_000, M: 60_000, S: 1_000 };

/**
 * grpc-js truncates a timeout to 32 bits, so a long one may expire at once. A stream could outlast the
 * longest one that fits, so its deadline is left to the client.
 */
function clampTimeout(headers: IncomingHttpHeaders, streamingPaths: ReadonlySet<string>): void {
  const timeout = headers['grpc-timeout'];
  if (typeof timeout !== 'string') return;
  const timeoutMs = parseInt(timeout, 10) * (timeoutUnitsMs[timeout.slice(-1)] ?? 0);
  if (!(timeoutMs > timerDelayMsMax)) return;
  if (streamingPaths.has(headers[':path'] ?? '')) delete headers['grpc-timeout'];
  else headers['grpc-timeout'] = `${Math.floor(timerDelayMsMax / 1000)}S`;
}

/** A gRPC message starts with a flags byte and the length of its content. */
const headerBytes = 5;

/**
 * Counts the bytes of incomplete gRPC messages across all calls of a connection, because grpc-js buffers a
 * message until it is complete. A call that exceeds the limit fails with RESOURCE_EXHAUSTED.
 */
export function boundCalls(session: ServerHttp2Session, unfinished: MemoryAccount): void {
  let connectionTotal = 0;
  const count = (bytes: number): void => {
    connectionTotal += bytes;
    unfinished.add(bytes);
  };
  session.on('stream', (stream: ServerHttp2Stream) => {
    const message = new MessageBytes();
    stream.on('data', (chunk: Buffer) => {
      const bytes = message.push(chunk);
      count(bytes);
      if (bytes <= 0 || unfinished.isFairShare(connectionTotal)) return;
      // Deferred, because Node 20 may hang if a stream is closed during a read (nodejs/node#52952).
      realTimers.immediate(() => stream.close(constants.NGHTTP2_ENHANCE_YOUR_CALM));
    });
    stream.once('close', () => count(-message.held));
  });
}

/** Tracks the message that a call is currently receiving. */
class MessageBytes {
  /** The bytes of the message that have arrived so far. */
  held = 0;
  readonly #header = Buffer.alloc(headerBytes);

  /** Consumes a chunk and returns the change in `held`. */
  push(chunk: Buffer): number {
    const before = this.held;
    for (let at = 0; at < chunk.length;) {
      const isHead = this.held < headerBytes;
      const bytes = Math.min((isHead ? headerBytes : this.#messageBytes()) - this.held, chunk.length - at);
      if (isHead) chunk.copy(this.#header, this.held, at, at + bytes);
      this.held += bytes;
      at += bytes;
      if (this.held >= headerBytes && this.held === this.#messageBytes()) this.held = 0;
    }
    return this.held - before;
  }

  #messageBytes(): number {
    return headerBytes + this.#header.readUInt32BE(1);
  }
}

/**
 * With compression, a few bytes could expand to megabytes. grpc-js rejects an encoding that it does not know,
 * and must not advertise the ones that it does.
 */
function refuseCompression(stream: ServerHttp2Stream, headers: IncomingHttpHeaders): void {
  if (headers['grpc-encoding'] !== undefined) headers['grpc-encoding'] = 'compression; send requests uncompressed';
  const respond = stream.respond.bind(stream);
  stream.respond = (sent, options) => respond({ ...sent, 'grpc-accept-encoding': 'identity' }, options);
}
