/** An entry id such as `1526919030474-55`: milliseconds and a sequence number. */
export interface StreamId {
  readonly ms: bigint;
  readonly serial: bigint;
}

export const streamIdBytes = 16;
const partMax = 2n ** 64n - 1n;
export const streamIdMin: StreamId = { ms: 0n, serial: 0n };
export const streamIdMax: StreamId = { ms: partMax, serial: partMax };

export function isLess(one: StreamId, other: StreamId): boolean {
  return one.ms < other.ms || (one.ms === other.ms && one.serial < other.serial);
}

export function isSameId(one: StreamId, other: StreamId): boolean {
  return one.ms === other.ms && one.serial === other.serial;
}

/** The id must not be `streamIdMax`. */
export function idAfter({ ms, serial }: StreamId): StreamId {
  return serial < partMax ? { ms, serial: serial + 1n } : { ms: ms + 1n, serial: 0n };
}

/** The id must not be `streamIdMin`. */
export function idBefore({ ms, serial }: StreamId): StreamId {
  return serial > 0n ? { ms, serial: serial - 1n } : { ms: ms - 1n, serial: partMax };
}

export function formatStreamId({ ms, serial }: StreamId): string {
  return `${ms}-${serial}`;
}

/** Encoded ids sort in the order of the ids. */
export function encodeStreamId({ ms, serial }: StreamId): Buffer {
  const bytes = Buffer.allocUnsafe(streamIdBytes);
  bytes.writeBigUInt64BE(ms);
  bytes.writeBigUInt64BE(serial, streamIdBytes / 2);
  return bytes;
}

export function decodeStreamId(bytes: Buffer, at = 0): StreamId {
  return { ms: bytes.readBigUInt64BE(at), serial: bytes.readBigUInt64BE(at + streamIdBytes / 2) };
}
