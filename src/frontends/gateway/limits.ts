/** The keyspaces for which a store keeps a client. Above this limit, it closes the least recently used one. */
export const openKeyspacesMax: number = 1_024;
/** The open watches, change feeds, locks, transactions and consumers of one store. */
export const openStreamsMax: number = 100_000;
/**
 * The calls that start in one iteration of the event loop (start_queue.ts). A transaction counts as several,
 * because it takes several times the work.
 */
export const startsPerIterationMax = 64;
export const transactionWeight = 4;
/** The calls that may wait for their start. */
export const waitingCallsMax = 100_000;
/** How long a stream waits for the routes of its keyspace, before it sends its caller to another store. */
export const streamOpenMs = 5_000;
/** The shortest interval of heartbeats. */
export const heartbeatMsMin = 100;
/** How long the last response of a stream that has ended waits for its reader. The stream is then reset. */
export const unreadLingerMs = 10_000;
/** A stopping store waits this long for unary calls, because their outcome would otherwise be unknown. */
export const closeGraceMs = 1_000;

/**
 * An operation ends this long before the deadline of its call, so that the caller receives the error that
 * says whether a write was applied. A short deadline gives up only a share of its time.
 */
export const deadlineMarginMs = 100;
export const deadlineMarginShare = 0.1;

/** The entries in one response. gRPC clients by default reject messages above 4 MiB. */
export const responseBytesMax = 3 * 1024 * 1024;
/** Memory pressure does not end a waiting transaction that holds less, because that would free too little. */
export const sparedTransactionBytesMax = 16 * 1024;
/** What an entry needs in a response besides its keys and its value. */
export const entryOverheadBytes = 64;
/** The length of each text in a status. gRPC clients by default reject trailers above 8 KiB. */
export const statusTextBytesMax = 600;

/** The value of a lock. It is parsed and encoded again on the event loop. */
export const lockValueBytesMax = 64 * 1024;
/**
 * A confirmation waits for the renewal that it starts for this share of the TTL, up to a maximum. It then
 * reports the time that is left, so that a holder does not leave a healthy store during an election.
 */
export const renewalWaitShare = 0.1;
export const renewalWaitMsMax = 1_000;
/**
 * A caller confirms regularly once it has sent this many confirmations in a row, over at least `spanShare` of
 * the TTL, and without a gap of more than `gapShare`. A burst before a long task therefore does not count.
 */
export const regularConfirmations = { count: 3, spanShare: 0.25, gapShare: 0.5 } as const;

/** The keys of a multi-get. Large values are read in steps, which bounds the memory that they can take. */
export const requestKeysMax = 10_000;
export const readStepKeysMax = 64;
/**
 * The writes in one request of a transaction, and the messages of an enqueue. They are encoded without
 * yielding.
 */
export const requestWritesMax = 1_000;
/** The keys that a transaction names in advance. Each attempt reads them in one step. */
export const declaredKeysMax = readStepKeysMax;
/** A transaction ends long before the record expires that keeps it from committing after it was resolved. */
export const transactionTimeoutMsMax = 30 * 60_000;
/** How long the stream of a finished transaction waits for its caller to close the other side. */
export const halfCloseWaitMs = 1_000;
/** The delays in the retry policy of a consumer, which stay in memory while it runs. */
export const backoffStepsMax = 1_000;
/**
 * A consumer claims nothing while the values of its unfinished messages have this size. Each renewal rewrites
 * them.
 */
export const claimedBytesMax = 64 * 1024 * 1024;
/** A consumer claims nothing while its unsent values, which are all that the store holds, have this size. */
export const unsentDeliveryBytesMax = 4 * 1024 * 1024;
/** How long the end of a consumer's stream waits for its messages to be released. */
export const releaseWaitMs: number = closeGraceMs / 2;
/** A message stores its tag in one byte. */
export const tagMax = 255;

export const idempotencyKeyBytesMax = 256;
/** How long the response to a write with an idempotency key is kept. */
export const idempotencyMs = 60 * 60_000;
