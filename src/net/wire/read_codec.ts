import { Error as SkerryErrorMessage } from '../../gen/skerry/v1/error.js';
import { decodeUnbounded, encodeGenerated } from './generated_messages.js';
import { emptyBytes, Reader } from './reader.js';
import { bytesFieldSize, numberFieldSize, optionalBytesFieldSize, plainBytesFieldSize, Writer } from './writer.js';

/**
 * The codecs of read operations and their results. Decoded byte strings are views of the body. An entry is
 * sent in its row format (row_codec.ts).
 */

export interface ScanOp {
  readonly startKey: Buffer;
  /** An empty key means the end of the shard. */
  readonly endKey: Buffer;
  /** The maximum number of rows. Zero selects the store's default. */
  readonly limit: number;
  readonly reverse: boolean;
  readonly keysOnly: boolean;
  readonly prefix: Buffer;
  /** If true, the rows of the page are counted instead of returned. */
  readonly countOnly?: boolean;
  /** If this key is not empty, a scan with countOnly counts only the user keys below it. */
  readonly countBelow?: Buffer;
  /** Like countOnly, which it replaces, but index rows are not counted. */
  readonly countWithoutIndexRows?: boolean;
  /** If this list is not empty, a watch covers these user keys instead of the range. */
  readonly watchedKeys?: readonly Buffer[];
  /** See ScanOp in kv.proto. */
  readonly mark?: Buffer | undefined;
}

export interface KeyRow {
  readonly key: Buffer;
  /** See row_codec.ts. */
  readonly row: Buffer;
}

export interface RowsResult {
  readonly rows: readonly KeyRow[];
  /** True if more rows follow from nextKey. */
  readonly more: boolean;
  readonly nextKey: Buffer;
  /** The number of rows that were counted instead of returned. */
  readonly count?: number;
  /** See RowsResult in kv.proto. */
  readonly mark?: Buffer | undefined;
}

/** Lets batched reads prove since when their keys are unchanged. See RowsResult in kv.proto. */
export interface ReadStamps {
  readonly source: number;
  readonly read: number;
  /** The last write of a missing key. */
  readonly write: number;
  /** The last change of any key, or 0 if it is unknown. */
  readonly change: number;
}

/** Returns the number of rows whose user key is below `below`. An empty bound excludes none. */
export function countRowsBelow(rows: readonly KeyRow[], below: Buffer = emptyBytes): number {
  return below.length === 0 ? rows.length : rows.filter(({ key }) => key.compare(below) < 0).length;
}

const valueTag = (1 << 3) | 2;

/** `row` is null if the key does not exist. */
export function encodeValueResult(row: Buffer | null): Buffer {
  const writer = new Writer(optionalBytesFieldSize(row));
  writer.optionalBytesField(valueTag, row);
  return writer.finish();
}

/** @throws WireError */
export function decodeValueResult(body: Buffer): Buffer | null {
  const reader = new Reader(body);
  let row: Buffer | null = null;
  while (reader.more()) {
    const tag = reader.tag();
    if (tag === valueTag) row = reader.bytes();
    else reader.skip(tag);
  }
  return row;
}

const existsTrue = Buffer.from([1]);
const existsFalse = Buffer.from([0]);

/** Shared buffers: do not write to them. */
export function encodeExistsResult(exists: boolean): Buffer {
  return exists ? existsTrue : existsFalse;
}

/** @throws WireError */
export function decodeExistsResult(body: Buffer): boolean {
  return new Reader(body).bool();
}

const keysTag = (1 << 3) | 2;

export function encodeKeyList(keys: readonly Buffer[]): Buffer {
  let size = 0;
  for (const key of keys) size += bytesFieldSize(key.length);
  const writer = new Writer(size);
  for (const key of keys) writer.bytesField(keysTag, key);
  return writer.finish();
}

/** @throws WireError */
export function decodeKeyList(body: Buffer): Buffer[] {
  const reader = new Reader(body);
  const keys: Buffer[] = [];
  while (reader.more()) {
    const tag = reader.tag();
    if (tag === keysTag) {
      reader.countItem();
      keys.push(reader.bytes());
    } else {
      reader.skip(tag);
    }
  }
  return keys;
}

const scanStartTag = (1 << 3) | 2;
const scanEndTag = (2 << 3) | 2;
const scanLimitTag = (3 << 3) | 0;
const scanReverseTag = (4 << 3) | 0;
const scanKeysOnlyTag = (5 << 3) | 0;
const scanPrefixTag = (6 << 3) | 2;
const scanCountOnlyTag = (7 << 3) | 0;
const scanCountBelowTag = (8 << 3) | 2;
const scanWatchedKeysTag = (9 << 3) | 2;
const scanMarkTag = (10 << 3) | 2;
const scanCountWithoutIndexRowsTag = (11 << 3) | 0;

