import { codecs } from '../../../client/kv/codecs.js';
import type { ClientMutation } from '../../../client/core/mutations.js';
import type { MessageFormat } from '../../../client/recipes/queue/queue_consumer.js';
import { newMessageId, QueueLayout } from '../../../client/recipes/queue/queue_layout.js';
import { Enqueue } from '../../../gen/skerry/deno/v1/kv_connect.js';
import { denoLeasedDeadline, denoMessagesPrefix } from '../../../net/wire/frontend_rows.js';
import { encodeGenerated } from '../../../net/wire/generated_messages.js';
import { denoNotificationKeys } from '../limits.js';

/**
 * How the client's queue (src/client/recipes/queue) stores the messages of a Deno database. They share the
 * keyspace with the entries. No Deno key starts with ff.
 *
 *   ff 00                          never exists; an empty write deletes it to get a versionstamp
 *   ff 01 ‖ due u64 ‖ 16 bytes     a message, encoded as an Enqueue
 *   ff 02 ‖ u8                     a notification key
 */
const area = 0xff;

/** The exclusive upper bound of all entry keys. */
export const entriesEnd: Buffer = Buffer.of(area);
export const unusedKey: Buffer = Buffer.of(area, 0);
export const denoQueueLayout = new QueueLayout(denoMessagesPrefix, Buffer.of(area, 2), denoNotificationKeys);

/** Each message carries its own retry policy. */
export const denoMessageFormat: MessageFormat<Enqueue> = {
  decode: (value) => {
    const message = Enqueue.decode(value);
    return { message, isLeased: message.deadlineMs === denoLeasedDeadline };
  },
  encode: (message, isLeased) =>
    encodeGenerated(Enqueue, { ...message, deadlineMs: isLeased ? denoLeasedDeadline : 0 }),
  retry: (message) => {
    const [delayMs, ...backoffSchedule] = message.backoffSchedule;
    return delayMs === undefined ? null : { message: { ...message, backoffSchedule }, delayMs };
  },
  deadLetter: ({ payload, keysIfUndelivered }) =>
    keysIfUndelivered.map((key) => ({ type: 'set', key, tag: codecs.v8.tag, value: payload })),
};

/** Returns the mutations that add a message to the queue. */
export function enqueueMutations(message: Enqueue): ClientMutation[] {
  return denoQueueLayout.enqueue(newMessageId(), message.deadlineMs, denoMessageFormat.encode(message, false));
}
