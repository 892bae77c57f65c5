import type { DelayBounds } from '../../../base/backoff.js';

/** The size of an encoded message. It is rewritten with every delivery and every renewal. */
export const messageBytesMax = 1024 * 1024;
/** The longest delay of a message or a retry, ten years. A longer one is most likely a mistake in units. */
export const messageDelayMsMax = 10 * 365 * 24 * 60 * 60 * 1000;
/** The number of characters of a handler's error message that are stored with the message. */
export const failureTextMax = 1_000;
/** The notification keys of a queue. Clients up to 0.6.0 order their enqueues that share one. */
export const notificationKeysMax = 256;
/** The TTL of a notification. Consumers poll far more often, so none depends on an older one. */
export const notificationTtlMs = 60_000;

/** The number of messages that one consumer may handle concurrently. */
export const concurrencyMax = 10_000;
/** The visibility timeout. A shorter one would expire during every Raft election. */
export const visibilityTimeoutMsMin = 1_000;
export const visibilityTimeoutMsDefault = 30_000;
export const visibilityTimeoutMsMax = 24 * 60 * 60 * 1000;
/** The fraction of the visibility timeout after which a lease is renewed. One renewal may fail. */
export const renewalShare = 1 / 3;
/** The steps per visibility timeout in which Claims moves a due time. All stores must use the same number. */
export const renewalSteps = 8;
/** How often a change of a claim is repeated after another call has changed that claim first. */
export const claimRacesMax = 4;
/** The default retry policy. Its attempts span between four and nine minutes. */
export const attemptsDefault = 10;
export const redeliveryDelays: DelayBounds = { firstMs: 1_000, maxMs: 5 * 60 * 1000 };
/** The attempts are stored in 32 bits. */
export const attemptsMax = 2 ** 32 - 1;

/**
 * How long a stop() that a handler has called waits for that handler. The consumer cannot tell whether the
 * handler is awaiting it or is still at work.
 */
export const ownHandlerWaitMs = 5_000;

/** The interval at which a consumer polls its queue without a notification. */
export const pollIntervalMs = 5_000;
/** How often a consumer that skips locked messages checks them again. Each check waits at the store. */
export const lockRecheckMs = 1_000;
/** The messages whose locks a consumer examines at a time. Each needs a request of its own. */
export const probedMessagesMax = 1_000;
/** How long a message occupies its consumer while it moves to a dead-letter queue. It is many writes. */
export const deadLetterWaitMs = 250;
/** The slower moves that a consumer keeps in flight beyond its concurrency. Further ones are postponed. */
export const overdueDeadLettersMax = 100;
/** How long a message without attempts is hidden while a consumer tries to move it. */
export const deadLetterRetryMs = 30_000;
/** The backoff of a consumer that cannot reach its queue. */
export const pollRetryDelays: DelayBounds = { firstMs: 100, maxMs: 5_000 };
/** The number of messages that a consumer claims in one poll. */
export const claimsMax = 100;
/** The number of keys from which a consumer chooses. It is one page of a scan. */
export const candidatesMax = 2_000;
/** The largest number of candidates per claim. It is reached with about a hundred busy consumers. */
export const spreadMax = 128;
/** The share of lost claims at which the spread is stable. A lower one would need larger scans. */
export const lostClaimsTarget = 0.25;
/** How long an idle consumer may hold back a poll, per unit of spread. It is about one write. */
export const pollJitterMs = 2;
