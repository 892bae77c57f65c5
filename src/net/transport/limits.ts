import { assert } from '../../base/assert.js';
import type { DelayBounds } from '../../base/backoff.js';
import {
  commandBytesMax,
  commandOpsMax,
  frameBytesMax,
  keyBytesMax,
  tokenBytesMax,
  valueBytesMax,
} from '../../base/limits.js';
import { receiveWindowBytes } from '../rpc/limits.js';
import { frameItemsMax } from '../wire/limits.js';

/**
 * The bytes queued for one host, enough for several frames. Excess messages are dropped, and Raft resends
 * them.
 */
export const outboxBytesMax: number = frameBytesMax;
/** The messages queued for one host. It allows one or two for every shard of a large store. */
export const outboxMessagesMax = 131_072;
/** The size at which a new envelope is started. It leaves space for framing below frameBytesMax. */
export const envelopeBytesMax: number = frameBytesMax / 2;
/** The bytes written but not yet accepted by the kernel. Above this limit, messages wait in the outbox. */
export const streamBytesInFlightMax = 1024 * 1024;
/** The hosts that may be connected concurrently. It exceeds the number of stores in a cluster. */
export const peersMax = 1024;

/** Streams that one client connection may have open at a time. */
export const concurrentStreamsMax = 10_000;
/**
 * The maximum number of varints in a gRPC request, including tags and lengths. A two-byte element can expand
 * to hundreds of bytes. The largest batch has about twenty varints per operation.
 */
export const requestNumbersMax = 32 * commandOpsMax;
/** The maximum number of varints in a streamed message, such as a store's report of all its replicas. */
export const streamedNumbersMax = 2 * frameItemsMax;
/** The size of a gRPC request. It holds the largest atomic write of the gateway, with its framing. */
export const grpcRequestBytesMax: number = 96 * 1024 * 1024;

/** The size of a request to the health and reflection services, which need no token and take only names. */
export const builtInRequestBytesMax: number = 64 * 1024;

/**
 * A decoded request is measured in elements. An element takes `bytes` of memory, and covers one message with
 * this many strings and varints, as in a mutation. Messages count at every level.
 */
export const elementSize = { bytes: 512, strings: 2, numbers: 12 } as const;

export interface RequestBounds {
  readonly bytesMax: number;
  readonly elementsMax: number;
  readonly numbersMax: number;
}
/** The bounds of a service that has none of its own. A nested message takes at least two varints. */
export const usualRequestBounds: Readonly<Record<'single' | 'streamed', RequestBounds>> = {
  single: { bytesMax: frameBytesMax, elementsMax: requestNumbersMax / 2, numbersMax: requestNumbersMax },
  streamed: { bytesMax: frameBytesMax, elementsMax: streamedNumbersMax / 2, numbersMax: streamedNumbersMax },
};
/** An atomic write has up to 131,072 mutations of 12 varints, as many checks of 6, and 1,000 messages. */
export const gatewayRequestBounds: RequestBounds = {
  bytesMax: grpcRequestBytesMax,
  elementsMax: 2 * 131_072 + 1_024,
  numbersMax: 20 * 131_072,
};
/** The frequent calls of the gateway, which bypass grpc-js if they are small. */
export const gatewayDirectMethods: readonly string[] = ['get', 'put', 'delete', 'increment', 'write'];
/**
 * The memory for the requests of open gRPC calls, and separately for their responses, unless the server has
 * its own accounts. It holds dozens of the largest messages.
 */
export const openRequestsBytesDefault: number = 512 * 1024 * 1024;
/** The constants of stream_requests.ts, which charges the requests of streaming calls to that account. */
export const streamRequestLimits = Object.freeze({
  /** Windows become narrow once unread requests have this share. Credit that was granted earlier still arrives. */
  pressureShare: 1 / 8,
  /** The default of HTTP/2, with which any new connection begins. */
  narrowWindowBytes: 65_535,
  /** The objects of a buffered chunk or message, which may have only a few bytes. */
  bufferOverheadBytes: 384,
  /** This much of the objects of a decoded request belongs to the fixed cost of its stream. */
  unchargedObjectBytes: 16 * 1024,
  /** A stream that holds no more is never reset, because that would free too little. */
  sparedBytes: 1024,
});
/** A response up to this size is sent even without free memory, because its call already takes more. */
export const smallResponseBytesMax = 1024;

