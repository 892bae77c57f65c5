import { Serializer } from 'node:v8';
import { sharedClass } from '../../../base/shared_class.js';
import { codecs } from '../../../client/index.js';
import { DenoKvError, decodeU64, encodeU64, type StoredValue } from '../data/values.js';

const u64Max = 2n ** 64n - 1n;

/** An unsigned 64-bit integer, the type that sum(), min() and max() operate on. */
export class KvU64 {
  readonly value: bigint;

  constructor(value: bigint) {
    if (typeof value !== 'bigint') throw new TypeError('the value of a KvU64 must be a bigint');
    if (value < 0n || value > u64Max) throw new RangeError('the value of a KvU64 must be from 0 to 2^64 - 1');
    this.value = value;
    Object.freeze(this);
  }

  valueOf(): bigint {
    return this.value;
  }

  toString(): string {
    return this.value.toString();
  }

  get [Symbol.toStringTag](): string {
    return 'Deno.KvU64';
  }
}
// @ts-expect-error Assigning to the class binding keeps the exported declaration a class.
KvU64 = sharedClass('KvU64', KvU64);

export function encodeValue(value: unknown): StoredValue {
  if (value instanceof KvU64) return encodeU64(value.value);
  if (value instanceof Uint8Array) return { tag: codecs.bytes.tag, value: Buffer.from(value) };
  return { tag: codecs.v8.tag, value: serializeValue(value) };
}

export function decodeValue(stored: StoredValue): unknown {
  const number = decodeU64(stored);
  if (number !== null) return new KvU64(number);
  if (stored.tag === codecs.v8.tag) return codecs.v8.decode(stored.value);
  return new Uint8Array(stored.value);
}

/**
 * Serializes a value in V8's own format, which Deno reads. Node.js's serialize() writes typed arrays in a
 * different format.
 * @throws DenoKvError
 */
export function serializeValue(value: unknown): Buffer {
  const serializer = new Serializer();
  serializer.writeHeader();
  try {
    serializer.writeValue(withOwnMemory(value, new Map()));
  } catch (cause) {
    throw new DenoKvError(`V8 cannot serialize this value: ${String(cause)}`, { cause });
  }
  return serializer.releaseBuffer();
}

/**
 * Copies a value, giving each partial view of an ArrayBuffer its own memory. V8 would serialize the whole
 * ArrayBuffer, which a pooled Buffer shares with unrelated data.
 */
function withOwnMemory(value: unknown, seen: Map<object, unknown>): unknown {
  if (typeof value !== 'object' || value === null) return value;
  if (seen.has(value)) return seen.get(value);
  if (value instanceof Uint8Array) {
    const own = value.byteLength === value.buffer.byteLength ? value : new Uint8Array(value);
    seen.set(value, own);
    return own;
  }
  if (value instanceof Map) {
    const copy = new Map<unknown, unknown>();
    seen.set(value, copy);
    for (const [key, one] of value) copy.set(withOwnMemory(key, seen), withOwnMemory(one, seen));
    return copy;
  }
  if (value instanceof Set) {
    const copy = new Set<unknown>();
    seen.set(value, copy);
    for (const one of value) copy.add(withOwnMemory(one, seen));
    return copy;
  }
  const isPlain =
    Array.isArray(value) || [Object.prototype, null].includes(Object.getPrototypeOf(value) as object | null);
  if (!isPlain) return value;
  const copy: object = Array.isArray(value) ? [] : {};
  seen.set(value, copy);
  for (const [name, one] of Object.entries(value)) {
    Object.defineProperty(copy, name, {
      value: withOwnMemory(one, seen),
      enumerable: true,
      writable: true,
      configurable: true,
    });
  }
  if (Array.isArray(value)) Object.assign(copy, { length: value.length });
  return copy;
}
