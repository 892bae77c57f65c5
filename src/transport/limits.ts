import { assert } from '../base/assert.js';
import type { DelayBounds } from '../base/backoff.js';
import {
  commandBytesMax,
  commandOpsMax,
  frameBytesMax,
  keyBytesMax,
  tokenBytesMax,
  valueBytesMax,
} from '../base/limits.js';
import { frameItemsMax } from '../wire/limits.js';

/** Bytes that wait for one host: several frames. More messages are dropped, and Raft repeats them. */
export const outboxBytesMax = 64 * 1024 * 1024;
/** Messages that wait for one host: every shard of a large store may have one or two. */
export const outboxMessagesMax = 131_072;
/** Bytes of one envelope. More go into the next one. Leaves room for framing below frameBytesMax. */
export const envelopeBytesMax = 32 * 1024 * 1024;
/** Bytes written but not accepted by the kernel. Past it messages gather, and leave as one frame. */
export const streamBytesInFlightMax = 1024 * 1024;
/** Hosts that may be connected at a time: a cluster's stores, with room. */
export const peersMax = 1024;

/** HTTP/2's window for a client's streams and connections: a busy turn's frame need not wait for credit. */
export const flowControlWindowBytes = 4 * 1024 * 1024;
/** Streams that one client connection may have open at a time. */
export const concurrentStreamsMax = 10_000;
/**
 * Numbers in a gRPC request, tags and lengths included. It is decoded before anybody asks who sent it, and an
 * element of two bytes takes a hundred. The largest batch has some twenty numbers for each operation.
 */
export const requestNumbersMax = 32 * commandOpsMax;
/** The same in a message of a stream, as when a store names all of its replicas. */
export const streamedNumbersMax = 2 * frameItemsMax;
/** Memory for the requests of open calls, and for their answers, bytes: dozens of the largest. No streams. */
export const openRequestsBytesMax: number = 512 * 1024 * 1024;

/** How a gRPC server notices lost clients, whose event loops may stall for longer than a store's. */
export const serverKeepaliveTimeMs = 1_000;
export const serverKeepaliveTimeoutMs = 3_000;
/** After this many keepalive intervals without a byte, the server destroys the socket of a gRPC client. */
export const serverSilentIntervalsMax = 6;

/** First and longest wait between two attempts to connect. It doubles each time, with jitter. */
export const reconnectDelays: DelayBounds = { firstMs: 50, maxMs: 500 };
/** Wait after a refused hello: a wrong cluster or version does not heal by itself within seconds. */
export const refusedRetryMs = 5_000;
/** From the first byte to the other side's hello. */
export const handshakeTimeoutMs = 2_000;
/** How long a connection may wait for its TLS handshake to begin, when very many come at once. */
export const handshakeWaitMsMax = 1_000;
/** How often a server looks whether keys were revoked. */
export const revocationCheckMs = 1_000;
/** Connections that have not told yet what they are. Past it the oldest is closed. */
export const unknownConnectionsMax = 1_024;
/** Certificates from a server's own to an authority that vouches for it. */
export const certificateChainMax = 5;
/** File descriptors that clients may not use: this share of the process's, and at least this many. */
export const descriptorsKeptShare = 0.25;
export const descriptorsKeptMin = 64;
/** Wait between two log lines that say that connections are refused because descriptors are scarce. */
export const refusalLogMs = 60_000;
/** The first frame on a connection, whose sender is not known yet: a hello, or the head of a snapshot. */
export const firstFrameBytesMax = 1024 * 1024;
/** A frame of a client without certificate or accepted token, of which a store may have thousands. */
export const unauthenticatedFrameBytesMax = 4 * 1024;

/** How one end of a connection notices that the other is lost, and how large the first frame may be. */
export interface Pace {
  /** Each end sends something at least every two intervals. */
  readonly intervalMs: number;
  /** After so many intervals without a byte the other end is lost. */
  readonly silentIntervalsMax: number;
  readonly firstFrameBytesMax: number;
}

/** Between hosts: 0.7 s, below any election timeout. */
export const hostPace: Pace = { intervalMs: 100, silentIntervalsMax: 7, firstFrameBytesMax };
/** The longest time until a silence between hosts is noticed. */
export const silenceNoticedMs = hostPace.intervalMs * (hostPace.silentIntervalsMax + 1);
/** What a store allows its clients: 4 s. There are thousands, and their event loops may stall for longer. */
export const clientPace: Pace = { intervalMs: 500, silentIntervalsMax: 8, firstFrameBytesMax: frameBytesMax };
/** The same for a client that has yet to show a token. */
export const unauthenticatedPace: Pace = { ...clientPace, firstFrameBytesMax: unauthenticatedFrameBytesMax };
/** What a client allows a store: 1.5 to 2 s, when other replicas lead. */
export const storePace: Pace = { ...clientPace, silentIntervalsMax: 3 };

