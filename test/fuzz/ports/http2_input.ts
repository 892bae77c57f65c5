import type { Prng } from '../../../src/base/prng.js';
import { frameMessage } from '../../../src/net/rpc/grpc_format.js';
import { pick } from './packets.js';

/* Generates HTTP/2 frames (RFC 9113) without a library, because a library refuses to send most of them. */

export type HeaderList = Record<string, string>;
export interface Message {
  readonly headers: HeaderList;
  readonly body: Buffer;
}

const types = { data: 0, headers: 1, priority: 2, reset: 3, settings: 4, ping: 6, goaway: 7, window: 8, more: 9 };
const flags = { endStream: 1, ack: 1, endHeaders: 4 };
const frameBytesMax = 16_384;
const floodStreams = 300;
const errorCodes = [0, 1, 2, 7, 8, 8, 8, 11, 2 ** 32 - 1];

function frame(type: number, flag: number, stream: number, payload: Buffer = Buffer.alloc(0)): Buffer {
  const head = Buffer.alloc(9);
  head.writeUIntBE(payload.length, 0, 3);
  head.set([type, flag], 3);
  head.writeUInt32BE(stream, 5);
  return Buffer.concat([head, payload]);
}

function words(...numbers: number[]): Buffer {
  const bytes = Buffer.alloc(4 * numbers.length);
  for (const [i, number] of numbers.entries()) bytes.writeUInt32BE(number, 4 * i);
  return bytes;
}

/** Encodes a string literal of HPACK (RFC 7541 §5.2). */
function literal(text: string): Buffer {
  const length = [Math.min(text.length, 127)];
  if (text.length >= 127) {
    let rest = text.length - 127;
    for (; rest > 127; rest >>>= 7) length.push((rest & 127) | 128);
    length.push(rest);
  }
  return Buffer.concat([Buffer.from(length), Buffer.from(text, 'latin1')]);
}

function headerBlock(headers: HeaderList): Buffer {
  return Buffer.concat(
    Object.entries(headers).flatMap(([name, value]) => [Buffer.of(0), literal(name), literal(value)]),
  );
}

function headersFrame(stream: number, headers: HeaderList, isLast = false): Buffer {
  return frame(types.headers, flags.endHeaders | (isLast ? flags.endStream : 0), stream, headerBlock(headers));
}

export const emptySettings = frame(types.settings, 0, 0);

/** Returns the frames of one message. Some messages lack their end, or are reset at any point. */
function streamFrames(prng: Prng, stream: number, { headers, body }: Message, trailers: HeaderList): Buffer[] {
  const block = headerBlock(headers);
  const cut = prng.int(0, block.length);
  const continued = Buffer.concat([
    frame(types.headers, 0, stream, block.subarray(0, cut)),
    frame(types.more, flags.endHeaders, stream, block.subarray(cut)),
  ]);
  const frames = [prng.chance(0.1) ? continued : headersFrame(stream, headers, prng.chance(0.1))];
  for (let at = 0, bytes = 0; at < body.length; at += bytes) {
    bytes = prng.chance(0.7) ? frameBytesMax : prng.int(1, 64);
    frames.push(frame(types.data, 0, stream, body.subarray(at, at + bytes)));
  }
  const ends = [[frame(types.data, flags.endStream, stream)], [headersFrame(stream, trailers, true)], []];
  frames.push(...pick(prng, ends));
  if (prng.chance(0.4)) {
    const at = prng.int(1, frames.length);
    frames.splice(at, prng.chance(0.8) ? Infinity : 0, frame(types.reset, 0, stream, words(pick(prng, errorCodes))));
  }
  return frames;
}

function controlFrame(prng: Prng): Buffer {
  const stream = pick(prng, [0, 0, 0, 1, 1, 2, 3, 99]);
  const number = pick(prng, [0, 1, 100, 16_384, 2 ** 24, 2 ** 31 - 1, 2 ** 32 - 1]);
  return pick(prng, [
    frame(types.ping, prng.int(0, 1), 0, words(1, 2)),
    frame(types.settings, flags.ack, 0),
    frame(types.settings, 0, 0, Buffer.concat([Buffer.of(0, prng.int(1, 9)), words(number)])),
    frame(types.window, 0, stream, words(number)),
    frame(types.goaway, 0, 0, words(pick(prng, [0, 1, 2 ** 31 - 1]), pick(prng, errorCodes))),
    frame(types.priority, 0, stream, Buffer.concat([words(pick(prng, [0, 1, 3])), Buffer.of(16)])),
    frame(types.reset, 0, stream, words(pick(prng, errorCodes))),
    frame(prng.int(0, 12), prng.int(0, 255), stream, Buffer.alloc(prng.int(0, 12), prng.int(0, 255))),
  ]);
}

