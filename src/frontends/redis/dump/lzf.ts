import { badFormat, PayloadCursor } from './payload_cursor.js';

/**
 * Decompresses LZF data to exactly `length` bytes. The data is a sequence of these items:
 *
 *   000nnnnn ‖ n + 1 literal bytes
 *   nnnddddd ‖ dddddddd              a copy of n + 2 bytes that begins d + 1 bytes back, for n from 1 to 6
 *   111ddddd ‖ n u8 ‖ dddddddd       the same with n + 9 bytes
 *
 * @throws RedisError if the data is corrupt
 */
export function decompressLzf(compressed: Buffer, length: number): Buffer {
  const input = new PayloadCursor(compressed);
  const output = Buffer.allocUnsafe(length);
  let written = 0;
  while (!input.isAtEnd) {
    const control = input.readByte();
    const kind = control >>> 5;
    const end = written + (kind === 0 ? control + 1 : kind + 2 + (kind === 7 ? input.readByte() : 0));
    if (end > length) throw badFormat();
    if (kind === 0) {
      while (written < end) output[written++] = input.readByte();
      continue;
    }
    let from = written - (((control & 0x1f) << 8) | input.readByte()) - 1;
    if (from < 0) throw badFormat();
    // The source may overlap the destination, which repeats a pattern.
    while (written < end) output[written++] = output[from++] ?? 0;
  }
  if (written !== length) throw badFormat();
  return output;
}