/** The gRPC server pings each client at this interval, so a live client is never silent for longer. */
export const serverKeepaliveTimeMs = 1_000;
/** After this many keepalive intervals without a byte, the server destroys the socket of a gRPC client. */
export const serverSilentIntervalsMax = 4;
/** A client may be silent for one more interval for each such amount that is on its way to it: 0.5 Mbit/s. */
export const slowLinkBytesPerInterval: number = 64 * 1024;
/** That extension covers a window of receiveWindowBytes, after which a client must grant more. */
export const transferIntervalsMax: number = receiveWindowBytes / slowLinkBytesPerInterval;
/**
 * The time in which a client that keeps sending must acknowledge a ping. It is long, because grpc-js also
 * counts the server's own stalls, and the time that the ping and its acknowledgement wait behind data.
 */
export const serverKeepaliveTimeoutMs = 300_000;

/** The streams that a client may reset in a burst, and per second afterwards. */
interface ResetLimits {
  readonly streamResetBurst: number;
  readonly streamResetRate: number;
}
/** A client may cancel all of its streams at once. The rate stays finite, because each reset costs CPU time. */
export const resetLimits: ResetLimits = { streamResetBurst: 2 * concurrentStreamsMax, streamResetRate: 1_000 };
/** The share of the burst that is kept for resets which the server does not see. */
export const resetReserveShare = 0.25;

/** The initial and maximum backoff between connection attempts. The delay doubles each time, with jitter. */
export const reconnectDelays: DelayBounds = { firstMs: 50, maxMs: 500 };
/** The backoff after a rejected hello. A wrong cluster id or version is unlikely to be fixed within seconds. */
export const rejectedRetryMs: number = 10 * reconnectDelays.maxMs;
/** The time allowed from the start of a connection until the peer's hello arrives. */
export const handshakeTimeoutMs = 2_000;
/** How long a connection may be queued for its TLS handshake during a burst of connections. */
export const handshakeWaitMsMax: number = handshakeTimeoutMs / 2;
/** The interval at which a server checks for newly revoked keys. */
export const revocationCheckMs = 1_000;
/** The connections whose protocol is not yet known. Above this limit, the oldest one is closed. */
export const unknownConnectionsMax = 1_024;
/** The maximum length of the chain from a server's certificate to a trusted CA. */
export const certificateChainMax = 5;
/** The file descriptors that clients may not use, as a fraction of the process limit and as a minimum count. */
export const descriptorsReservedShare = 0.25;
export const descriptorsReservedMin = 64;
/** The size limit for the first frame from an unidentified host, which is a hello or a snapshot header. */
export const firstFrameBytesMax = 1024 * 1024;
/** The frame size limit for a client without a certificate or valid token. A store may have thousands of them. */
export const unauthenticatedFrameBytesMax = 4 * 1024;

/** The keepalive settings and the initial frame size limit for one end of a connection. */
export interface KeepaliveSettings {
  /** Each end sends something at least every two intervals. */
  readonly intervalMs: number;
  /** The peer is considered disconnected after this many intervals without a byte. */
  readonly silentIntervalsMax: number;
  readonly firstFrameBytesMax: number;
}

/** Hosts time out after 0.7 s, which is shorter than any election timeout. */
export const hostKeepalive: KeepaliveSettings = { intervalMs: 100, silentIntervalsMax: 7, firstFrameBytesMax };
/** The maximum time that a host needs to detect a silent peer. */
export const silenceNoticedMs = hostKeepalive.intervalMs * (hostKeepalive.silentIntervalsMax + 1);
/** A store times out its clients after 4 s. It has thousands, and their event loops may stall for longer. */
export const clientKeepalive: KeepaliveSettings = {
  intervalMs: 500,
  silentIntervalsMax: 8,
  firstFrameBytesMax: frameBytesMax,
};
/** The settings for a client that has not presented a token yet. */
export const unauthenticatedKeepalive: KeepaliveSettings = {
  ...clientKeepalive,
  firstFrameBytesMax: unauthenticatedFrameBytesMax,
};
/** A client times out a store after 1.5 to 2 s, by which time other replicas have become leaders. */
export const storeKeepalive: KeepaliveSettings = { ...clientKeepalive, silentIntervalsMax: 3 };

/**
 * The memory for incomplete frames across all connections, and again for incomplete gRPC messages unless the
 * server has its own account. It holds at least two of the largest.
 */
