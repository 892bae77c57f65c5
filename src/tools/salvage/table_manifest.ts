import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { BinaryReader, BinaryWriter } from '@bufbuild/protobuf/wire';
import { keyAfter } from '../../model/encoded_key.js';
import type { RowRange } from '../../storage/keys.js';
import { decodeEdits, encodeEdits } from '../../storage/rocksdb/manifest_log.js';

/**
 * Removes a table file from the MANIFEST of a RocksDB database. RocksDB refuses to open a database with an
 * unreadable table, and Skerry's bindings have no call that repairs one.
 */
const tags = { comparator: 1, compactionCursor: 5, deletedTable: 6, newTable: 103 } as const;
/** The fields with one varint: log and file numbers, the last sequence and the last column family. */
const numberTags: ReadonlySet<number> = new Set([2, 3, 4, 9, 10, 203]);
/** A tag with this bit is followed by one string. */
const skippableBit = 1 << 13;
const endOfTableAttributes = 1;
/** RocksDB appends a sequence number and a type to each key. */
const keySuffixBytes = 8;

interface Table extends RowRange {
  readonly level: number;
  readonly number: number;
}

/** Returns the range of the table's keys, or null if the database has no such table. It must be closed. */
export async function dropTable(directory: string, number: number): Promise<RowRange | null> {
  const path = join(directory, (await readFile(join(directory, 'CURRENT'), 'utf8')).trim());
  const edits = decodeEdits(await readFile(path));
  const tables = new Map<number, Table>();
  for (const edit of edits) applyEdit(new BinaryReader(edit), tables);
  const table = tables.get(number);
  if (table === undefined) return null;
  const deletion = new BinaryWriter().uint32(tags.deletedTable).uint32(table.level).uint64(number).finish();
  await writeFile(path, encodeEdits([...edits, Buffer.from(deletion)]));
  return { start: table.start, end: table.end };
}

/** Stops at any other field, because RocksDB writes those after the tables. */
function applyEdit(edit: BinaryReader, tables: Map<number, Table>): void {
  while (edit.pos < edit.len) {
    const tag = edit.uint32();
    if (numberTags.has(tag)) edit.uint64();
    else if (tag === tags.comparator || (tag & skippableBit) !== 0) edit.bytes();
    else if (tag === tags.compactionCursor) {
      edit.uint32();
      edit.bytes();
    } else if (tag === tags.deletedTable) {
      edit.uint32();
      tables.delete(Number(edit.uint64()));
    } else if (tag === tags.newTable) {
      const table = readTable(edit);
      tables.set(table.number, table);
    } else return;
  }
}

function readTable(edit: BinaryReader): Table {
  const readKey = (): Buffer => Buffer.from(edit.bytes().subarray(0, -keySuffixBytes));
  const level = edit.uint32();
  const number = Number(edit.uint64());
  // The size precedes the keys, and two sequence numbers follow them.
  edit.uint64();
  const start = readKey();
  const end = keyAfter(readKey());
  edit.uint64();
  edit.uint64();
  while (edit.uint32() !== endOfTableAttributes) edit.bytes();
  return { level, number, start, end };
}
