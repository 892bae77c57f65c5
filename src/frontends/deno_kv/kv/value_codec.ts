import { DefaultDeserializer, DefaultSerializer, Serializer } from 'node:v8';
import { must } from '../../../base/assert.js';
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
  try {
    const finder = new ViewFinder();
    const bytes = writeWith(finder, value);
    if (finder.views.length === 0) return bytes;
    // V8 would serialize the whole ArrayBuffer of a view, which a pooled Buffer shares with unrelated data.
    return writeWith(
      new Serializer(),
      finder.views.some(isPartial) ? new ViewCopier(bytes, finder.views).read() : value,
    );
  } catch (cause) {
    throw new DenoKvError(`V8 cannot serialize this value: ${String(cause)}`, { cause });
  }
}

function writeWith(serializer: Serializer, value: unknown): Buffer {
  serializer.writeHeader();
  serializer.writeValue(value);
  return serializer.releaseBuffer();
}

function isPartial(view: ArrayBufferView): boolean {
  return view.byteLength !== view.buffer.byteLength;
}

/** Lets V8 itself find the views, wherever it looks: also in instances of classes, and in the cause of an error. */
class ViewFinder extends DefaultSerializer {
  readonly views: ArrayBufferView[] = [];

  /** The hook that node:v8 documents for subclasses. */
  _writeHostObject(object: object): void {
    if (!ArrayBuffer.isView(object)) throw new TypeError(`${object.constructor.name} could not be cloned`);
    this.writeUint32(this.views.push(object) - 1);
  }
}

/** Reads what a ViewFinder has written, and gives each partial view its own memory. */
class ViewCopier extends DefaultDeserializer {
  readonly #views: readonly ArrayBufferView[];

  constructor(bytes: Buffer, views: readonly ArrayBufferView[]) {
    super(bytes);
    this.#views = views;
  }

  read(): unknown {
    this.readHeader();
    return this.readValue();
  }

  _readHostObject(): ArrayBufferView {
    const view = must(this.#views[this.readUint32()], 'a view that was written');
    if (!isPartial(view)) return view;
    const { buffer } = new Uint8Array(view.buffer, view.byteOffset, view.byteLength).slice();
    // The tag names the built-in class, also for a subclass such as Buffer.
    const type = Reflect.get(view, Symbol.toStringTag) as 'DataView';
    return new globalThis[type](buffer);
  }
}
