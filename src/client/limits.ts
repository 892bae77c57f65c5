import { assert } from '../base/assert.js';
import type { DelayBounds } from '../base/backoff.js';
import { commandBytesMax, commandOpsMax, frameBytesMax, reservationMs } from '../base/limits.js';

/** The default limit on operations in flight. It is enough to fill several frames for every store. */
export const inFlightOpsMax: number = 4_096;
/** The default limit on the key and value bytes in flight. It bounds the memory that one client pins. */
export const inFlightBytesMax = 64 * 1024 * 1024;
/**
 * The default limit on queued bytes, counting key, value and waitingOpBytes. Above it, the caller gets
 * CLIENT_OVERLOADED. It allows about 250,000 small writes.
 */
export const waitingBytesMax: number = 256 * 1024 * 1024;
/** The memory overhead of a queued operation, excluding its key and value. */
export const waitingOpBytes = 1_024;
/** This many operations (half a frame), and this many transactions for one key, may always wait. */
export const waitingOpsMin: number = 64;
export const waitingForKeyMin = 8;
/** An overloaded queue refuses a call that would wait for this time, or for this share of its timeout. */
export const waitingMsMax = 100;
export const waitingShareMax = 0.1;
/** It drops a call that has waited for this multiple, such as one that it accepted before the overload. */
export const waitingDropFactor = 5;
/** An overloaded queue has been growing for at least this share of a call's timeout (load_shedder.ts). */
export const overloadTimeoutShare = 0.2;
/**
 * Growth in this many intervals suffices once this many calls are unserved, or more for a timeout above the
 * default. Accepting them at such a rate saturates the process, which then cannot renew its locks.
 */
export const flood = { intervals: 4, calls: 110_000 } as const;
/** The growth must exceed this share of the served calls, so that a few failing calls do not count. */
export const overloadGrowthShareMin = 1 / 32;
/** While no call is served, this many must fail before that counts as growth. */
export const overloadDropsMin = 16;
/** How often the growth and the service rate are sampled, and the half-life of old samples of the rate. */
export const overloadIntervalMs = 100;
export const serviceRateHalfLifeMs = 250;
/** An overload ends after this time without growth. */
export const overloadGapMs = 1_000;
/**
 * The refusals of one iteration of the event loop that get an error object and a promise of their own. The others
 * share the last ones, because creating them would be most of the cost of a refusal.
 */
export const refusalErrorsMax = 16;

/**
 * The latency target. Above it, the client reduces the operations in flight. It is lower than the stores'
 * target, because an operation that is queued here can be rejected before a store has spent work on it.
 */
export const serviceTargetMs = 300;
/** For a distant store, the target is instead this multiple of its latency without load. */
export const serviceBaseFactor = 1.5;
/**
 * A shard or store holds at most this multiple of the slots or bytes that are still free. One that does not
 * respond thus leaves a fifth to the others.
 */
export const heldPerFreeMax = 4;
/**
 * The writes that are numbered for a shard since its oldest unfinished one. A shard of any release remembers
 * 4,096. The rest is for renewals and the steps of commits, which cannot wait.
 */
export const sequenceSpanMax = 3_072;
/** How often the latency is compared with serviceTargetMs. */
export const serviceIntervalMs = 100;
/** The minimum in-flight window for each store (half a frame), however slow the store is. */
export const inFlightOpsMin: number = 64;
/** The initial in-flight window. It doubles in each interval while responses are fast (slow start). */
export const inFlightOpsInitial: number = 256;
/** The additive increase of the window in each interval while the latency target is met. */
export const inFlightGrowthOps = 32;
/** How long the minimum latency is remembered, and how many samples are needed to trust it. */
export const serviceWindowMs = 1_000;
export const serviceSamplesMin = 64;
/** An operation with less time left is not sent, because no response can arrive that quickly. */
export const sendTimeMsMin = 1;

/** The retry budget for an overloaded store: the attempts allowed beyond those that successes earn. */
export const overloadTriesMax = 1_024;
/** The rate at which the retry budget refills over time. */
export const overloadTriesPerSecond = 128;
/** How long a store counts as overloaded after a rejection. It is several times the longest retry delay. */
export const overloadMemoryMs = 5_000;