export const unfinishedBytesMax: number = 4 * frameBytesMax;
/** The connections to the metrics port, which only a few scrapers use. */
export const metricsConnectionsMax = 256;
/** The timeout for a TLS handshake, the request headers or a complete request on an HTTP port. */
export const httpRequestMsMax = 5_000;
/** How long an HTTP/1.1 response may make no progress. An idle watch of Deno KV sends keepalives sooner. */
export const httpStalledMsMax = 60_000;
/** The concurrent requests on one HTTP/2 connection. The client queues any further ones. */
export const httpStreamsMax = 256;
/** That limit doubles, up to this maximum, whenever long-lived responses take more than this share of it. */
export const httpStreamsGrowth = { longLivedShare: 0.25, streamsMax: 4_096 } as const;
/** The interval at which an HTTP/2 connection of the Deno KV port is checked. */
export const httpCheckIntervalMs = 1_000;
/** The consecutive checks without a byte after which a client is pinged, and after which it is disconnected. */
export const httpSilentChecksBeforePing = 15;
export const httpSilentChecksMax = 45;
/** The idle time after which TCP keepalive probes start. A dead client is detected some seconds later. */
export const clientKeepaliveMs = 60_000;
/** The interval at which a TLS connection with unsent bytes is checked for a reset that Node.js has missed. */
export const lostWriteCheckMs = 2_000;
/** How long a closing connection is kept so that its last bytes, such as a rejection reason, are delivered. */
export const lingerMs = 1_000;

/** Larger chunks are rejected. The limit fits the largest row with its framing. */
export const snapshotChunkBytesMax = 9 * 1024 * 1024;
/** Bytes of chunks that were sent and not yet acknowledged as staged. A single chunk may always be sent. */
export const snapshotWindowBytes = 4 * 1024 * 1024;
/** The default rate limit for all outgoing snapshots of a host combined. */
export const snapshotBytesPerSecondDefault = 64 * 1024 * 1024;
/** The burst allowed after an idle period, expressed as milliseconds at the configured rate. */
export const snapshotBurstMs = 20;
/** The constants of snapshot_pace.ts, for the snapshots that yield to callers. */
export const snapshotPace = Object.freeze({
  intervalMs: 250,
  /** The floor, which lets every copy end, and the rate at which copies begin under load. */
  bytesPerSecondMin: 8 * 1024 * 1024,
  firstBytesPerSecond: 32 * 1024 * 1024,
  /** A delay is too long above this multiple of its usual value, plus the slack. */
  delayFactor: 2,
  slackMs: 3,
  /** The changes of the rate in one interval. */
  decrease: 0.75,
  increase: 1.03,
  increaseBytesPerSecond: 3 * 1024 * 1024,
  /** That step is at most this share of the rate, or of the first rate if that is higher. */
  increaseShareMax: 0.06,
  /** A host is idle after this long without a request, and calm after this long without a copy. */
  idleMs: 1_000,
  calmMs: 5_000,
  /** The intervals from which a usual delay is computed. */
  samplesMin: 8,
  samplesMax: 80,
});
/** A snapshot stream fails if it makes no progress for this long. */
export const snapshotIdleTimeoutMs = 30_000;
/** How long a sender keeps its view of the shard open while it waits for the receiver to reconnect. */
export const snapshotResumeWaitMs = 20_000;
/** The interval at which the waiting sender checks whether the receiver is connected. */
export const snapshotResumePauseMs = 200;
/** The sender aborts after this many consecutive streams without progress. */
export const snapshotResumesWithoutProgressMax = 4;
/** How long the receiver keeps a partial snapshot so that the transfer can resume. */
export const snapshotParkedMs: number = snapshotResumeWaitMs + 5 * handshakeTimeoutMs;
/**
 * The partial snapshots that are kept before the oldest is dropped. It is below the limit on concurrent
 * incoming snapshots, so that new transfers can still start.
 */
export const snapshotsParkedMax = 2;
/** The maximum length of an error message that is sent to the peer. */
export const failureTextMax = 500;

/** A stopping server waits this long for calls in progress, then aborts them. */
export const serverCloseGraceMs = 1_000;

assert(commandBytesMax + valueBytesMax <= envelopeBytesMax, 'an envelope fits the largest command plus one value');
assert(valueBytesMax + keyBytesMax < snapshotChunkBytesMax, 'the largest row fits a chunk');
assert(snapshotChunkBytesMax < frameBytesMax, 'a chunk fits a frame');
assert(2 * hostKeepalive.intervalMs < silenceNoticedMs / 3, 'the silence timeout tolerates late pings');
assert(firstFrameBytesMax > 4 * keyBytesMax && firstFrameBytesMax <= frameBytesMax, 'a shard with its bounds fits');
assert(unauthenticatedFrameBytesMax > 2 * tokenBytesMax, 'a token fits with its framing');
assert(grpcRequestBytesMax * 2 <= unfinishedBytesMax, 'the largest request fits beside a second one');
