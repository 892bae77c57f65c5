/**
 * The keyspaces for which a store keeps a client. Above this limit, it closes the least recently used one.
 */
export const openKeyspacesMax: number = 1_024;
/** The open watches, change feeds and locks of one store. */
export const openStreamsMax: number = 100_000;
/** A stream is authorized before each message, and at this interval while it is idle. */
export const reauthorizeMs = 1_000;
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
/** What an entry needs in a response besides its keys and its value. */
export const entryOverheadBytes = 64;
/** The length of each text in a status. gRPC clients by default reject trailers above 8 KiB. */
export const statusTextBytesMax = 600;

export const idempotencyKeyBytesMax = 256;
/** How long the response to a write with an idempotency key is kept. */
export const idempotencyMs = 60 * 60_000;
