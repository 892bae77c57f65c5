import { validateKey, validateRevision } from '../../client/core/arguments.js';
import type { ClientMutation } from '../../client/core/mutations.js';
import { checkTransactionSize } from '../../client/core/transactions/write_buffer.js';
import { invalidArgument, SkerryError } from '../../client/errors.js';
import { type Key, KeyCodec } from '../../client/kv/key_codec.js';
import { toMapKey } from '../../model/encoded_key.js';
import type { Mutation, WriteRequest, WriteResponse } from '../../net/gen/skerry/gateway/v1/gateway.js';
import { asBuffer } from '../../net/wire/generated_messages.js';
import type { Check } from '../../net/wire/kv_codec.js';
import { isReserved, reservedKeyError } from './key_selection.js';
import { idempotencyKeyBytesMax } from './limits.js';

export type PlannedMutation = ClientMutation & { readonly key: Buffer };

/** A write in the terms of the client. */
export interface WritePlan {
  /** The checks of the request, followed by one for each lock in `holding`. */
  readonly checks: readonly Check[];
  readonly mutations: readonly PlannedMutation[];
}

/** @throws SkerryError INVALID_ARGUMENT */
export function planWrite(request: WriteRequest): WritePlan {
  if (Buffer.byteLength(request.idempotencyKey) > idempotencyKeyBytesMax) {
    const message = `idempotency_key can have at most ${idempotencyKeyBytesMax} bytes: use a UUID`;
    throw invalidArgument('idempotency_key', 'KEY_TOO_LARGE', message);
  }
  // An oversized write is rejected before any work is done for each of its keys.
  checkTransactionSize(request.mutations.length, 0);
  const checks = request.checks.map(({ key, revision }) => ({
    key: validateKey(key),
    revision: validateRevision(revision),
  }));
  for (const { name, token } of request.holding) {
    // Revision 0 would pass precisely if the lock is not held.
    if (token === 0) throw invalidArgument('holding', 'OUT_OF_RANGE', 'holding needs the token of the lock');
    checks.push({ key: KeyCodec.whole.locks.encode(decodeLockName(name)), revision: validateRevision(token) });
  }
  const mutations = request.mutations.map(toClientMutation);
  if (checks.length + mutations.length === 0) {
    throw invalidArgument('mutations', 'BATCH_EMPTY', 'a write needs a mutation or a check');
  }
  if (!request.reservedKeys && mutations.some(({ key }) => isReserved(key))) throw reservedKeyError('key');
  if (mutations.length > 1 && new Set(mutations.map(({ key }) => toMapKey(key))).size < mutations.length) {
    throw invalidArgument('mutations', 'DUPLICATE_KEY', 'a write can change each key once: combine its mutations');
  }
  return { checks, mutations };
}

/** @throws SkerryError INVALID_ARGUMENT */
export function decodeLockName(name: Uint8Array): Key {
  if (name.length === 0) throw invalidArgument('name', 'KEY_EMPTY', 'a lock needs a name');
  try {
    return KeyCodec.whole.decode(asBuffer(name));
  } catch (error) {
    if (!(error instanceof SkerryError)) throw error;
    throw invalidArgument('name', 'MALFORMED', 'the name of a lock must be UTF-8 text or an encoded tuple');
  }
}

/** The response to a write that was not applied. `failed` has indexes into the checks of its plan. */
export function toRejection(request: WriteRequest, failed: readonly number[]): WriteResponse {
  const count = request.checks.length;
  const lostLocks = failed.filter((at) => at >= count).map((at) => at - count);
  return { applied: false, revision: 0, failedChecks: failed.filter((at) => at < count), lostLocks, results: [] };
}

function toClientMutation({ key: bytes, op, tag, ttlMs, keepExpiry }: Mutation): PlannedMutation {
  const key = validateKey(bytes);
  if (op === undefined || op.value === false) {
    throw invalidArgument('mutations', 'UNKNOWN_VALUE', 'a mutation needs put, delete, increment or touch');
  }
  switch (op.$case) {
    case 'put':
      return { type: 'set', key, value: op.value, tag, expireInMs: ttlMs };
    case 'delete':
      return { type: 'delete', key };
    case 'increment':
      return { type: 'fold', key, by: 'sum', operand: BigInt(op.value), expireInMs: ttlMs, keepExpiry };
    case 'touch':
      return { type: 'touch', key, expireInMs: ttlMs };
  }
}
