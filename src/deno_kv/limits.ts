import { assert } from '../base/assert.js';
import type { DelayBounds } from '../base/backoff.js';
import { commandBytesMax, commandOpsMax, keyBytesMax } from '../base/limits.js';

/** Limits of Deno KV. Programs rely on some of them, so they are Deno's own, and not those of a store. */

/** The keyspace of the database, unless another one is named. */
export const denoKeyspace = 'deno';

export const denoKeyBytesMax = 2_048;
export const denoValueBytesMax = 64 * 1024;
/** Ranges of one read, and entries that it may ask for altogether. */
export const rangesMax = 10;
export const rangeEntriesMax = 1_000;
/** Entries that a list of our own client reads at a time. */
export const listBatchDefault = 100;
export const listBatchMax = 500;
export const checksMax = 100;
/** Mutations and messages of one write, and the bytes of their keys and values. */
export const mutationsMax = 1_000;
export const writeBytesMax = 800 * 1024;
export const watchedKeysMax = 10;

/** One message of a queue. */
export const undeliveredKeysMax = 10;
export const backoffsMax = 10;
export const backoffMsMax = 60 * 60 * 1000;
export const delayMsMax = 30 * 24 * 60 * 60 * 1000;
/** Pauses after failed deliveries of a message that names none. */
export const backoffsDefault: readonly number[] = [100, 1_000, 5_000, 30_000, 60_000];
/** Messages that one process handles at a time. */
export const handledMessagesMax = 100;
/** A message comes back so long after its process was last heard of. */
export const messageLeaseMs = 15_000;
/** How often a listener looks at the queue without being told to. */
export const queuePollMsMax = 5_000;
/** Pauses of a listener that cannot reach the queue. */
export const queueRetryDelays: DelayBounds = { firstMs: 100, maxMs: 5_000 };
/** Keys that tell listeners of new messages. Several, so that writers seldom meet at one. */
export const bellsMax = 16;

/** How often a write is planned anew because another one came between. */
export const conflictsMax = 256;
/** How often ranges of several shards are read to find them as they were at one moment. */
export const snapshotTriesMax = 10;
/** An HTTP request: the largest write with its framing. */
export const requestBytesMax = 2 * 1024 * 1024;
/** How long one may take to arrive. */
export const requestMsMax = 30_000;
/** Bytes of all requests that have not arrived as a whole. Past it further ones are to come again. */
export const arrivingBytesMax = 64 * 1024 * 1024;
/** How long a server that closes goes on with what has begun: longer than a write may take. */
export const closeGraceMs = 12_000;
/** How long a request waits for a store that has only just started. */
export const openWaitMs = 5_000;
/** How long a client may use what it was told of the database, and its token. Then it asks again. */
export const metadataMs: number = 60 * 60 * 1000;
/** Watches keep writers of their keys away so often at most: many clients may watch the same keys. */
export const watchPauseMs = 100;
/** A watch without changes sends a sign of life so often. */
export const watchPingMs = 5_000;

assert(denoKeyBytesMax + 32 <= keyBytesMax, 'a key with its versionstamp fits a key of the store');
assert(writeBytesMax < requestBytesMax && requestBytesMax < commandBytesMax, 'the largest write fits a request');
assert(checksMax + 2 * mutationsMax <= commandOpsMax, 'a write and what it looks at fit a command');
