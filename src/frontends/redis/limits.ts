import { availableParallelism } from 'node:os';
import { assert } from '../../base/assert.js';
import { commandBytesMax, commandOpsMax, keyBytesMax, valueBytesMax } from '../../base/limits.js';

/** The limits of the Redis frontend. */

/** The number of arguments in a request, and the size of one argument. */
export const argumentsMax = 1024 * 1024;
export const argumentBytesMax: number = valueBytesMax;
/** The size of an unterminated line, and of a request including argumentOverheadBytes per argument. */
export const inlineBytesMax = 64 * 1024;
export const requestBytesMax = 64 * 1024 * 1024;
/**
 * Limits for unauthenticated clients: the number of arguments in a request, the size of one argument, and the
 * size of unread replies. A client that exceeds one is disconnected.
 */
export const unauthenticatedArgumentsMax = 10;
export const unauthenticatedArgumentBytesMax = 16 * 1024;
export const unauthenticatedUnreadBytesMax = 1024 * 1024;
/** The pending requests of one connection. At this limit the store stops reading from it. */
export const pipelineMax = 4_096;
/** The size of one connection's pending requests. It can be exceeded by one request. */
export const pendingRequestBytesMax = 32 * 1024 * 1024;
/** The size of the requests queued behind a blocked command. Above it the store stops reading. */
export const heldBytesMax = 1024 * 1024;
/** The size of the commands between MULTI and EXEC. */
export const transactionBytesMax = 64 * 1024 * 1024;
/** The approximate memory overhead of an argument's Buffer object. */
export const argumentOverheadBytes = 100;
/** The size of a pattern or channel name. */
export const patternBytesMax = 2 * 1024;
/**
 * The subscriptions of one connection. Each message is matched against every pattern, and a compiled pattern
 * takes up to 65 KiB.
 */
