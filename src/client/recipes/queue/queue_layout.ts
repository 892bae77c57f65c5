import { randomBytes } from 'node:crypto';
import { asNotification, type ClientMutation } from '../../core/mutations.js';

/** An unconditional write of one key. Enqueueing needs nothing else, so a transaction can buffer it. */
export type QueueMutation = Extract<ClientMutation, { type: 'set' }> & { readonly key: Buffer; readonly value: Buffer };

/** Returns the mutations of a message. Its first call fixes the due time, and needs a confirmed cluster time. */
export type PendingMessage = () => QueueMutation[];

const dueBytes = 8;
const counterBytes = 6;
export const idBytes = 16;
const noValue = Buffer.alloc(0);
let lastIdNumber = 0;

/**
 * Returns a unique message id. It begins with a counter, so that the messages that one process enqueues
 * within a millisecond keep their order.
 */
export function newMessageId(): Buffer {
  const id = randomBytes(idBytes);
  id.writeUIntBE(++lastIdNumber, 0, counterBytes);
  return id;
}

/**
 * The keys of one queue.
 *
 *     messagePrefix ‖ due u64 ‖ id     a message; `due` is in milliseconds since the Unix epoch
 *     notificationPrefix ‖ u8          an empty value; every enqueue writes one to wake the consumers
 *
 * Messages are ordered by due time. A consumer leases a message by moving its due time forward, so a message
 * becomes due again if its consumer dies, and leased messages are not in the way of a scan for due ones.
 */
export class QueueLayout {
  readonly messagePrefix: Buffer;
  readonly notificationPrefix: Buffer;
  /** The TTL of notifications. With 0 they stay, which suits only a queue that a keyspace has once. */
  readonly notificationTtlMs: number;
  readonly #notificationKeys: number;

  constructor(messagePrefix: Buffer, notificationPrefix: Buffer, notificationKeys: number, notificationTtlMs = 0) {
    this.notificationTtlMs = notificationTtlMs;
    this.messagePrefix = messagePrefix;
    this.notificationPrefix = notificationPrefix;
    this.#notificationKeys = notificationKeys;
  }

  /** Returns the mutations that add a message to the queue. It is a pure function. */
  enqueue(id: Buffer, dueMs: number, value: Buffer): QueueMutation[] {
    const notification = id.readUInt8(idBytes - 1) % this.#notificationKeys;
    const key = Buffer.concat([this.notificationPrefix, Buffer.of(notification)]);
    return [
      { type: 'set', key: this.messageKey(id, dueMs), value },
      asNotification({ type: 'set', key, value: noValue, expireInMs: this.notificationTtlMs }),
    ];
  }

  messageKey(id: Buffer, dueMs: number): Buffer {
    const due = Buffer.alloc(dueBytes);
    due.writeBigUInt64BE(BigInt(Math.max(0, Math.floor(dueMs))));
    return Buffer.concat([this.messagePrefix, due, id]);
  }

  readId(key: Buffer): Buffer {
    return key.subarray(this.messagePrefix.length + dueBytes);
  }

  readDueMs(key: Buffer): number {
    return Number(key.readBigUInt64BE(this.messagePrefix.length));
  }
}