/** The maximum operations per frame. Larger frames make client and store alternate instead of overlap. */
export const batchOpsMax = 128;
/** The maximum outstanding operations per stream: inFlightOps, plus slots for the parts of split batches. */
export const outstandingSlotsMax = 2 ** 18;
/** The use count of a slot starts again after this one, so that the ids of operations stay below 2^53. */
export const slotUsesMax: number = 2 ** 53 / outstandingSlotsMax - 1;
/** The largest inFlightOps that a caller may choose. */
export const inFlightOpsLimit = 65_536;
/** A frame is sent once it reaches this size. One large operation may exceed it. */
export const batchBytesTarget = 1024 * 1024;

/** The default timeout of an operation, including retries. */
export const timeoutMsDefault = 10_000;
/** The longest timeout, staleness bound or lease TTL: one day. More is most likely a mistake in units. */
export const timeoutMsMax = 24 * 60 * 60 * 1000;

/** An upper bound for the encoding overhead of a mutation or check, excluding its key and value. */
export const writeFramingBytesMax = 128;
/** The initial size of the hash table of per-key write queues. It is a power of two. */
export const keyQueueSlots: number = inFlightOpsMax;

/** The retry backoff, from about one round trip up to a small fraction of an election. */
export const retryDelays: DelayBounds = { firstMs: 10, maxMs: 250 };
/** How long placement must contradict a cached route before it wins. It lags far less behind the stores. */
export const routeDisputeMs = 2_000;
/** The number of redirects followed without backoff. More than that suggests that the leader is changing. */
export const redirectsMax = 3;
/**
 * How long an operation waits at a store before it is retried at the shard's new leader. After a leadership
 * transfer the old leader responds sooner, and its response is better than a retry, because it is certain.
 */
export const strandedOperationMs = 250;
/** How often a group commit that waits for its locks asks whether their shards are silent. */
export const shardCheckMs = 100;
/** A shard is silent after this time, plus twice its latency. It is above a round trip between continents. */
export const shardSilenceMs = 500;
/** The rows that one ordered read of several keys retains. Its caller reads the remaining keys later. */
export const orderedReadBytesMax: number = 4 * 1024 * 1024;
/** The backoff between attempts to reconnect to a store. Meanwhile, operations go to other stores. */
export const reconnectFirstMs: number = 250;
export const reconnectMaxMs = 2_000;

/** How often the round trip to a store is measured while its replicas are candidates for reads. */
export const roundTripProbeMs = 1_000;
/** The round trip of a store is the minimum of this many probes. */
export const roundTripSamples = 3;
/** Stores whose round trips differ by less than this share, plus this time, are equally near. */
export const nearShare = 0.25;
export const nearMs = 2;
/** A store in the client's locality is preferred until another one responds faster by this much. */
export const localPreferenceMs = 100;
/**
 * A follower or stale read moves to another replica after waiting this long. It is above the two round trips
 * between continents that a read index can take.
 */
export const replicaStallMs = 500;
/** A read that times out sooner than this says more about its timeout than about its replica. */
export const replicaTimeoutMsMin = 200;
/** How long reads avoid a replica that has stalled. */
export const replicaAvoidedMs = 5_000;

