import { assert } from '../base/assert.js';
import type { DelayBounds } from '../base/backoff.js';
import { commandBytesMax, commandOpsMax, frameBytesMax } from '../base/limits.js';

/** Operations between submit and answer. Enough to fill a frame for every store several times over. */
export const inFlightOpsMax: number = 4_096;
/** Key and value bytes of those operations; bounds what one client pins in memory. */
export const inFlightBytesMax = 64 * 1024 * 1024;
/**
 * Bytes of waiting operations: key, value and waitingOpBytes. Past it the caller gets CLIENT_OVERLOADED. Room
 * for a quarter of a million small writes.
 */
export const waitingBytesMax: number = 256 * 1024 * 1024;
/** What a waiting operation takes in memory beside its key and value. */
export const waitingOpBytes = 1_024;
/** Operations that may always wait: half a frame, so that the rate of answers is still measured. */
export const waitingOpsFree: number = 64;
/**
 * An operation is refused unless its timeout exceeds the expected wait by this, or by a share of the timeout:
 * for an election, a slower store, other clients or a pause of this process.
 */
export const waitingMarginMs = 1_500;
export const waitingShareMin = 0.25;
/** Over what the rate of answers is measured while operations wait, and the half-life of older rates. */
export const answerRateIntervalMs = 100;
export const answerRateHalfLifeMs = 500;

/**
 * When answers take longer, fewer operations are kept in flight. It is less than what stores allow: an
 * operation that waits here can be refused before a store has worked for it.
 */
export const serviceTargetMs = 300;
/** How often the time of answers is compared with serviceTargetMs. */
export const serviceIntervalMs = 100;
/** Operations that are kept in flight however slow the store is, by each client: half a frame. */
export const inFlightOpsMin: number = 64;
/** Operations that are kept in flight at first. The number doubles each interval while answers are fast. */
export const inFlightOpsFirst: number = 256;
/** By how many operations the bound grows in each interval while answers come in time. */
export const inFlightGrowthOps = 32;
/** For how long the shortest time of an answer is remembered, and how many answers it takes to know it. */
export const serviceWindowMs = 1_000;
export const serviceSamplesMin = 64;
/** An operation with less time left is not sent: no answer arrives within one turn of the event loop. */
export const sendTimeMsMin = 1;

/** Attempts that a client may make at a store that refuses operations, beyond those that its answers earn. */
export const overloadTriesMax = 1_024;
/** Attempts that are added with time. */
export const overloadTriesPerSecond = 128;
/** How long a store counts as one that refuses: several times the longest retry hint. */
export const overloadMemoryMs = 5_000;

/** Operations of one frame. Larger frames make client and store work in lock-step instead of side by side. */
export const batchOpsMax = 128;
/** Operations outstanding on one stream: inFlightOps, and room for the parts of divided batches. */
export const outstandingSlotsMax = 2 ** 18;
/** The largest inFlightOps that a caller may choose. */
export const inFlightOpsLimit = 65_536;
/** A frame is closed once it holds this much; one large operation may exceed it. */
export const batchBytesTarget = 1024 * 1024;

/** An operation's whole time, retries included, when the caller names none. */
export const timeoutMsDefault = 10_000;
/** The longest timeout that a caller may name: a day. Longer ones are a mistake in units. */
export const timeoutMsMax = 24 * 60 * 60 * 1000;

/** An upper bound for the bytes that an encoded set or delete takes beside its key and value. */
export const writeFramingBytesMax = 128;
/** Slots for keys with unfinished writes, a power of two: as many as operations in flight. */
export const keyTurnSlots = 4_096;

/** Before retries: from a round to another store up to a small part of an election. */
export const retryDelays: DelayBounds = { firstMs: 10, maxMs: 250 };
/** Redirects that are followed without a pause. After more, leaders may be changing. */
export const redirectsMax = 3;
/** Between two attempts to connect to a lost store. Operations go to others meanwhile. */
export const reconnectFirstMs: number = 250;
export const reconnectMaxMs = 2_000;

