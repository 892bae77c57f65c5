/**
 * Assigns a leader ranking to every key of a keyspace (RangeRankings in placement.proto). Placement sends up
 * to 20,000 spans to every store, so it encodes them once, and not as messages.
 *
 *   (ranking u16 ‖ key length u16 ‖ start key)*     little-endian, in key order; the first key is empty
 */
export interface RankedSpans {
  /** In hexadecimal. A span ends where the next one starts. */
  readonly startKeys: readonly string[];
  /** The position of each span's ranking. */
  readonly rankings: readonly number[];
}

const headerBytes = 4;

export function encodeRankedSpans({ startKeys, rankings }: RankedSpans): Buffer {
  const bytes = Buffer.alloc(startKeys.reduce((sum, key) => sum + headerBytes + key.length / 2, 0));
  let at = 0;
  startKeys.forEach((key, span) => {
    at = bytes.writeUInt16LE(key.length / 2, bytes.writeUInt16LE(rankings[span] ?? 0, at));
    if (key !== '') at += bytes.write(key, at, 'hex');
  });
  return bytes;
}

export function decodeRankedSpans(bytes: Buffer): RankedSpans {
  const startKeys: string[] = [];
  const rankings: number[] = [];
  for (let at = 0; at < bytes.length;) {
    const end = at + headerBytes + bytes.readUInt16LE(at + 2);
    rankings.push(bytes.readUInt16LE(at));
    startKeys.push(bytes.toString('hex', at + headerBytes, end));
    at = end;
  }
  return { startKeys, rankings };
}
