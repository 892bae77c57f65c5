import { pacedBytes } from '../limits.js';
import { Crc64 } from './crc64.js';
import { RdbReader, type RdbWriter } from './rdb_encoding.js';

/**
 * The payloads of DUMP and RESTORE, in the format that Redis and Valkey use:
 *
 *   type u8 ‖ value ‖ RDB version u16 ‖ CRC-64 of all that, u64        (little-endian)
 *
 * - rdb_encoding.ts, lzf.ts, packed.ts: lengths, strings and the compact encodings of collections.
 * - restore_value.ts: decodes every encoding of the supported types into a key.
 * - dump_value.ts: encodes a key in the oldest suitable encoding, because a server rejects a payload whose
 *   version is newer than its own.
 * - streams.ts, stream_nodes.ts: both directions for streams.
 */
const versionBytes = 2;
const checksumBytes = 8;

/** The type bytes of RDB. Redis and Valkey have assigned those above 21 independently. */
export const rdbTypes = {
  string: 0,
  list: 1,
  set: 2,
  sortedSetText: 3,
  hash: 4,
  sortedSet: 5,
  listZiplist: 10,
  setIntset: 11,
  sortedSetZiplist: 12,
  hashZiplist: 13,
  listQuicklist: 14,
  stream: 15,
  hashListpack: 16,
  sortedSetListpack: 17,
  listQuicklist2: 18,
  stream2: 19,
  setListpack: 20,
  stream3: 21,
  valkeyHashWithExpiry: 22,
  redisHashWithExpiry: 24,
  redisHashListpackWithExpiry: 25,
  redisStream4: 26,
  redisStream5: 27,
  functionLibrary: 245,
} as const;

/** The RDB versions of Redis 5 and 6, and of Redis 7.0. */
export const rdbVersions = { redis5: 9, redis7: 10 } as const;

/** Lets other work run during a long computation. */
type Pace = () => Promise<void>;

/** Completes a payload with its version and checksum. */
export async function sealPayload(body: RdbWriter, version: number, pace: Pace): Promise<Buffer> {
  const footer = Buffer.allocUnsafe(versionBytes);
  footer.writeUInt16LE(version);
  const parts = [...body.finish(), footer];
  return Buffer.concat([...parts, await computeChecksum(parts, pace)]);
}

/**
 * Returns a reader of the payload's body, or null if the checksum is wrong. Any version is accepted, because
 * the encoding of a type byte never changes.
 */
export async function openPayload(payload: Buffer, pace: Pace): Promise<RdbReader | null> {
  if (payload.length < versionBytes + checksumBytes) return null;
  const checksum = await computeChecksum([payload.subarray(0, -checksumBytes)], pace);
  if (!checksum.equals(payload.subarray(-checksumBytes))) return null;
  return new RdbReader(payload.subarray(0, -versionBytes - checksumBytes));
}

async function computeChecksum(parts: readonly Buffer[], pace: Pace): Promise<Buffer> {
  const crc = new Crc64();
  for (const part of parts) {
    for (let at = 0; at < part.length; at += pacedBytes) {
      crc.update(part.subarray(at, at + pacedBytes));
      await pace();
    }
  }
  return crc.digest();
}
