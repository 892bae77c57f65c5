import type { Engine } from '../../src/storage/engine.js';
import { isConsumerRow, isIdempotencyRow, isLockRow } from '../../src/net/wire/client_rows.js';
import { isLeasedDenoMessage, isRedisNodeRow } from '../../src/net/wire/frontend_rows.js';
import { counterBytes, type Mutation } from '../../src/net/wire/kv_codec.js';
import { decodeRow, rowHeaderBytesMax } from '../../src/net/wire/row_codec.js';
import type { ShardWrite } from '../shard/shard_write.js';

/**
 * Decides which writes a keyspace at its quota still accepts: those that do not increase its size. Removing
 * data often takes more than a delete. Popping from a Redis list also rewrites the list's metadata, and a
 * queue consumer moves a message before it deletes it.
 */

/** Whether the write must be compared with the entries that it replaces. */
export function mayGrow({ mutations }: ShardWrite): boolean {
  return mutations.some((mutation) => (storedValueBytes(mutation) ?? -1) >= 0);
}

/**
 * Whether the write stores more bytes than it replaces and deletes. The rows are read outside the Raft log,
 * so concurrent writes can make the result wrong by their own size. Deleted ranges are not credited.
 * @throws EngineError
 */
export async function grows(engine: Pick<Engine, 'getMany'>, write: ShardWrite): Promise<boolean> {
  // Only the last mutation of a key decides what remains.
  const changes = new Map<string, { readonly key: Buffer; readonly valueBytes: number }>();
  for (const [at, mutation] of write.mutations.entries()) {
    const valueBytes = storedValueBytes(mutation);
    const key = write.keyAt(at);
    if (valueBytes !== null) changes.set(key.toString('latin1'), { key, valueBytes });
  }
  const keys: Buffer[] = [];
  let addedBytes = 0;
  for (const { key, valueBytes } of changes.values()) {
    keys.push(key);
    if (valueBytes >= 0) addedBytes += key.length + valueBytes;
  }
  // The rows end early only if they alone are larger than all that the write adds.
  const rows = await engine.getMany(keys, addedBytes + keys.length * rowHeaderBytesMax);
  let freedBytes = 0;
  for (const [at, key] of keys.entries()) {
    const row = rows[at] ?? null;
    if (row !== null) freedBytes += key.length + decodeRow(row).value.length;
  }
  return addedBytes > freedBytes;
}

/** Returns the size of the value that remains, -1 for a delete, or null if the mutation does not count. */
function storedValueBytes(mutation: Mutation): number | null {
  switch (mutation.kind) {
    case 'set':
      return isBookkeeping(mutation) ? null : mutation.value.length;
    case 'swap':
      return mutation.value?.length ?? -1;
    case 'fold':
      return counterBytes;
    case 'delete':
      return -1;
    case 'touch':
    case 'deleteRange':
      return null;
  }
}

/**
 * Whether freeing space may depend on the entry. A job may need a lock before it deletes, and a delete may
 * have an idempotency key. A consumer may move a message to another shard, which does not see the matching
 * delete. Redis frontends need their registration rows to discover each other.
 */
function isBookkeeping({ key, value }: Extract<Mutation, { kind: 'set' }>): boolean {
  const isClientRow = isLockRow(key, value) || isConsumerRow(key, value) || isIdempotencyRow(key, value);
  return isClientRow || isLeasedDenoMessage(key, value) || isRedisNodeRow(key);
}