/** How long a call waits to connect to a member before it tries the next. The connection attempt continues. */
export const memberConnectMs = 500;
/** How long a client looks for a member that can confirm the keyspace of a name. */
export const confirmedLookupMs = 2_000;
/** How long connect() waits for routes and a session after it has found the keyspace. */
export const readyWaitMs = 1_000;
/** The backoff after a lock conflict. The first delay is about the duration of a transaction. */
export const lockDelays: DelayBounds = { firstMs: 4, maxMs: 128 };
/** A two-phase commit reserves its keys after this many attempts have hit a lock. */
export const conflictsBeforeReserving = 2;
/** The keys that one transaction may change, and also those that it may read outside of ranges. */
export const transactionKeysMax = 131_072;
/** The keys and values that one transaction may write: 64 MiB of values, and room for their keys. */
export const transactionBytesMax = 80 * 1024 * 1024;
/** The values that one transaction may read by key. They stay in memory until it ends. */
export const transactionReadBytesMax = 256 * 1024 * 1024;
/** Up to this many new writes are inserted into a transaction's sorted write buffer. More cause a full sort. */
export const sortedInsertionsMax = 1_024;
/** An estimate of the objects of a buffered mutation that could not be combined with the previous one. */
export const chainedMutationBytes = 400;
/** The lists and counts of one transaction. Their entries are not limited. */
export const transactionRangesMax = 4_096;
/** The ranges that are validated or released concurrently. */
export const validatedRangesMax = 16;
/** The size of one step of a large transaction. A store applies it in a few milliseconds. */
export const preparedKeysMax = 512;
export const preparedBytesMax = 1024 * 1024;
/** The steps that a large transaction has in flight. Other writes queue behind at most this many. */
export const largePreparesMax = 4;
/** The lock lifetime that a large transaction adds for its work: many times what a loaded cluster needs. */
export const lifetimeMsPerKey = 0.25;
export const lifetimeMsPerScannedKey = 0.05;
export const lifetimeMsPerByte = 400 / (1024 * 1024);
/** How often a reservation is renewed. It survives two late renewals. */
export const reservationRenewalMs = reservationMs / 4;
/** How long a transaction without a reservation may keep the client's other transactions waiting. */
export const localHoldMsMax = 1_000;
/** How often the deadlines of waiting transactions and of running callbacks are checked. */
export const transactionCheckMs = 50;
/** How long after its deadline a callback may wait for a read, which normally fails with a better error. */
export const callbackGraceMs = 1_000;
/** Maximum transactions that may wait for keys in one client. */
export const waitingTransactionsMax = 250_000;
/** A transaction also backs off after this many conflicts with other clients despite its reservations. */
export const conflictsWithoutBackoffMax = 2;
/** A retry fetches the keys of its last attempt in one round trip, unless there are more than this. */
export const prefetchedKeysMax = 64;
/** A second attempt reuses the counts of the first, unless there are more than this. */
export const reusedCountsMax = 16;
/** How long a client reuses no counts after one was out of date. It bounds the share of wasted attempts. */
export const countReusePauseMs = 1_000;
/** How many keys, and for how long, a client remembers as contended. It reserves them before it reads. */
export const contendedKeysMax = 4_096;
export const contendedKeyMs = 1_000;
/** If a long attempt conflicts, its keys stay contended for this multiple of its duration, up to the maximum. */
export const contendedKeyFactor = 30;
export const contendedKeyMsMax = 30_000;
/** How long a client tries to resolve a transaction's locks. After that, the stores resolve them. */
export const resolveTimeoutMs: number = 10_000;
/** How long a graceful close waits for the locks of the last transactions to be resolved. */
export const resolveWaitMs = 1_000;
/** The number of keys whose locks are resolved in one batch. */
export const resolveBatchKeysMax: number = 1_024;
/** How long the deletion of resolved transactions' records is delayed, to batch them. */
export const forgetDelayMs = 100;
/**
 * How long a leader may hold the resolution of locks, and the deletion of records, for the shard's next entry. The
 * first is well below a store's wait for a lock, and all delays together are below resolveWaitMs.
 */
export const settleWaitMs = 40;
export const forgetWaitMs = 300;
/** The batch size of a range deletion that has to scan for its keys. */
export const deletedKeysMax = 1_000;
/** The routes in one page from placement. A larger page would block the member's event loop. */
export const routesPageMax = 1_024;
/** The keys in one lookup of routes. With the longest keys, the request has 2 MiB. */
export const lookupKeysMax = 256;
/** Up to this many shards, a client gets all routes of its keyspace, which is about 400 KiB. */
export const listedShardsMax = 4_096;
/** The routes that a client caches. Each takes about 600 bytes. */
export const cachedRoutesMax = 131_072;
/** A full cache evicts this share of its routes at once, so that the cost per route is constant. */
export const evictedRoutesShare = 1 / 8;
/** How often a client that gets no route changes looks up the shards that are slow to respond. */
export const stalledLookupMs = 500;
/** The page size of the admin shard list. A page of 10,000 shards would block the member's event loop. */
export const shardsPageMax = 1_000;
export const metadataPageMax = 256;
/** The default timeout when waiting for an admin change. A large replica takes minutes to copy. */
export const adminWaitMsMax = 10 * 60 * 1000;
/** The number of shards that one count() reads concurrently. */
export const countedShardsMax = 8;
/** The results that a store may send ahead of a watch's consumer. Each has up to 256 KiB, or one change. */
export const watchWindow = 8;
/** How many parts of a watch may scan concurrently. Each holds a page until the consumer takes it. */
export const watchReadsMax = 16;
/** The concurrent scans of a range that a store watches for a caller. The store may have thousands of these. */
export const meteredWatchScansMax = 2;
/** The page size of these scans. */
export const watchPageRows = 500;
/**
 * A store that watches a range for a caller aims at pages of this many bytes. A page is copied several times
 * before the store can count it, and many watches may start at once. The first page is small, and
 * shows the size of the rows.
 */
