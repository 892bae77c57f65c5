import { mapSliced, type Sliced } from '../../base/slices.js';
import { validateKey, validateRevision } from '../../client/core/arguments.js';
import { asNotification, type ClientMutation } from '../../client/core/mutations.js';
import { checkTransactionSize } from '../../client/core/transactions/write_buffer.js';
import { invalidArgument, SkerryError } from '../../client/errors.js';
import { type Key, KeyCodec } from '../../client/kv/key_codec.js';
import { isNotificationKey } from '../../client/recipes/queue/queue.js';
import { toMapKey } from '../../model/encoded_key.js';
import type { HeldLock, Mutation, WriteRequest, WriteResponse } from '../../gen/skerry/gateway/v1/gateway.js';
import { asBuffer } from '../../net/wire/generated_messages.js';
import type { Check } from '../../net/wire/kv_codec.js';
import { isReserved, reservedKeyError } from './key_selection.js';
import { idempotencyKeyBytesMax } from './limits.js';

export type PlannedMutation = ClientMutation & { readonly key: Buffer };

/** A write in the terms of the client. */
export interface WritePlan {
  /** The checks of the request, followed by one for each lock in `holding`. */
  readonly checks: readonly Check[];
  /** The mutations of the request, followed by those that enqueue its messages. */
  readonly mutations: readonly PlannedMutation[];
}

/** @throws SkerryError INVALID_ARGUMENT */
export function* planWrite(request: WriteRequest, enqueued: readonly PlannedMutation[]): Sliced<WritePlan> {
  checkUniqueText('idempotency_key', request.idempotencyKey);
  // Each attempt would give its messages new keys, which the attempts with one ticket must share.
  if (request.ticket !== undefined && (request.idempotencyKey !== '' || enqueued.length > 0)) {
    throw invalidArgument(
      'ticket',
      'CONTRADICTORY',
      'a write with a ticket can have no idempotency key and no messages',
    );
  }
  // An oversized write is rejected before any work is done for each of its keys.
  checkTransactionSize(request.mutations.length + enqueued.length, 0);
  const checks = yield* mapSliced(request.checks, ({ key, revision }) => ({
    key: validateKey(key),
    revision: validateRevision(revision),
  }));
  yield* mapSliced(request.holding, (held) => checks.push(toHeldCheck(held)));
  const mutations = yield* mapSliced(request.mutations, (one) => markNotification(toClientMutation(one), request));
  if (checks.length + mutations.length + enqueued.length === 0) {
    throw invalidArgument('mutations', 'BATCH_EMPTY', 'a write needs a mutation or a check');
  }
  if (!request.reservedKeys && mutations.some(({ key }) => isReserved(key))) throw reservedKeyError('key');
  if (mutations.length > 1 && (yield* countKeys(mutations)) < mutations.length) {
    throw invalidArgument('mutations', 'DUPLICATE_KEY', 'a write can change each key once: combine its mutations');
  }
  return { checks, mutations: mutations.concat(enqueued) };
}

function* countKeys(mutations: readonly PlannedMutation[]): Sliced<number> {
  const names = new Set<string>();
  yield* mapSliced(mutations, ({ key }) => names.add(toMapKey(key)));
  return names.size;
}

/** Go and Python send the rows of their messages as puts. The key of a ticket must stay in its commit. */
function markNotification(mutation: PlannedMutation, { reservedKeys, ticket }: WriteRequest): PlannedMutation {
  const { key } = mutation;
  if (!reservedKeys || mutation.type !== 'set' || mutation.value.length > 0 || !isNotificationKey(key)) return mutation;
  return ticket !== undefined && key.equals(ticket.key) ? mutation : asNotification(mutation);
}

/** @throws SkerryError INVALID_ARGUMENT */
export function checkUniqueText(field: 'idempotency_key' | 'transaction_id', text: string): void {
  if (Buffer.byteLength(text) <= idempotencyKeyBytesMax) return;
  throw invalidArgument(
    field,
    'KEY_TOO_LARGE',
    `${field} can have at most ${idempotencyKeyBytesMax} bytes: use a UUID`,
  );
}

/** @throws SkerryError INVALID_ARGUMENT */
export function checkElementCount(field: string, count: number, max: number): void {
  if (count <= max) return;
  throw invalidArgument(field, 'BATCH_TOO_LARGE', `${field} can have at most ${max} elements: send fewer at a time`);
}

/** @throws SkerryError INVALID_ARGUMENT */
export function toHeldCheck({ name, token }: HeldLock): Check {
  // Revision 0 would pass precisely if the lock is not held.
  if (token === 0) throw invalidArgument('holding', 'OUT_OF_RANGE', 'holding needs the token of the lock');
  return { key: KeyCodec.whole.locks.encode(decodeName(name, 'name')), revision: validateRevision(token) };
}

/** Decodes the name of a lock or a queue. @throws SkerryError INVALID_ARGUMENT */
export function decodeName(name: Uint8Array, field: 'name' | 'queue' | 'dead_letter_queue'): Key {
  const owner = field === 'name' ? 'a lock' : 'a queue';
  if (name.length === 0) throw invalidArgument(field, 'KEY_EMPTY', `${owner} needs a name`);
  try {
    return KeyCodec.whole.decode(asBuffer(name));
  } catch (error) {
    if (!(error instanceof SkerryError)) throw error;
    throw invalidArgument(field, 'MALFORMED', `the name of ${owner} must be UTF-8 text or an encoded tuple`);
  }
}

/** The response to a write that was not applied. `failed` has indexes into the checks of its plan. */
export function toRejection(request: WriteRequest, failed: readonly number[]): WriteResponse {
  const count = request.checks.length;
  const lostLocks = failed.filter((at) => at >= count).map((at) => at - count);
  return { applied: false, revision: 0, failedChecks: failed.filter((at) => at < count), lostLocks, results: [] };
}

/** @throws SkerryError INVALID_ARGUMENT */
export function toClientMutation({ key: bytes, op, tag, ttlMs, keepExpiry }: Mutation): PlannedMutation {
  const key = validateKey(bytes);
  if (op === undefined || op.value === false) {
    throw invalidArgument('mutations', 'UNKNOWN_VALUE', 'a mutation needs put, delete, increment or touch');
  }
  switch (op.$case) {
    case 'put':
      return { type: 'set', key, value: op.value, tag, expireInMs: ttlMs, keepExpiry };
    case 'delete':
      return { type: 'delete', key };
    case 'increment':
      return { type: 'fold', key, by: 'sum', operand: BigInt(op.value), expireInMs: ttlMs, keepExpiry };
    case 'touch':
      return { type: 'touch', key, expireInMs: ttlMs };
  }
}
