import { BinaryWriter } from '@bufbuild/protobuf/wire';
import { asBuffer } from './generated_messages.js';

/**
 * Durations and counts that were measured have no upper bound: a pause of 72 minutes exceeds 32 bits of
 * microseconds. Their fields cannot be widened without breaking generated clients, so they saturate.
 */
export function saturateUint32(value: number): number {
  return Math.min(value, 0xffff_ffff);
}

class SaturatingWriter extends BinaryWriter {
  override uint32(value: number): this {
    return super.uint32(saturateUint32(value));
  }
}

/** Encodes a message in which every uint32 field, at any depth, saturates instead of throwing an error. */
export function encodeMeasurements<T>(
  codec: { encode(message: T, writer: BinaryWriter): BinaryWriter },
  message: T,
): Buffer {
  return asBuffer(codec.encode(message, new SaturatingWriter()).finish());
}
