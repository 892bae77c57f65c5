import type { Enqueue } from '../../../gen/skerry/deno/v1/kv_connect.js';
import * as limits from '../limits.js';
import type { DenoWrite } from './atomic_write.js';
import type { ReadRange } from './snapshot_read.js';
import { DenoKvError } from './values.js';

/** Validates requests against the limits of Deno KV before they are sent. Violations throw DenoKvError. */

function atMost(size: number, max: number, what: string): void {
  if (size > max) throw new DenoKvError(`${what}: ${size}; at most ${max} are allowed`);
}

/** Keys that start with ff are reserved for the queue (queue_rows.ts). */
function checkKey(key: Uint8Array): void {
  atMost(key.length, limits.denoKeyBytesMax, 'too many bytes in a key');
  if (key.length === 0 || key[0] === 0xff) throw new DenoKvError('a key must not be empty or begin with the byte 0xff');
}

export function checkRanges(ranges: readonly ReadRange[]): void {
  atMost(ranges.length, limits.rangesMax, 'too many ranges in a read');
  for (const { start, end, limit } of ranges) {
    if (limit < 1) throw new DenoKvError('the limit of a range must be at least 1');
    // A bound may have one more byte, to express the successor of the longest key.
    for (const bound of [start, end]) atMost(bound.length, limits.denoKeyBytesMax + 1, 'too many bytes in a key');
  }
  const entries = ranges.reduce((sum, { limit }) => sum + limit, 0);
  atMost(entries, limits.rangeEntriesMax, 'too many entries in a read');
}

export function checkWatchedKeys(keys: readonly Buffer[]): void {
  if (keys.length === 0) throw new DenoKvError('a watch needs at least one key');
  atMost(keys.length, limits.watchedKeysMax, 'too many keys in a watch');
  keys.forEach(checkKey);
}

export function checkWrite({ checks, mutations, messages }: DenoWrite, wallMs: number): void {
  atMost(checks.length, limits.checksMax, 'too many checks in a write');
  atMost(mutations.length + messages.length, limits.mutationsMax, 'too many mutations in a write');
  let bytes = 0;
  for (const { key } of checks) {
    checkKey(key);
    bytes += key.length;
  }
  for (const mutation of mutations) {
    checkKey(mutation.key);
    bytes += mutation.key.length;
    if (mutation.type === 'delete') continue;
    atMost(mutation.value.value.length, limits.denoValueBytesMax, 'too many bytes in a value');
    bytes += mutation.value.value.length;
  }
  for (const message of messages) bytes += checkMessage(message, wallMs);
  atMost(bytes, limits.writeBytesMax, 'too many bytes in a write');
}

/** Returns the size of the message. */
function checkMessage({ payload, deadlineMs, keysIfUndelivered, backoffSchedule }: Enqueue, wallMs: number): number {
  atMost(payload.length, limits.denoValueBytesMax, 'too many bytes in a message');
  atMost(keysIfUndelivered.length, limits.undeliveredKeysMax, 'too many keys in keysIfUndelivered');
  atMost(backoffSchedule.length, limits.backoffsMax, 'too many intervals in a backoff schedule');
  for (const pause of backoffSchedule) {
    if (!(pause >= 0 && pause <= limits.backoffMsMax)) {
      throw new DenoKvError(`a backoff interval must be from 0 to ${limits.backoffMsMax} ms`);
    }
  }
  if (!(deadlineMs - wallMs <= limits.delayMsMax)) {
    throw new DenoKvError(`a message can be delayed by at most ${limits.delayMsMax} ms`);
  }
  keysIfUndelivered.forEach(checkKey);
  return keysIfUndelivered.reduce((sum, key) => sum + key.length, payload.length);
}