export function encodeScanOp(scan: ScanOp): Buffer {
  const {
    countOnly = false,
    countWithoutIndexRows = false,
    countBelow = emptyBytes,
    watchedKeys = [],
    mark = null,
  } = scan;
  const writer = new Writer(
    plainBytesFieldSize(scan.startKey) +
      plainBytesFieldSize(scan.endKey) +
      numberFieldSize(scan.limit) +
      (scan.reverse ? 2 : 0) +
      (scan.keysOnly ? 2 : 0) +
      plainBytesFieldSize(scan.prefix) +
      (countOnly ? 2 : 0) +
      (countWithoutIndexRows ? 2 : 0) +
      plainBytesFieldSize(countBelow) +
      optionalBytesFieldSize(mark) +
      watchedKeys.reduce((size, key) => size + bytesFieldSize(key.length), 0),
  );
  writer.plainBytesField(scanStartTag, scan.startKey);
  writer.plainBytesField(scanEndTag, scan.endKey);
  writer.numberField(scanLimitTag, scan.limit);
  writer.boolField(scanReverseTag, scan.reverse);
  writer.boolField(scanKeysOnlyTag, scan.keysOnly);
  writer.plainBytesField(scanPrefixTag, scan.prefix);
  writer.boolField(scanCountOnlyTag, countOnly);
  writer.plainBytesField(scanCountBelowTag, countBelow);
  for (const key of watchedKeys) writer.bytesField(scanWatchedKeysTag, key);
  if (mark !== null) writer.bytesField(scanMarkTag, mark);
  writer.boolField(scanCountWithoutIndexRowsTag, countWithoutIndexRows);
  return writer.finish();
}

/** @throws WireError */
export function decodeScanOp(body: Buffer): ScanOp {
  const reader = new Reader(body);
  let startKey = emptyBytes;
  let endKey = emptyBytes;
  let limit = 0;
  let reverse = false;
  let keysOnly = false;
  let prefix = emptyBytes;
  let countOnly = false;
  let countWithoutIndexRows = false;
  let countBelow = emptyBytes;
  let mark: Buffer | undefined;
  const watchedKeys: Buffer[] = [];
  while (reader.more()) {
    const tag = reader.tag();
    if (tag === scanStartTag) startKey = reader.bytes();
    else if (tag === scanEndTag) endKey = reader.bytes();
    else if (tag === scanLimitTag) limit = reader.uint32();
    else if (tag === scanReverseTag) reverse = reader.bool();
    else if (tag === scanKeysOnlyTag) keysOnly = reader.bool();
    else if (tag === scanPrefixTag) prefix = reader.bytes();
    else if (tag === scanCountOnlyTag) countOnly = reader.bool();
    else if (tag === scanCountBelowTag) countBelow = reader.bytes();
    else if (tag === scanCountWithoutIndexRowsTag) countWithoutIndexRows = reader.bool();
    else if (tag === scanMarkTag) mark = reader.bytes();
    else if (tag === scanWatchedKeysTag) {
      reader.countItem();
      watchedKeys.push(reader.bytes());
    } else reader.skip(tag);
  }
  return {
    startKey,
    endKey,
    limit,
    reverse,
    keysOnly,
    prefix,
    countOnly,
    countWithoutIndexRows,
    countBelow,
    watchedKeys,
    mark,
  };
}

const rowsTag = (1 << 3) | 2;
const rowsMoreTag = (2 << 3) | 0;
const rowsNextKeyTag = (3 << 3) | 2;
const rowsCountTag = (4 << 3) | 0;
const stampSourceTag = (5 << 3) | 0;
const readStampTag = (6 << 3) | 0;
const writeStampTag = (7 << 3) | 0;
const changeStampTag = (8 << 3) | 0;
const rowsMarkTag = (9 << 3) | 2;
const rowKeyTag = (1 << 3) | 2;
const rowValueTag = (2 << 3) | 2;

function rowSize(row: KeyRow): number {
  return plainBytesFieldSize(row.key) + plainBytesFieldSize(row.row);
}

/** Rows are field 1 of their message. */
export function keyRowsSize(rows: readonly KeyRow[]): number {
  let size = 0;
  for (const row of rows) size += bytesFieldSize(rowSize(row));
  return size;
}

export function writeKeyRows(writer: Writer, rows: readonly KeyRow[]): void {
  for (const row of rows) {
    writer.messageHeader(rowsTag, rowSize(row));
    writer.plainBytesField(rowKeyTag, row.key);
    writer.plainBytesField(rowValueTag, row.row);
  }
}

