/**
 * The rows in which clients keep locks, queue messages and idempotency records. Stores treat them as ordinary
 * entries, except in some checks, such as that of a quota (store/quotas/write_growth.ts).
 */

/** The first bytes of their keys. The client's key_codec.ts has the whole key encoding. */
export const lockTag = 0xfa;
export const waiterTag = 0xfb;
export const queueTag = 0xfc;
export const idempotencyTag = 0xfd;

/** The gateway's idempotency.ts describes the format of its records. */
export const idempotencyFormatVersion = 1;
export const idempotencyDigestBytes = 16;

/** The record of a write does not count towards the limits of that write, which are the caller's to use. */
export function isIdempotencyKey(key: Buffer): boolean {
  return key[0] === idempotencyTag && key.length === 1 + idempotencyDigestBytes;
}

export function isIdempotencyRow(key: Buffer, value: Buffer): boolean {
  return isIdempotencyKey(key) && value[0] === idempotencyFormatVersion;
}

/** The header of a queue message. The client's message_codec.ts describes its format. */
export const messageFormatVersion = 1;
export const messageOffsets = { leased: 1, tag: 2, failures: 3, enqueuedAt: 7, errorLength: 13, error: 15 } as const;

/** Matches the start of a lock record. */
const lockOwner = /^\{"owner":"[0-9a-f]{24}"/;
const lockOwnerBytes = 36;

export function isLockRecord(value: Buffer): boolean {
  return lockOwner.test(value.toString('latin1', 0, lockOwnerBytes));
}

/** Whether a row is a lock or an entry in the wait queue of one. */
export function isLockRow(key: Buffer, value: Buffer): boolean {
  return (key[0] === lockTag || key[0] === waiterTag) && isLockRecord(value);
}

/** Whether a row only wakes the consumers of a queue, so that it does not matter when it expires. */
export function isQueueNotification(key: Buffer, value: Buffer): boolean {
  return key[0] === queueTag && value.length === 0;
}

/**
 * Whether a row is one that consumers write: a message that has been claimed or has failed, or the empty
 * notification that accompanies a dead letter. A new message is neither.
 */
export function isConsumerRow(key: Buffer, value: Buffer): boolean {
  if (key[0] !== queueTag) return false;
  const { error, failures, errorLength, leased } = messageOffsets;
  if (value.length < error || value[0] !== messageFormatVersion) return value.length === 0;
  return value[leased] === 1 || value.readUInt32BE(failures) > 0 || value.readUInt16BE(errorLength) > 0;
}