/** Merges the streams' frames in a random order that keeps the order within each, and adds control frames. */
function interleave(prng: Prng, streams: Buffer[][]): Buffer[] {
  const frames: Buffer[] = [];
  // Streams must open in the order of their ids.
  for (let opened = 0; streams.some((stream) => stream.length > 0);) {
    const index = prng.int(0, Math.min(opened, streams.length - 1));
    if (index === opened) opened++;
    frames.push(...(streams[index]?.splice(0, prng.int(1, 3)) ?? []));
    if (prng.chance(0.08)) frames.push(controlFrame(prng));
  }
  // The nghttp2 of Node.js 20 aborts on a frame of the wrong size, if a callback has just ended the session.
  if (prng.chance(0.25)) frames.push(frame(types.ping, 0, 0, words(1)));
  return frames;
}

const oddHeaders: readonly HeaderList[] = [
  { ':method': 'GET' },
  { ':method': 'HEAD' },
  { ':method': 'CONNECT' },
  { ':path': '/' },
  { ':path': '/__proto__' },
  { 'content-type': 'text/plain' },
  { 'content-length': '1' },
  { 'grpc-encoding': 'gzip' },
  { 'grpc-timeout': '1n' },
  { 'grpc-timeout': 'soon' },
  { 'grpc-timeout': '99999999H' },
  { 'grpc-status': 'x', 'grpc-message': '%' },
  { 'key-bin': '*' },
  { authorization: 'Bearer \xff' },
  { expect: '100-continue' },
  { Upper: 'case' },
  { long: 'x'.repeat(9_000) },
];

/** Returns the message, sometimes with a header that its receiver rejects. */
export function withOddHeaders(prng: Prng, { headers, body }: Message): Message {
  return { headers: prng.chance(0.35) ? { ...headers, ...pick(prng, oddHeaders) } : headers, body };
}

/** Returns everything that a client sends on one connection. */
export function http2Requests(prng: Prng, makeRequest: () => Message): Buffer[] {
  const start = [Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n'), emptySettings];
  const request = (): Message => {
    const { headers, body } = makeRequest();
    const pseudoHeaders = { ':method': 'POST', ':scheme': 'http', ':authority': 'localhost', ':path': '/' };
    return withOddHeaders(prng, { headers: { ...pseudoHeaders, ...headers }, body });
  };
  if (prng.chance(0.03)) {
    const { headers } = request();
    const cancelled = (stream: number): Buffer =>
      Buffer.concat([headersFrame(stream, headers), frame(types.reset, 0, stream, words(8))]);
    return [...start, Buffer.concat(Array.from({ length: floodStreams }, (_, i) => cancelled(2 * i + 1)))];
  }
  const streams = Array.from({ length: prng.int(1, 6) }, (_, i) =>
    streamFrames(prng, 2 * i + 1, request(), { a: 'b' }),
  );
  return [...start, ...interleave(prng, streams)];
}

/** Returns what a server sends in response to the first gRPC calls of a connection. */
export function grpcResponses(prng: Prng, calls: number, makeReply: () => Buffer): Buffer[] {
  const streams = Array.from({ length: calls }, (_, i) => {
    const headers = { ':status': pick(prng, ['200', '200', '200', '100', '404']), 'content-type': 'application/grpc' };
    const body = Buffer.concat(Array.from({ length: pick(prng, [0, 1, 1, 1, 3]) }, () => frameMessage(makeReply())));
    const trailers = { 'grpc-status': pick(prng, ['0', '0', '0', '12', '14', '-1']), 'grpc-message': '%ff%' };
    return streamFrames(prng, 2 * i + 1, withOddHeaders(prng, { headers, body }), trailers);
  });
  return interleave(prng, streams);
}