/** Bytes of clients' unfinished frames, over all connections: two of the largest, or thousands. */
export const unfinishedBytesMax: number = 256 * 1024 * 1024;
/** Connections to the metrics port, where a few programs ask from time to time. */
export const metricsConnectionsMax = 256;
/** How long a handshake, a request's head or a whole request may take to arrive over HTTP. */
export const httpRequestMsMax = 5_000;
/** Requests that a connection of HTTP/2 may have open. Its client makes further ones wait. */
export const httpStreamsMax = 256;
/** The interval at which an HTTP/2 connection of the Deno KV port is checked. */
export const httpCheckIntervalMs = 1_000;
/** After this many checks without a byte its client is pinged, and after the second number it is dropped. */
export const httpSilentChecksBeforePing = 15;
export const httpSilentChecksMax = 45;
/** After such a silence the system asks whether a client is still there. Some seconds later it is gone. */
export const clientKeepaliveMs = 60_000;
/** An ended connection is kept this long, so that its last bytes arrive, as the reason of a refusal. */
export const lingerMs = 1_000;

/** A chunk larger than this is refused. Holds the largest row with its framing. */
export const snapshotChunkBytesMax = 9 * 1024 * 1024;
/** Bytes of chunks that were sent and not yet acknowledged as staged. A single chunk may always be sent. */
export const snapshotWindowBytes = 4 * 1024 * 1024;
/** Default of the rate at which a host sends snapshots, all receivers together. */
export const snapshotBytesPerSecondDefault = 64 * 1024 * 1024;
/** How much may leave at once after a pause, in milliseconds of the rate. */
export const snapshotBurstMs = 20;
/** A snapshot stream without progress for this long is broken. */
export const snapshotIdleTimeoutMs = 30_000;
/** How long a sender with a broken stream waits for the receiver, its view of the shard open. */
export const snapshotResumeWaitMs = 20_000;
/** How often it checks whether the receiver is connected. */
export const snapshotResumePauseMs = 200;
/** After this many streams in a row without any progress the sender gives up. */
export const snapshotResumesFruitlessMax = 4;
/** How long the receiver keeps its part of a snapshot whose stream broke, so that it can go on. */
export const snapshotParkedMs = 30_000;
/** So many are kept; then the oldest goes. Fewer than are received at a time, so that others can come. */
export const snapshotsParkedMax = 2;
/** Characters of a failure's text that is sent to the other side. */
export const failureTextMax = 500;

/** A stopping server waits this long for calls in progress, then cuts them. */
export const serverCloseGraceMs = 1_000;

assert(commandBytesMax + valueBytesMax <= envelopeBytesMax, 'an envelope fits the largest command plus one value');
assert(envelopeBytesMax * 2 <= frameBytesMax, 'an envelope of the largest size, one message over, fits a frame');
assert(envelopeBytesMax <= outboxBytesMax, 'the outbox holds at least one envelope');
assert(valueBytesMax + keyBytesMax < snapshotChunkBytesMax, 'the largest row fits a chunk');
assert(snapshotChunkBytesMax < frameBytesMax, 'a chunk fits a frame');
assert(snapshotResumeWaitMs + handshakeTimeoutMs < snapshotParkedMs, 'a partial snapshot outlasts the sender wait');
assert(2 * hostPace.intervalMs < silenceNoticedMs / 3, 'the silence timeout tolerates late pings');
assert(firstFrameBytesMax > 4 * keyBytesMax && firstFrameBytesMax <= frameBytesMax, 'a shard with its bounds fits');
assert(unauthenticatedFrameBytesMax > 2 * tokenBytesMax, 'a token fits with its framing');
assert(handshakeWaitMsMax * 2 <= handshakeTimeoutMs, 'a queued connection has time for its handshake');
assert(frameBytesMax * 2 <= unfinishedBytesMax, 'the largest frame fits beside a second one');
assert(
  serverSilentIntervalsMax * serverKeepaliveTimeMs > serverKeepaliveTimeMs + serverKeepaliveTimeoutMs,
  'a client has the whole keepalive timeout to acknowledge a ping',
);
assert(reconnectDelays.maxMs * 2 <= refusedRetryMs, 'waits grow');