/** How long one attempt to reach a store may take. */
export const connectTimeoutMs = 2_000;
/** How long a call waits for a member's connection before it tries the next. Connecting goes on. */
export const memberConnectMs = 500;
/** How long connect() waits for routes and a session when the keyspace is found. */
export const readyWaitMs = 1_000;
/** Pauses of a transaction that met another one's lock: at first about what a transaction takes. */
export const lockDelays: DelayBounds = { firstMs: 4, maxMs: 128 };
/** How long a client tries to settle the locks of a transaction. Later the stores do it. */
export const settleTimeoutMs: number = 10_000;
/** How long a client that is closed in order waits for its last transactions to be settled. */
export const settleWaitMs = 1_000;
/** Keys that are settled at a time. */
export const settledKeysMax: number = 1_024;
/** How long the records of settled transactions are gathered. */
export const forgetDelayMs = 100;
/** Keys that are deleted at a time where a range has to be read first. */
export const deletedKeysMax = 1_000;
export const routesPageMax = 4_096;
/** Shards of one page of the admin listing: a page of 10,000 shards would block the member's event loop. */
export const shardsPageMax = 1_000;
export const metadataPageMax = 256;
/** The wait for a change when the caller names none: a large replica takes minutes to copy. */
export const adminWaitMsMax = 10 * 60 * 1000;
/** Rows of a scan page when the caller names none: about one frame of small rows. */
export const scanPageRowsDefault = 1_000;
/** Results of a watch that a store may send ahead of its consumer, each of up to 256 KiB or one change. */
export const watchWindow = 8;
/** Parts of one watch that read their rows at a time; each holds a page until the consumer takes it. */
export const watchReadsMax = 16;
/** Rows of such a page. */
export const watchPageRows = 500;
export const watchKeysMax = 65_536;
/** The shortest life of a lease. Shorter ones would end with each election. */
export const leaseTtlMsMin = 1_000;
/** The longest: a day. Timers of Node.js cannot wait for more than 24 days. */
export const leaseTtlMsMax = timeoutMsMax;
/** The life of a lock that names none. It outlasts an election several times. */
export const lockTtlMsDefault = 15_000;
/** When a lease is renewed, and when it is over for its holder: the rest is for clocks that differ. */
export const leaseRenewalShare = 0.25;
export const leaseHeldShare = 0.75;
/** Entries of one lease. Each is a small write, three to four times in the lease's life. */
export const leaseEntriesMax = 10_000;
/** New entries between two early renewals of a lease that is filling up. It bounds the extra writes. */
export const leaseEarlyRenewalEntriesMin = 1_000;
/** How long the deletion of a released lease's entries is tried. Then they are left to expire. */
export const releaseTimeoutMs = 2_000;
/** Calls that may wait for one lock: each reads the whole line when it joins or moves up. */
export const lockLineMax = 1_000;

/** Keys of one batchGet or batchWrite call over all shards. */
export const batchKeysMax: number = 65_536;
/** Mutations of one atomic batchWrite: it is one command. */
export const atomicBatchKeysMax = commandOpsMax;

/** Pauses of a server that tries to open the keyspace of its clients. */
export const openDelays: DelayBounds = { firstMs: 100, maxMs: 2_000 };

/** How often a client looks for a keyspace after the call that creates it was interrupted, milliseconds. */
export const keyspaceCheckMs = 500;

assert((keyTurnSlots & (keyTurnSlots - 1)) === 0, 'the table of keys has a power of two of slots');
assert(batchBytesTarget + commandBytesMax <= frameBytesMax, 'a full frame and the largest command fit a frame');
assert(batchKeysMax >= atomicBatchKeysMax, 'an atomic batch is no larger than other batches');
assert(inFlightBytesMax >= commandBytesMax, 'the largest command may be in flight');
assert(inFlightOpsLimit + batchKeysMax <= outstandingSlotsMax, 'what may be in flight has slots');
assert(inFlightOpsMax <= inFlightOpsLimit, 'the default may be chosen');
assert(waitingBytesMax >= inFlightBytesMax, 'what may be in flight may wait');
assert(inFlightOpsMin <= inFlightOpsFirst && inFlightOpsFirst <= inFlightOpsMax, 'what is in flight first is allowed');
assert(reconnectFirstMs <= reconnectMaxMs, 'delays grow');
assert(2 * leaseRenewalShare < leaseHeldShare, 'a lease outlives a renewal that fails');