export const subscriptionsMax = { channel: 10_000, pattern: 1_000, shard: 10_000 };
/** How long a transaction's commands or one computation run before they yield to the event loop. */
export const timeSliceMs = 20;
/** The bytes that a checksum or hash covers between two checks of that time. */
export const pacedBytes = 256 * 1024;
/** The payload of RESTORE, which holds a whole collection. It leaves space for the other arguments. */
export const payloadBytesMax: number = requestBytesMax - 64 * 1024;
/** One compressed string in a payload. It is a value, or a node of a collection with a value in it. */
export const decompressedBytesMax: number = 2 * valueBytesMax;
/** The product of the two string lengths in LCS. Each unit takes one bit. Redis has about the same limit. */
export const lcsCellsMax: number = 2 ** 27;
/** The rows of the two databases in SWAPDB. Each can be a delete and a write in one transaction. */
export const swappedRowsMax = 65_536;
/** The keys that one connection can WATCH. EXEC reads all of them. */
export const watchedKeysMax = 4_096;
/** The keys that one client can block on (BLPOP). Each needs a watch in the cluster. */
export const awaitedKeysMax = 1_000;
/** The size of a client's unread replies. Above it the client is disconnected. */
export const unreadRepliesMax: number = 256 * 1024 * 1024;
/** The size of a client's unsent output. Above it requests are held and a subscriber is disconnected. */
export const unreadBytesMax = 32 * 1024 * 1024;
/** How long a client whose requests are held for that reason may read nothing. It is then disconnected. */
export const unreadStallMsMax = 30_000;
/** Less unsent output than this is not counted in the store's account of streams, because it is the norm. */
export const countedOutputBytesMin = 16 * 1024;
/** The data that one command retains from its reads, for its reply or to write it elsewhere. */
export const commandMemoryBytesMax: number = 256 * 1024 * 1024;
/** A shortage of memory does not fail a batch or a connection that holds less, because that frees little. */
export const sparedBytesMax = 64 * 1024;
/** A shortage of memory spares pending requests and replies below this size, such as a full pipeline of values. */
export const sparedPendingBytesMax: number = pendingRequestBytesMax + 2 * valueBytesMax;
/** The commands that are batched into one write. */
export const sharedCommandsMax = 128;
/** How often a batch that has run its commands takes on further ones. Their reads delay the earlier commands. */
export const lateJoinsMax = 2;
/** When the pipelines of several connections share a commit (bulk_gate.ts). */
export const bulkLimits = {
  /** A pipeline with fewer shards is cheap, and its connection may not use the shards of the others. */
  shardsMin: 8,
  /** Two shards suffice after this many consecutive SETs for shards that this store leads, as in a cluster client. */
  ledCommandsMin: 32,
  valueBytesMax: 4_096,
  commandsMax: 512,
  waitMsMax: 100,
  /**
   * A commit that takes `slowFactor` times as long as the fastest of the last `comparedCommits` stops the
   * sharing for `pauseMs`. That threshold is at least `slowMs` and at most `slowMsMax`, which is below the
   * lifetime of an orphaned lock.
   */
  slowFactor: 4,
  comparedCommits: 4,
  slowMs: 1_000,
  slowMsMax: 4_000,
  pauseMs: 5_000,
} as const;
/** The commands of a read-only batch that run concurrently. Each may hold a page of rows in memory. */
export const concurrentReadsMax = 16;
/** The total time of a command, including a script's run time and the retries after conflicts. */
export const commandMsMax = 120_000;
/** How long a command waits for a shard that does not respond, or for the keyspace to exist. */
export const requestMsMax = 10_000;
/** The interval at which waiting commands are compared with the shards that do not respond. */
export const parkingCheckMs = 50;
/** How often a command releases its keys for such a shard. It then keeps them, as the shard is only slow. */
export const interruptionsMax = 4;
/** The pipelined reads of single rows that run together, and the time after which they run one by one. */
export const readRunCommandsMax = 512;
export const readRunMsMax = 2_000;
/** A pipeline that runs as one call (whole_pipelines.ts). Its further commands run afterwards. */
export const wholePipelineLimits = { commandsMax: 256, replyBytesMax: 1024 * 1024 } as const;
/** The error replies to a connection for which the store is not ready. It is closed after them. */
export const unreadyRepliesMax = 128;
/** A key row has a prefix of 4 bytes, including the slot. An element row has 10 more around the key. */
export const redisKeyBytesMax: number = keyBytesMax - 4;
/**
 * The element rows that fit into one Raft command with their key rows. Up to this many are always changed in
 * place. A larger removal may copy the remaining elements instead.
 */
export const rowsInPlaceMax: number = commandOpsMax - 96;
/** How long the elements of a new collection that are written ahead of its key are protected. */
export const writeAheadMsMax = 10 * 60_000;
/** The new collections of one transaction that are written ahead concurrently. */
export const writeAheadCollectionsMax = 16;
/** The empty ranges that a transaction remembers. A script rarely pops from more collections. */
export const emptyRangesMax = 16;
/**
 * The shape of a sorted set's rank index. A rank reads one node per level and part of a bucket, and a write
 * rewrites one node per level. A build step blocks its slot for about as long as a read of its elements.
 */