const noStamps: ReadStamps = { source: 0, read: 0, write: 0, change: 0 };

export function encodeRowsResult(result: RowsResult, { source, read, write, change } = noStamps): Buffer {
  const { count = 0, mark = null } = result;
  const stampsSize = numberFieldSize(source) + numberFieldSize(read) + numberFieldSize(write) + numberFieldSize(change);
  const numbersSize = numberFieldSize(count) + stampsSize + optionalBytesFieldSize(mark);
  const writer = new Writer(
    keyRowsSize(result.rows) + (result.more ? 2 : 0) + plainBytesFieldSize(result.nextKey) + numbersSize,
  );
  writeKeyRows(writer, result.rows);
  writer.boolField(rowsMoreTag, result.more);
  writer.plainBytesField(rowsNextKeyTag, result.nextKey);
  writer.numberField(rowsCountTag, count);
  writer.numberField(stampSourceTag, source);
  writer.numberField(readStampTag, read);
  writer.numberField(writeStampTag, write);
  writer.numberField(changeStampTag, change);
  if (mark !== null) writer.bytesField(rowsMarkTag, mark);
  return writer.finish();
}

/** Returns an encoded RowsResult with a mark added. */
export function withMark(body: Buffer, mark: Buffer): Buffer {
  return Buffer.concat([body, encodeRowsResult({ rows: [], more: false, nextKey: emptyBytes, mark })]);
}

/** Returns the stamps of a RowsResult, or null if it has none. @throws WireError */
export function decodeReadStamps(body: Buffer): ReadStamps | null {
  const reader = new Reader(body);
  const stamps = { ...noStamps };
  while (reader.more()) {
    const tag = reader.tag();
    if (tag === stampSourceTag) stamps.source = reader.varint();
    else if (tag === readStampTag) stamps.read = reader.varint();
    else if (tag === writeStampTag) stamps.write = reader.varint();
    else if (tag === changeStampTag) stamps.change = reader.varint();
    else reader.skip(tag);
  }
  return stamps.source === 0 ? null : stamps;
}

/** Returns the nextKey of a RowsResult without decoding its rows. @throws WireError */
export function decodeNextKey(body: Buffer): Buffer {
  const reader = new Reader(body);
  while (reader.more()) {
    const tag = reader.tag();
    if (tag === rowsNextKeyTag) return reader.bytes();
    reader.skip(tag);
  }
  return emptyBytes;
}

/** Returns a RowsResult that has the number of a page's rows instead of them. @throws WireError */
export function toCountResult(body: Buffer): Buffer {
  const reader = new Reader(body);
  let count = 0;
  let nextKey = emptyBytes;
  let more = false;
  while (reader.more()) {
    const tag = reader.tag();
    if (tag === rowsTag) count++;
    if (tag === rowsMoreTag) more = reader.bool();
    else if (tag === rowsNextKeyTag) nextKey = reader.bytes();
    else reader.skip(tag);
  }
  return encodeRowsResult({ rows: [], more, nextKey, count });
}

/** @throws WireError */
export function decodeRowsResult(body: Buffer): RowsResult {
  const reader = new Reader(body);
  const rows: KeyRow[] = [];
  let more = false;
  let nextKey = emptyBytes;
  let count = 0;
  let mark: Buffer | undefined;
  while (reader.more()) {
    const tag = reader.tag();
    if (tag === rowsTag) rows.push(reader.nested(readKeyRow));
    else if (tag === rowsMoreTag) more = reader.bool();
    else if (tag === rowsNextKeyTag) nextKey = reader.bytes();
    else if (tag === rowsCountTag) count = reader.uint32();
    else if (tag === rowsMarkTag) mark = reader.bytes();
    else reader.skip(tag);
  }
  if (mark !== undefined) return { rows, more, nextKey, count, mark };
  return count === 0 ? { rows, more, nextKey } : { rows, more, nextKey, count };
}

export function readKeyRow(reader: Reader): KeyRow {
  let key = emptyBytes;
  let row = emptyBytes;
  while (reader.more()) {
    const tag = reader.tag();
    if (tag === rowKeyTag) key = reader.bytes();
    else if (tag === rowValueTag) row = reader.bytes();
    else reader.skip(tag);
  }
  return { key, row };
}

/** The typed error of a failed operation. */
export function encodeErrorResult(error: SkerryErrorMessage): Buffer {
  return encodeGenerated(SkerryErrorMessage, error);
}

/** @throws WireError */
export function decodeErrorResult(body: Buffer): SkerryErrorMessage {
  return decodeUnbounded(SkerryErrorMessage, body);
}
