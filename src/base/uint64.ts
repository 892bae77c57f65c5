const twoTo32 = 2 ** 32;

/** Writes a safe integer as 8 big-endian bytes. Unlike writeBigUInt64BE(), it allocates no BigInt. */
export function writeU64(out: Buffer, at: number, value: number): void {
  const high = Math.floor(value / twoTo32);
  out.writeUInt32BE(high, at);
  out.writeUInt32BE(value - high * twoTo32, at + 4);
}

export function readU64(from: Buffer, at: number): number {
  return from.readUInt32BE(at) * twoTo32 + from.readUInt32BE(at + 4);
}
