import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { BinaryReader, BinaryWriter } from '@bufbuild/protobuf/wire';
import { keyAfter } from '../../model/encoded_key.js';
import type { RowRange } from '../../storage/keys.js';

/**
 * Removes a table file from the MANIFEST of a RocksDB database. RocksDB refuses to open a database with an
 * unreadable table, and Skerry's bindings have no call that repairs one.
 *
 * A MANIFEST is a log of edits. Each edit is divided into fragments, which do not cross blocks:
 *
 *     fragment   checksum u32 ‖ length u16 ‖ type u8 ‖ bytes
 *     edit       fields, each a varint tag followed by varints and length-prefixed strings
 */
const blockBytes = 32_768;
const headerBytes = 7;
const fragmentTypes = { full: 1, first: 2, middle: 3, last: 4 } as const;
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

/** Ignores an edit that a crash has left unfinished, as RocksDB does. */
export function decodeEdits(log: Buffer): Buffer[] {
  const edits: Buffer[] = [];
  const fragments: Buffer[] = [];
  let at = 0;
  while (at + headerBytes <= log.length) {
    const end = at + headerBytes + log.readUInt16LE(at + 4);
    const type = log.readUInt8(at + 6);
    if (end > log.length || log.subarray(at).every((byte) => byte === 0)) break;
    if (log.readUInt32LE(at) !== computeChecksum(log.subarray(at + 6, end))) {
      throw new Error(`the MANIFEST of its engine is corrupt at byte ${at}`);
    }
    fragments.push(log.subarray(at + headerBytes, end));
    if (type === fragmentTypes.full || type === fragmentTypes.last) edits.push(Buffer.concat(fragments.splice(0)));
    at = end + countPadding(end);
  }
  return edits;
}

export function encodeEdits(edits: readonly Buffer[]): Buffer {
  const parts: Buffer[] = [];
  let at = 0;
  for (const edit of edits) {
    let rest = edit;
    let isFirst = true;
    do {
      const content = rest.subarray(0, blockBytes - (at % blockBytes) - headerBytes);
      rest = rest.subarray(content.length);
      const fragment = encodeFragment(content, isFirst, rest.length === 0);
      const padding = Buffer.alloc(countPadding(at + fragment.length));
      parts.push(fragment, padding);
      at += fragment.length + padding.length;
      isFirst = false;
    } while (rest.length > 0);
  }
  return Buffer.concat(parts);
}

function encodeFragment(content: Buffer, isFirst: boolean, isLast: boolean): Buffer {
  const { full, first, middle, last } = fragmentTypes;
  const fragment = Buffer.concat([Buffer.alloc(headerBytes), content]);
  fragment.writeUInt16LE(content.length, 4);
  if (isFirst) fragment.writeUInt8(isLast ? full : first, 6);
  else fragment.writeUInt8(isLast ? last : middle, 6);
  fragment.writeUInt32LE(computeChecksum(fragment.subarray(6)));
  return fragment;
}

/** The rest of a block is padding if no header fits into it. */
function countPadding(offset: number): number {
  const left = blockBytes - (offset % blockBytes);
  return left < headerBytes ? left : 0;
}

/** CRC-32C, which the format rotates and offsets. */
function computeChecksum(bytes: Buffer): number {
  let crc = ~0;
  for (const byte of bytes) {
    crc ^= byte;
    for (let bit = 0; bit < 8; bit++) crc = (crc >>> 1) ^ (-(crc & 1) & 0x82f63b78);
  }
  crc = ~crc;
  return (((crc >>> 15) | (crc << 17)) + 0xa282ead8) >>> 0;
}