export const meteredPage: { readonly firstRows: number; readonly bytes: number } = { firstRows: 8, bytes: 512 * 1024 };
/** The parts of a watch that open in one iteration of the event loop. All at once would stall it for seconds. */
export const watchOpensPerIterationMax = 256;
export const watchKeysMax = 65_536;
/** The minimum TTL of a lease. A shorter lease would expire during every Raft election. */
export const leaseTtlMsMin = 1_000;
/** The default TTL of a lock. It is several times the duration of a Raft election. */
export const lockTtlMsDefault = 15_000;
/**
 * The fractions of the TTL after which a lease is renewed, and after which its holder considers it lost. The
 * remainder is the margin for clock drift.
 */
export const leaseRenewalShare = 0.25;
export const leaseHeldShare = 0.75;
/** A lease that is renewed on request is due a little earlier, because a request may come just too soon. */
export const leaseDueShare = 0.2;
/** The maximum entries per lease. Each costs three or four small writes per TTL. */
export const leaseEntriesMax = 10_000;
/** A lease remembers this many values of failed writes for a key. Above that, any value may be its own. */
export const leaseUnconfirmedWritesMax = 1_000;
/** The minimum new entries between two early renewals of a lease that is filling up. It bounds extra writes. */
export const leaseEarlyRenewalEntriesMin = 1_000;
/** How long the client tries to delete a released lease's entries before it leaves them to expire. */
export const releaseTimeoutMs = 2_000;
/** The calls of one client that may wait for a lock. */
export const lockWaitersMax = 1_000;
/** The entries of a lock's wait queue, each of which has the consecutive waiters of one client. */
export const lockQueueEntriesMax = 1_000;

/** The maximum keys of one batchGet or batchWrite call, over all shards. */
export const batchKeysMax: number = 65_536;

/** The backoff of a server that is trying to open the keyspace that it serves. */
export const openDelays: DelayBounds = { firstMs: 100, maxMs: 2_000 };

/** The interval in milliseconds at which a client polls for a keyspace after an interrupted create call. */
export const keyspaceCheckMs = 500;

/** What the error of a schema keeps of its issues. Applications log errors, and a large value has many issues. */
export const schemaIssueLimits = { issues: 10, messageLength: 256, pathDepth: 16, keyLength: 64 } as const;

assert((keyQueueSlots & (keyQueueSlots - 1)) === 0, 'the table of keys has a power of two of slots');
assert(batchBytesTarget + commandBytesMax <= frameBytesMax, 'a full frame and the largest command fit a frame');
assert(batchKeysMax >= commandOpsMax, 'an atomic batch is no larger than other batches');
assert(inFlightBytesMax >= commandBytesMax, 'the largest command may be in flight');
assert(inFlightOpsLimit + batchKeysMax <= outstandingSlotsMax, 'a stream has a slot for every operation in flight');
assert(inFlightOpsMax <= inFlightOpsLimit, 'the default in-flight limit is within the maximum');
assert(waitingBytesMax >= inFlightBytesMax, 'the queue holds at least as many bytes as may be in flight');
assert(
  inFlightOpsMin <= inFlightOpsInitial && inFlightOpsInitial <= inFlightOpsMax,
  'the initial window is within the in-flight limits',
);
assert(reconnectFirstMs <= reconnectMaxMs, 'the first delay is within the maximum');
assert(2 * leaseRenewalShare < leaseHeldShare, 'a lease outlives a renewal that fails');

/** A response confirms the cluster time for this long. A clock that is off by 500 ppm drifts by 30 ms meanwhile. */
export const confirmedTimeMs = 60_000;
/** A larger change of a clock is a step. The clocks of the stores agree within half of it. */
export const clockStepMsMin = 1_000;
/** A client that needs the cluster time asks another store after this long. */
export const timeProbeMs = 100;
