/**
 * Computes the token of a key: the 16-bit hash that prefixes the key in a hash keyspace.
 *
 * As in the Redis Cluster specification, the key's hash tag, or the whole key if it has none, is hashed with
 * CRC-16/XMODEM. The low 14 bits of the CRC are the slot. The token has the slot in its high 14 bits,
 * followed by the other two bits of the CRC. Keys therefore sort by slot, and each shard is a range of slots.
 */

const table = new Uint16Array(256);
for (let i = 0; i < 256; i++) {
  let crc = i << 8;
  for (let bit = 0; bit < 8; bit++) crc = crc & 0x8000 ? ((crc << 1) ^ 0x1021) & 0xffff : (crc << 1) & 0xffff;
  table[i] = crc;
}

const openBrace = 0x7b;
const closeBrace = 0x7d;

/** Returns the CRC-16/XMODEM of key[start, end). */
export function crc16(key: Uint8Array, start = 0, end = key.length): number {
  let crc = 0;
  for (let i = start; i < end; i++) {
    crc = ((crc << 8) & 0xffff) ^ (table[((crc >> 8) ^ (key[i] ?? 0)) & 0xff] ?? 0);
  }
  return crc;
}

/**
 * Returns the CRC of the key's hash tag, which is the bytes between the first `{` and the next `}`. If the
 * tag is missing or empty, the CRC covers the whole key.
 */
function tagCrc(key: Uint8Array): number {
  const open = key.indexOf(openBrace);
  if (open !== -1) {
    const close = key.indexOf(closeBrace, open + 1);
    if (close > open + 1) return crc16(key, open + 1, close);
  }
  return crc16(key);
}

/** Returns the 16-bit token of a key. Its high 14 bits are the Redis Cluster slot, from 0 to 16,383. */
export function computeHashToken(key: Uint8Array): number {
  const crc = tagCrc(key);
  return ((crc & 0x3fff) << 2) | (crc >> 14);
}

/** Overwrites the opening braces and the last two bytes of `key`, so that it has the token of `other`. */
export function matchHashToken(key: Buffer, other: Uint8Array): void {
  // Without a tag, the CRC covers the whole key. The last two bytes cannot form one.
  for (let at = key.indexOf(openBrace); at !== -1; at = key.indexOf(openBrace, at)) key[at] = closeBrace;
  // Two bytes are added to the CRC's register, which then shifts 16 times. This loop undoes the shifts.
  let register = tagCrc(other);
  for (let bit = 0; bit < 16; bit++) register = register & 1 ? ((register ^ 0x1021) >> 1) | 0x8000 : register >> 1;
  key.writeUInt16BE(crc16(key, 0, key.length - 2) ^ register, key.length - 2);
}
