import { assert } from '../../src/base/assert.js';
import type { Row } from '../../src/storage/engine.js';

/**
 * A snapshot is a sequence of rows: key length u16 ‖ value length u32 ‖ key ‖ value, little-endian. A chunk can
 * end within a row.
 */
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

/** Parses the chunks of one snapshot. The transport has already verified their checksums. */
export class SnapshotRowReader {
  /** The parts of an incomplete row. They are joined only once they can complete its header or the row. */
  #parts: Buffer[] = [];
  #missingBytes = 0;

  /** Returns the rows that the chunk completes. They share no memory with it. */
  push(chunk: Uint8Array): Row[] {
    this.#missingBytes -= chunk.length;
    if (this.#missingBytes > 0) {
      this.#parts.push(Buffer.from(chunk));
      return [];
    }
    const rows: Row[] = [];
    let rest = Buffer.concat([...this.#parts, chunk]);
    while (measureRow(rest) <= rest.length) {
      const keyEnd = headBytes + rest.readUInt16LE(0);
      const end = measureRow(rest);
      rows.push({ key: rest.subarray(headBytes, keyEnd), value: rest.subarray(keyEnd, end) });
      rest = rest.subarray(end);
    }
    this.#parts = rest.length === 0 ? [] : [rest];
    this.#missingBytes = measureRow(rest) - rest.length;
    return rows;
  }

  finish(): void {
    assert(this.#parts.length === 0, 'a snapshot ends with a whole row');
  }
}

/** Returns the size of the first row, or of its header while that is incomplete. */
function measureRow(bytes: Buffer): number {
  return headBytes + (bytes.length < headBytes ? 0 : bytes.readUInt16LE(0) + bytes.readUInt32LE(2));
}