export const rankIndexShape = { bucketElementsMax: 128, nodeChildrenMax: 64, buildStepElements: 4_096 };
/** The sorted sets whose rank index a store builds concurrently. */
export const indexBuildsMax = 4;
/** The rows that repeated pops and scans read ahead. A larger value than the given size is not cached. */
export const readAheadRowsMin = 16;
export const readAheadRowsMax = 128;
export const readAheadValueBytesMax = 16 * 1024;
/** The element rows that one transaction caches: their size, the rows of one read, and the scanned ranges. */
export const cachedBytesMax = 8 * 1024 * 1024;
export const cachedRangeRowsMax = 256;
export const cachedRangesPerCollectionMax = 8;
/** The approximate memory of a cached collection without its rows. */
export const cachedCollectionOverheadBytes = 600;
/** The cached element rows that a store keeps for later batches, in all and for one collection. */
export const retainedBytesMax = 4 * 1024 * 1024;
export const retainedBytesPerCollectionMax = 256 * 1024;
/** The calls of scripts for which one step prefetches, and the elements for each call. */
export const prefetchedCallsMax: number = readAheadRowsMax;
export const prefetchedElementsMax = 32;
/** The keys of a call such as DEL, for each of which the similar ones are prefetched. */
export const prefetchedKeysMax = 6;
/** The first page of a search in a list. Each further page is larger, up to scannedRowsMax. */
export const searchPageRowsMin = 32;
/** The entries that an approximate trim of a stream (`~`) removes without LIMIT. Redis has the same default. */
export const approximateTrimMax = 10_000;
/** The pending entries of a consumer group that share a row (data/id_blocks.ts). */
export const idBlockItemsMax = 64;
export const idBlockItemsMin = 16;
/** The rows of pending entries that are read at a time. */
export const idBlocksPerPageMax = 64;
/** A read that finds nothing updates the consumer's idle time only if it is at least this old. */
export const consumerSeenPrecisionMs = 50;
/** The minimum pool from which a random element is picked. Redis samples fewer. */
export const randomPoolMin = 128;
/** The random elements that one command can return if repeats are allowed. */
export const randomRepeatsMax = 1024 * 1024;
/** The blocked clients (BLPOP) of one store. Each key that they block on is watched. */
export const waitersMax = 10_000;
/** How long a closing server waits for requests in progress. */
export const closeGraceMs = 5_000;
/** The part of that time in which it still starts the requests of a pipeline. The rest lets them finish. */
export const closeDrainMs: number = closeGraceMs / 2;
/** The longest delay of a Node.js timer, about 24 days. */
export const waitingMsMax: number = 2 ** 31 - 1;
/** A script's Lua instructions, which take a few seconds, and its memory excluding the arguments. */
export const scriptInstructionsMax = 200_000_000;
export const scriptBytesMax: number = 64 * 1024 * 1024;
/** The functions in one library. */
export const libraryFunctionsMax = 1_000;
/**
 * How long a script may run without calling a command, for example inside one string search. Then its thread
 * is terminated.
 */
export const scriptSilenceMs = 10_000;
/** The total run time of a script. It is checked whenever the script calls a command. */
export const scriptMsMax = 30_000;
/**
 * The scripts that run concurrently on a store. Each has a thread, which blocks while the script reads. More
 * threads than processors only add contention.
 */
