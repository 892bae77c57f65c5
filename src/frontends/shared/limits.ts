/** The interval at which open streams are authorized again, and checked for a stalled reader or a partition. */
export const streamCheckMs = 1_000;
/**
 * The consecutive checks at which a store must be cut off before it ends a stream. A shorter interruption
 * costs less than rereading the keys at another store.
 */
export const cutOffChecksMax = 5;
/** The consecutive checks without progress after which a reader counts as stalled. */
export const stalledChecksMax = 2;

/**
 * Above this, stalled streams are ended and new ones wait. The largest stream is not counted, so that one
 * slow reader of a large range or reply can finish.
 */
export const streamPressureBytes: number = 64 * 1024 * 1024;

/** How long a new stream waits for memory. It exceeds the time after which stalled streams are ended. */
export const admissionWaitMs = 4_000;
/** The mean interval at which it looks again. The jitter keeps waiting streams from starting together. */
export const admissionPollMs = 200;
/** A reader that accepts this much of a response has made progress. Each slice is a write to the socket. */
export const responseSliceBytes = 64 * 1024;
