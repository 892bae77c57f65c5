import type { RawTransaction } from '../../src/client/index.js';

/*
 * Lists that are stored as one key per element, so that a transaction can read one only by scanning a range.
 * An append inserts a key that no other transaction has read. Only range validation can detect that conflict.
 */

/** The lists with a hash tag lie in one shard. The others are spread over all shards. */
export const rangeLists = ['span-a/', 'span-b/', '{span-c}/', '{span-d}/'];

/** Small pages make a scan span several requests. */
const pageSize = 16;

export async function readRangeList(source: Pick<RawTransaction, 'scan'>, prefix: string): Promise<number[]> {
  const keys: string[] = [];
  for await (const { key } of source.scan({ prefix, pageSize, keysOnly: true })) keys.push(key.toString());
  return keys.sort().map((key) => Number(key.slice(key.lastIndexOf('/') + 1)));
}

export function appendToRangeList(tx: RawTransaction, prefix: string, position: number, element: number): void {
  tx.add({ type: 'set', key: `${prefix}${String(position).padStart(6, '0')}/${element}`, value: '' });
}
