/**
 * The MANIFEST of a RocksDB database is a log of edits. Each edit is divided into fragments, which do not cross
 * blocks:
 *
 *     fragment   checksum u32 ‖ length u16 ‖ type u8 ‖ bytes
 *     edit       fields, each a varint tag followed by varints and length-prefixed strings
 */
const blockBytes = 32_768;
const headerBytes = 7;
const fragmentTypes = { full: 1, first: 2, middle: 3, last: 4 } as const;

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
