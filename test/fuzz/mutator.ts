import type { Prng } from '../../src/base/prng.js';

/** Boundary values for lengths and counts. */
const edges = [0, 1, 0x7f, 0x80, 0xff, 0xffff, 2 ** 20, 2 ** 26, 2 ** 31 - 1, 2 ** 31, 2 ** 32 - 1] as const;
/** Boundary values for protobuf varints, which have up to ten bytes. */
const varintEdges = ['00', '01', '7f', 'ffff7f', 'ffffffff0f', 'ffffffffffffff0f', 'ffffffffffffffffff01'].map((hex) =>
  Buffer.from(hex, 'hex'),
);
const depthMax = 8;

interface Field {
  readonly start: number;
  /**
   * The offset of the value, after the length prefix if there is one. For a varint, it is the end of the
   * field.
   */
  readonly valueAt: number;
  readonly end: number;
  readonly hasLength: boolean;
}

/** Mutates valid inputs. The results reach deeper into a decoder than random bytes would. */
export class Mutator {
  readonly #prng: Prng;

  constructor(prng: Prng) {
    this.#prng = prng;
  }

  pick<T>(choices: readonly [T, ...T[]]): T {
    return choices[this.#prng.int(0, choices.length - 1)] ?? choices[0];
  }

  /** Returns a copy with up to four random mutations, which may splice in bytes from `other`. */
  bytes(sample: Buffer, other: Buffer): Buffer {
    let bytes: Buffer = Buffer.from(sample);
    for (let left = this.#prng.int(1, 4); left > 0; left--) bytes = this.#change(bytes, other);
    return bytes;
  }

  /**
   * Returns a copy of a protobuf message with one field mutated, at any depth. The enclosing length prefixes
   * are updated, so that decoders continue past that field.
   */
  message(sample: Buffer, other: Buffer, depth = 0): Buffer {
    const fields = fieldsOf(sample);
    if (fields === null || fields.length === 0 || depth > depthMax) return this.bytes(sample, other);
    const field = fields[this.#prng.int(0, fields.length - 1)] ?? fields[0];
    if (field === undefined) return sample;
    const { start, valueAt, end, hasLength } = field;
    const [before, whole, after] = [sample.subarray(0, start), sample.subarray(start, end), sample.subarray(end)];
    switch (this.#prng.int(0, hasLength ? 9 : 4)) {
      case 0:
        return Buffer.concat([before, after]);
      case 1:
        return Buffer.concat([before, whole, whole, after]);
      case 2:
        return Buffer.concat([before, this.#field(depth), whole, after]);
      case 3:
        return Buffer.concat([before, this.#tag(), sample.subarray(start + 1, end), after]);
      case 4:
        return Buffer.concat([before, sample.subarray(start, start + 1), this.#varint(), after]);
      default: {
        const value = this.message(sample.subarray(valueAt, end), other, depth + 1);
        return Buffer.concat([before, sample.subarray(start, start + 1), lengthOf(value), value, after]);
      }
    }
  }

  #change(bytes: Buffer, other: Buffer): Buffer {
    const at = this.#prng.int(0, bytes.length);
    const span = this.#prng.int(1, 16);
    switch (this.#prng.int(0, 8)) {
      case 0:
        return bytes.subarray(0, at);
      case 1:
        return Buffer.concat([bytes.subarray(0, at), bytes.subarray(at + span)]);
      case 2:
        return Buffer.concat([bytes.subarray(0, at), bytes.subarray(Math.max(0, at - span))]);
      case 3: {
        const from = this.#prng.int(0, other.length);
        return Buffer.concat([bytes.subarray(0, at), other.subarray(from, from + span), bytes.subarray(at)]);
      }
      case 4:
        return Buffer.concat([bytes.subarray(0, at), this.#varint(), bytes.subarray(at + 1)]);
      case 5:
        if (at + 4 <= bytes.length) bytes.writeUInt32BE(this.pick(edges), at);
        return bytes;
      case 6:
        if (at + 4 <= bytes.length) bytes.writeUInt32LE(this.pick(edges), at);
        return bytes;
      case 7:
        if (at < bytes.length) bytes[at] = (bytes[at] ?? 0) ^ (1 << this.#prng.int(0, 7));
        return bytes;
      default:
        if (at < bytes.length) bytes[at] = this.#prng.nextU32() & 0xff;
        return bytes;
    }
  }

  #varint(): Buffer {
    return varintEdges[this.#prng.int(0, varintEdges.length - 1)] ?? Buffer.alloc(1);
  }

  #tag(): Buffer {
    return Buffer.of((this.#prng.int(0, 15) << 3) | this.#prng.int(0, 5));
  }

  /** Generates a random field. */
  #field(depth: number): Buffer {
    const number = this.#prng.int(1, 15) << 3;
    if (this.#prng.chance(0.5)) return Buffer.concat([Buffer.of(number), this.#varint()]);
    const value = depth < depthMax && this.#prng.chance(0.5) ? this.#field(depth + 1) : Buffer.from('abc');
    return Buffer.concat([Buffer.of(number | 2), lengthOf(value), value]);
  }
}

function lengthOf({ length }: Buffer): Buffer {
  const bytes: number[] = [];
  let rest = length;
  for (; rest > 0x7f; rest >>>= 7) bytes.push((rest & 0x7f) | 0x80);
  return Buffer.from([...bytes, rest]);
}

/** Splits a message with one-byte tags into its fields. Returns null if the bytes are not such a message. */
function fieldsOf(bytes: Buffer): Field[] | null {
  const fields: Field[] = [];
  for (let at = 0; at < bytes.length;) {
    const start = at;
    const type = (bytes[at++] ?? 0) & 7;
    let value = 0;
    if (type === 0 || type === 2) {
      for (let shift = 0; ; shift += 7) {
        const byte = bytes[at++];
        if (byte === undefined || shift > 63) return null;
        value += (byte & 0x7f) * 2 ** shift;
        if (byte < 0x80) break;
      }
    }
    const end = type === 0 ? at : type === 2 ? at + value : type === 1 ? at + 8 : type === 5 ? at + 4 : Infinity;
    if (end > bytes.length) return null;
    fields.push({ start, valueAt: at, end, hasLength: type === 2 });
    at = end;
  }
  return fields;
}
