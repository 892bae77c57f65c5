import { assert } from '../../src/base/assert.js';
import type { Row } from '../../src/storage/engine.js';

/** A chunk is a sequence of rows: key length u16 ‖ value length u32 ‖ key ‖ value, little-endian. */
const headBytes = 6;

export function encodeSnapshotRows(rows: readonly Row[]): Buffer {
  const parts: Buffer[] = [];
  for (const row of rows) {
    const head = Buffer.allocUnsafe(headBytes);
    head.writeUInt16LE(row.key.length, 0);
    head.writeUInt32LE(row.value.length, 2);
    parts.push(head, row.key, row.value);
  }
  return Buffer.concat(parts);
}

/** The returned rows are views into the chunk. The transport has already verified its checksum. */
export function decodeSnapshotRows(chunk: Buffer): Row[] {
  const rows: Row[] = [];
  let at = 0;
  while (at < chunk.length) {
    const keyEnd = at + headBytes + chunk.readUInt16LE(at);
    const valueEnd = keyEnd + chunk.readUInt32LE(at + 2);
    assert(valueEnd <= chunk.length, 'a snapshot row ends within its chunk');
    rows.push({ key: chunk.subarray(at + headBytes, keyEnd), value: chunk.subarray(keyEnd, valueEnd) });
    at = valueEnd;
  }
  return rows;
}
