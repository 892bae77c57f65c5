import { toMapKey } from '../../../model/encoded_key.js';
import { swappedRowsMax } from '../limits.js';
import { RedisError } from '../protocol/reply.js';
import { decodeHead, encodeHead, headTag } from './head.js';
import type { Keys } from './keys.js';
import { collectionOfRow, databaseRows, elementPrefix, keyOfRow, keyRow, type RedisRow } from './rows.js';

type StoredRow = RedisRow & { readonly key: Buffer };

/**
 * Exchanges the contents of two databases in one transaction. The database is part of each row's key, so all
 * rows have to be rewritten.
 * @throws RedisError if there are too many
 */
export async function swapDatabases(one: Keys, other: Keys): Promise<void> {
  const rows = await readRows(one, swappedRowsMax);
  const otherRows = await readRows(other, swappedRowsMax - rows.length);
  await one.forEachPaced([...rows, ...otherRows], ({ key }) => {
    if (keyOfRow(key) !== null) one.tx.delete(key);
  });
  await moveRows(rows, one, other);
  await moveRows(otherRows, other, one);
}

async function readRows({ tx, database }: Keys, limit: number): Promise<StoredRow[]> {
  const rows: StoredRow[] = [];
  for await (const row of tx.scanValidated(databaseRows(database))) {
    tx.memory.add(row.value, row.key.length);
    if (rows.push(row) <= limit) continue;
    throw new RedisError(
      `ERR SWAPDB can exchange databases with at most ${swappedRowsMax} rows together; use MOVE for each key instead`,
    );
  }
  return rows;
}

/** Collections get new generations, because garbage collection relies on a deleted one never returning. */
async function moveRows(rows: readonly StoredRow[], from: Keys, to: Keys): Promise<void> {
  const { tx } = to;
  /** The new element prefixes, by the old ones. A key row precedes the rows of its elements. */
  const prefixes = new Map<string, Buffer>();
  await to.forEachPaced(rows, (row) => {
    const key = keyOfRow(row.key);
    if (key === null) {
      const collection = collectionOfRow(row.key);
      const old = elementPrefix(collection.key, collection.generation, from.database);
      const prefix = prefixes.get(toMapKey(old));
      // Without a prefix, the row belongs to a deleted collection.
      if (prefix !== undefined) tx.set(Buffer.concat([prefix, row.key.subarray(old.length)]), row);
    } else if (row.tag === headTag) {
      const content = decodeHead(row.value);
      const old = elementPrefix(key, content.generation, from.database);
      const { generation, elements } = to.newCollection(key, content.type);
      prefixes.set(toMapKey(old), elements);
      tx.discard(old);
      tx.set(keyRow(key, to.database), { ...row, value: encodeHead({ ...content, generation }) });
    } else tx.set(keyRow(key, to.database), row);
  });
}