export const scriptThreadsMax: number = Math.max(2, Math.min(availableParallelism(), 8));
/** The calls and replies that pass through shared memory. Larger ones are posted as messages. */
export const callChannelBytes = 64 * 1024;
/** How long the main thread blocks for a script's next call, and for how many calls in a row. */
export const callWaitMs = 0.5;
export const callsWithoutYieldMax = 64;
/** The interpreters of the main thread. A script holds one while it waits for a store. */
export const inlineInterpretersMax = 4;
/** The runs on a worker thread after a script has had to leave the main thread. */
export const inlineRetryAfterRuns = 16;
/** The words `and`, `or`, `elseif` and `break` in a script that is compiled on the main thread. */
export const inlineJumpsMax = 4_000;
/** A script on the main thread: its source, its memory, its instructions, and its time between two calls. */
export const inlineSourceBytesMax = 64 * 1024;
export const inlineBytesPerScriptMax = 2 * 1024 * 1024;
export const inlineInstructionsMax = 2_000_000;
export const inlineSliceMsMax = 50;
/** One instruction can take as long as a pass over all of that memory, so the time is checked often. */
export const inlineInstructionsPerCheck = 100;
/** The compiled scripts that an interpreter keeps, and the size of the source and of the Lua heap of each. */
export const compiledScriptsMax = 32;
export const compiledScriptBytesMax = 1024 * 1024;
/** The number and total size of the scripts cached for EVALSHA. Loaded scripts are also in the keyspace. */
export const scriptsKnownMax = 1_000;
export const scriptsKnownBytesMax: number = 64 * 1024 * 1024;
/** A key is shared if this many runs of a script in a row have changed it. Only a run's first keys count. */
export const sharedRowRunsMin = 3;
export const sharedRowsMax = 8;
/** The bytes of a source or key that distinguish those runs. A digest fits completely. */
export const scriptNameBytes = 128;
/** The lines that one script can log. Further lines are dropped. */
export const scriptLogsMax = 1_000;
/** The SCAN positions that a store remembers. Each holds a row key. */
export const cursorsMax = 10_000;
/** The rows that one step of a scan reads. */
export const scannedRowsMax = 1_000;
/** The smallest page of a scan over all keys. The pages also contain the elements of small collections. */
export const keyPageRowsMin = 128;
/** The elements looked up at a time in an intersection or difference, across all its collections. */
export const lookedUpMax = 100_000;
/** The TTL of a store's registration as a Redis node, and the interval at which it is renewed. */
export const nodeTtlMs = 30_000;
export const nodeRenewalMs = 10_000;
/** The timeout for forwarding a message to another store, and the backoff after a failure. */
export const peerTimeoutMs = 3_000;
/**
 * How long a batch waits in total for other stores to count the receivers of its messages. Its slots are busy
 * meanwhile, so this is far below peerTimeoutMs, but above a round trip between continents.
 */
export const receiversWaitMsMax = 500;
/** The client ids of a store begin after its own id times this number, so that they differ between stores. */
export const clientIdsPerStore = 10 ** 10;
/** The interval at which a store reads the settings, and how long it waits for them before it serves clients. */
export const settingsPollMs = 10_000;
export const settingsWaitMs = 3_000;
/** The greatest value of `slowlog-max-len`. */
export const slowLogEntriesMax = 10_000;
/** The arguments of a command that the slow log keeps, and the size of each. Redis has the same limits. */
export const slowLogArgumentsMax = 32;
export const slowLogArgumentBytesMax = 128;
/** The kinds of error that INFO counts separately. */
export const errorKindsMax = 128;
/** The time over which INFO measures the rate of commands. */
export const rateWindowMs = 1_000;
/** The pause between two key counts for INFO: its minimum, and its ratio to the duration of a count. */
export const censusRestMsMin = 1_000;
export const censusRestFactor = 50;
/** How long INFO waits for a new key count before it reports the previous one. */
export const censusWaitMs = 100;
/** The wait for the first count is longer, because monitors take a missing count for an empty database. */
export const censusFirstWaitMs = 1_000;
/** The interval at which one store looks for expired keys to notify, and the keys of one transaction. */
export const expiryPollMs = 200;
export const expiredKeysPerStepMax = 1_000;
/** The deleted collections that are queued for garbage collection. The sweep finds any excess. */
export const garbageMax = 10_000;
/** The deleted collections whose elements are removed concurrently. */
export const garbageDeletionsMax = 64;
/** The interval of the sweep for orphaned elements, and the ratio of its pauses to its work. */
export const sweepIntervalMs = 10 * 60_000;
export const sweepPauseFactor = 9;

assert(argumentBytesMax <= requestBytesMax, 'the largest value fits a request');
assert(
  bulkLimits.commandsMax <= Math.min(commandOpsMax, commandBytesMax / (keyBytesMax + bulkLimits.valueBytesMax)),
  'a shared commit is never a large one, which would need more time than requestMsMax',
);

/** How long a store tries to put back an element that it popped for a client that has disconnected. */
export const giveBackMsMax = 24 * 60 * 60 * 1000;
export const giveBackDelays = { firstMs: 50, maxMs: 5_000 } as const;

/** The gaps that one `cjson.encode` fills with null if a script allows sparse arrays. Each takes memory. */
export const jsonGapsMax = 1_000_000;
