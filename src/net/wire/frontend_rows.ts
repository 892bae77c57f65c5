import { Enqueue } from '../../gen/skerry/deno/v1/kv_connect.js';

/*
 * The rows of the Redis and Deno KV frontends that a store must recognize, because it admits them at a quota
 * or a rate limit. The frontends describe their whole layouts.
 */

/** The stores that serve Redis clients register after all 16,384 slots: ff ‖ slots u16 ‖ store u32. */
export const redisNodeRows: Buffer = Buffer.of(0xff, 0x40, 0x00);

export function isRedisNodeRow(key: Buffer): boolean {
  return key.length === redisNodeRows.length + 4 && key.subarray(0, redisNodeRows.length).equals(redisNodeRows);
}

export const denoMessagesPrefix: Buffer = Buffer.of(0xff, 1);

/** The key of a Deno message holds its due time, so its `deadlineMs` is reused as a flag for a lease. */
export const denoLeasedDeadline = 1;

/** Whether a row is a message that a listener holds. The row may be anything, such as a Redis key. */
export function isLeasedDenoMessage(key: Buffer, value: Buffer): boolean {
  if (!key.subarray(0, denoMessagesPrefix.length).equals(denoMessagesPrefix)) return false;
  try {
    return Enqueue.decode(value).deadlineMs === denoLeasedDeadline;
  } catch {
    // A value that is not an Enqueue is not a message.
    return false;
  }
}
