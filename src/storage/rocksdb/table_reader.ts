import { mkdir, rm, stat, writeFile } from 'node:fs/promises';
import { errorMessage, hasCode } from '../../base/thrown.js';
import { varintSize, Writer } from '../../net/wire/writer.js';
import { linkOrCopy } from '../accelerator/table_files.js';
import { EngineError } from '../engine.js';
import type { RowRange } from '../keys.js';
import { viewSliceBytes, viewSliceRows } from '../limits.js';
import { encodeEdits } from './manifest_log.js';
import { type CursorRows, type Database, toErrorCode } from './rocksdb_binding.js';

/*
 * Reads a single table file without the accelerator. The bindings open only whole databases, so the file is
 * made into one, with a manifest that lists nothing else. RocksDB then verifies and decompresses its blocks.
 * The manifest uses only fields that every release of RocksDB reads (its db/version_edit.h).
 */
const Field = Object.freeze({ comparator: 1, logNumber: 2, nextFileNumber: 3, lastSequence: 4, newFile: 100 });
const tableNumber = 2;
/** What follows the user's key in an internal one: the type `value`, and the sequence number 0. */
const keySuffix = Buffer.of(1, 0, 0, 0, 0, 0, 0, 0);

export interface TableToRead extends RowRange {
  readonly path: string;
  readonly keys: number;
}

/**
 * Yields the rows of a table file in slices. `directory` must not exist, and is removed afterwards.
 * @throws EngineError `corruption` if the file is missing or corrupt, or has another number of rows
 */
export async function* readTable(
  table: TableToRead,
  directory: string,
  open: (path: string) => Promise<Database>,
): AsyncIterable<CursorRows['rows']> {
  try {
    await createDatabase(table, directory);
    const db = await open(directory);
    try {
      yield* readRows(db, table);
    } finally {
      await db.close();
    }
  } catch (cause) {
    if (toErrorCode(cause) !== 'corruption' && !hasCode(cause, 'ENOENT')) throw cause;
    throw new EngineError('corruption', `${table.path} is missing or corrupt: ${errorMessage(cause)}`, { cause });
  } finally {
    await rm(directory, { recursive: true, force: true });
  }
}

function* readRows(db: Database, { start, end, keys }: TableToRead): Iterable<CursorRows['rows']> {
  const cursor = db.openCursor({ start, end, reverse: false, values: true, stepBytes: viewSliceBytes });
  try {
    let count = 0;
    for (let isFinished = false; !isFinished;) {
      const { rows, finished } = cursor.read(viewSliceRows);
      isFinished = finished;
      count += rows.length / 2;
      yield rows;
    }
    if (count !== keys) throw new EngineError('corruption', `it has ${count} rows instead of ${keys}`);
  } finally {
    cursor.close();
  }
}

async function createDatabase(table: TableToRead, directory: string): Promise<void> {
  const { size } = await stat(table.path);
  await mkdir(directory);
  await linkOrCopy(table.path, `${directory}/${String(tableNumber).padStart(6, '0')}.sst`);
  await writeFile(`${directory}/MANIFEST-000001`, encodeManifest(table, size));
  await writeFile(`${directory}/CURRENT`, 'MANIFEST-000001\n');
}

function encodeManifest({ start, end }: RowRange, fileBytes: number): Buffer {
  const [smallest, largest] = [Buffer.concat([start, keySuffix]), Buffer.concat([end, keySuffix])];
  const [level, sequence] = [0, 0];
  const edit = encodeValues([
    ...[Field.comparator, Buffer.from('leveldb.BytewiseComparator')],
    ...[Field.logNumber, 0, Field.nextFileNumber, tableNumber + 1, Field.lastSequence, sequence],
    ...[Field.newFile, level, tableNumber, fileBytes, smallest, largest, sequence, sequence],
  ]);
  return encodeEdits([edit]);
}

/** A number becomes a varint, and bytes follow their length. */
function encodeValues(values: readonly (number | Buffer)[]): Buffer {
  const parts = values.flatMap((value) =>
    typeof value === 'number' ? [encodeVarint(value)] : [encodeVarint(value.length), value],
  );
  return Buffer.concat(parts);
}

function encodeVarint(value: number): Buffer {
  const writer = new Writer(varintSize(value));
  writer.varint(value);
  return writer.finish();
}
