import { assert } from '../../base/assert.js';
import { commandBytesMax, commandOpsMax, keyBytesMax } from '../../base/limits.js';

/** The limits of the Deno KV frontend. Request limits match Deno's, because programs rely on them. */

/** The default keyspace of the database. */
export const denoKeyspace = 'deno';

export const denoKeyBytesMax = 2_048;
export const denoValueBytesMax = 64 * 1024;
/** The ranges in one read, and the sum of their limits. */
export const rangesMax = 10;
export const rangeEntriesMax = 1_000;
/** The default batch size of list() in openKv(). */
export const listBatchDefault = 100;
export const checksMax = 100;
/** The mutations and messages in one write, and the total size of their keys and values. */
export const mutationsMax = 1_000;
export const writeBytesMax = 800 * 1024;
export const watchedKeysMax = 10;

/** The limits of one queue message. */
export const undeliveredKeysMax = 10;
export const backoffsMax = 10;
export const backoffMsMax = 60 * 60 * 1000;
export const delayMsMax = 30 * 24 * 60 * 60 * 1000;
/** The default backoff schedule for failed deliveries. */
export const backoffsDefault: readonly number[] = [100, 1_000, 5_000, 30_000, 60_000];
/** The messages that one listener handles concurrently. */
export const handledMessagesMax = 100;
/** A message is redelivered this long after its lease was last renewed. */
export const messageLeaseMs = 15_000;
/** The keys that notify listeners of new messages. Listeners of release 0.1.0 watch exactly these. */
export const denoNotificationKeys = 16;

/** The size of an HTTP request, which is enough for the largest write with its framing. */
export const requestBytesMax = 2 * 1024 * 1024;
/** The timeout for receiving a request. */
export const requestMsMax = 30_000;
/** How long a closing server waits for requests in progress. It exceeds the timeout of a write. */
export const closeGraceMs = 12_000;
/** How long a request waits for a store that has just started. */
export const openWaitMs = 5_000;
/** How long a client may use the database metadata and token before it fetches them again. */
export const metadataMs: number = 60 * 60 * 1000;
/** The keepalive interval of a watch. */
export const watchPingMs = 5_000;

assert(denoKeyBytesMax + 32 <= keyBytesMax, 'a key with its versionstamp fits a key of the store');
assert(writeBytesMax < requestBytesMax && requestBytesMax < commandBytesMax, 'the largest write fits a request');
assert(checksMax + 2 * mutationsMax <= commandOpsMax, 'the mutations and checks of a write fit a command');
