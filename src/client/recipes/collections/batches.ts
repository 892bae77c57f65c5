import type { OperationOptions } from '../../core/arguments.js';
import type { KeyEntry } from '../../core/raw_types.js';
import type { RawTransaction } from '../../core/transactions/raw_transaction.js';
import type { Committed } from '../../core/transactions/runner.js';
import { hasErrorCode } from '../../errors.js';
import type { KeyCodec } from '../../kv/key_codec.js';
import type { CollectionLayout } from './layout.js';
import { rethrowWithoutCallback } from './timeouts.js';

/** Divides a pass over the documents or over an index into batches, each of which is one transaction. */

export const batchKeysMax = 200;
export const batchBytesTarget = 4 * 1024 * 1024;
/** A long pass should outlast a failover, or the locks of a few dead clients. */
const batchAttemptsMax = 3;

/** `after` is the last key that has been processed, in base64, or is empty at the start. */
export interface PassPosition {
  readonly after: string;
  readonly documents: number;
}

/** The keys of one pass. `last` is null in a hash keyspace, where new keys do not gather at the end. */
export interface Extent {
  readonly keys: KeyCodec;
  readonly last: Buffer | null;
}

export const start: PassPosition = { after: '', documents: 0 };

export async function retryBatch<T>(transact: () => Promise<Committed<T>>): Promise<T> {
  for (let attempt = 1; ; attempt++) {
    try {
      return (await transact().catch(rethrowWithoutCallback)).value;
    } catch (error) {
      if (attempt === batchAttemptsMax || !hasErrorCode(error, 'DEADLINE_EXCEEDED')) throw error;
    }
  }
}

/** A pass ends at the key that was last at its start, or it would never catch up with ascending ids. */
export async function findExtent(
  { documents: { client } }: CollectionLayout,
  keys: KeyCodec,
  options: OperationOptions,
): Promise<Extent> {
  if (!client.isOrdered) return { keys, last: null };
  const prefix = keys.encodePrefix([]);
  const request = { ...options, prefix, reverse: true, limit: 1, keysOnly: true, consistency: 'linearizable' } as const;
  for await (const { key } of client.scan(request)) return { keys, last: key };
  return { keys, last: prefix };
}

/** Returns null at the end. A batch has no rows if it has found only keys of nested subspaces. */
export async function listBatch(
  transaction: RawTransaction,
  { keys, last }: Extent,
  from: PassPosition,
): Promise<{ readonly rows: KeyEntry[]; readonly position: PassPosition } | null> {
  const prefix = keys.encodePrefix([]);
  const after = from.after === '' ? undefined : Buffer.from(from.after, 'base64');
  const rows: KeyEntry[] = [];
  let bytes = 0;
  let reached: Buffer | null = null;
  for await (const row of transaction.scan({ prefix, after, limit: batchKeysMax, validate: false })) {
    if (last !== null && row.key.compare(last) > 0) break;
    reached = row.key;
    if (keys.has(row.key)) rows.push(row);
    if ((bytes += row.value.length) >= batchBytesTarget) break;
  }
  if (reached === null) return null;
  if (keys.isFlat && last !== null) reached = keys.skipNested(reached, false);
  return { rows, position: { after: reached.toString('base64'), documents: from.documents + rows.length } };
}
