import { assert } from '../../src/base/assert.js';
import type { Engine, EngineView } from '../../src/storage/engine.js';
import { ingestAfterBytes } from '../../src/storage/limits.js';
import { cutChunks, packedBytes, packedEnd, packRows } from '../../src/storage/packed_rows.js';
import { bytes, scan } from './contract_support.js';

/* Loads that are large enough for the accelerator to ingest a part of them. */

export const sortedTarget = { tag: 2, prefix: bytes('s/'), start: bytes('s/'), end: bytes('s0'), isSorted: true };
const valueBytes = 2_000;

const name = (i: number): string => String(i).padStart(8, '0');
export const sortedKey = (i: number): Buffer => bytes(`s/${name(i)}`);
export const sortedValue = (i: number, version: number): Buffer => Buffer.alloc(valueBytes, `${i}:${version},`);

/** Returns the number of rows of a load in which at least `rows` are ingested. */
export const ingestedRows = (rows: number): number => Math.ceil(ingestAfterBytes / valueBytes) + rows;

export function packedRow(tag: number, key: string, value: string | Buffer): Buffer {
  const rows = [{ key: bytes(key), value: Buffer.from(value) }];
  const packed = Buffer.alloc(packedBytes(rows, 0));
  packRows(packed, 0, rows, tag, 0);
  return packed;
}

export function sortedRows(count: number, version: number): Buffer[] {
  return Array.from({ length: count }, (_, i) => packedRow(sortedTarget.tag, name(i), sortedValue(i, version)));
}

/** Adds the closing count. Most chunks end within a row. */
export function chunksOf(rows: readonly Buffer[]): Buffer[] {
  return cutChunks(Buffer.concat([...rows, packedEnd(rows.length)]), 250_000);
}

export async function loadSorted(engine: Engine, rows: readonly Buffer[]): Promise<number> {
  const loader = await engine.openLoader([sortedTarget]);
  await Promise.all(chunksOf(rows).map((chunk) => loader.write(chunk)));
  return loader.finish();
}

/** Counts the rows of the target, each of which must be intact and of this version. */
export async function countSortedRows(source: Pick<EngineView, 'scan'>, version: number): Promise<number> {
  const { rows } = await scan(source, sortedTarget);
  for (const { key, value } of rows) {
    assert(value.equals(sortedValue(Number(key.subarray(2).toString()), version)), 'a row has its value');
  }
  return rows.length;
}
