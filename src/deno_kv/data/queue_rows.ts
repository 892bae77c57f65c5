import { randomBytes, randomInt } from 'node:crypto';
import type { ClientMutation } from '../../client/index.js';
import { Enqueue } from '../../gen/skerry/deno/v1/kv_connect.js';
import { encodeRare } from '../../wire/rare_messages.js';
import { bellsMax } from '../limits.js';

/**
 * The layout of the queue, which shares the keyspace with the entries. No Deno key starts with ff.
 *
 *   ff 00                          never exists; an empty write deletes it to get a versionstamp
 *   ff 01 ‖ due u64 ‖ 16 bytes     a message, encoded as an Enqueue; the 16 bytes are random
 *   ff 02 ‖ u8                     a notification key ("bell"); each enqueue writes one to wake the listeners
 *
 * Messages are ordered by due time, in milliseconds since the Unix epoch. A listener leases a message by
 * moving its due time forward, and renews the lease while the handler runs. If the process dies, the message
 * becomes due again.
 */
const area = 0xff;
const messages = 1;
const bells = 2;

/** The exclusive upper bound of all entry keys. */
export const entriesEnd: Buffer = Buffer.of(area);
export const nowhere: Buffer = Buffer.of(area, 0);
export const messagesPrefix: Buffer = Buffer.of(area, messages);
export const bellKeys: readonly Buffer[] = Array.from({ length: bellsMax }, (_, at) => Buffer.of(area, bells, at));

const dueAt = messagesPrefix.length;
const idBytes = 16;

/** Returns the mutations that add a message to the queue. */
export function enqueued(message: Enqueue): ClientMutation[] {
  const key = messageKey(message.deadlineMs, randomBytes(idBytes));
  return [
    { type: 'set', key, value: encodeMessage(message, false) },
    { type: 'set', key: bellKeys[randomInt(bellKeys.length)] ?? nowhere, value: '' },
  ];
}

function messageKey(dueMs: number, id: Uint8Array): Buffer {
  const due = Buffer.alloc(8);
  due.writeBigUInt64BE(BigInt(Math.max(0, Math.floor(dueMs))));
  return Buffer.concat([messagesPrefix, due, id]);
}

/** Returns the key of the same message with another due time. */
export function movedTo(key: Buffer, dueMs: number): Buffer {
  return messageKey(dueMs, key.subarray(dueAt + 8));
}

export function dueMsOf(key: Buffer): number {
  return Number(key.readBigUInt64BE(dueAt));
}

/**
 * Encodes a message. The key already holds the due time, so `deadlineMs` is reused as a flag for whether the
 * message is leased until then.
 */
export function encodeMessage(message: Enqueue, isInHand: boolean): Buffer {
  return encodeRare(Enqueue, { ...message, deadlineMs: isInHand ? 1 : 0 });
}

export function isInHand({ deadlineMs }: Enqueue): boolean {
  return deadlineMs === 1;
}
