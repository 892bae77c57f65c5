import { codecs } from '../../../client/index.js';
import { anyRevision } from '../../../net/wire/kv_codec.js';
import { parseRevision, revisionText } from '../../../net/wire/row_codec.js';

/**
 * A value as a store holds it. Deno KV has three kinds: V8-serialized values, bytes and unsigned 64-bit
 * integers. Each uses the tag of the matching Skerry codec, so `skerry kv get` and other clients can read it.
 * An integer is stored as a counter, so those clients see values from 2^63 up as negative.
 */
export interface StoredValue {
  readonly tag: number;
  readonly value: Buffer;
}

/** An invalid request. It is a TypeError, as in Deno. */
export class DenoKvError extends TypeError {
  override readonly name = 'TypeError';
}

export function encodeU64(number: bigint): StoredValue {
  return { tag: codecs.counter.tag, value: Buffer.from(codecs.counter.encode(BigInt.asIntN(64, number))) };
}

/** Returns the value of a KvU64, or null for any other type. */
export function decodeU64({ tag, value }: StoredValue): bigint | null {
  return tag === codecs.counter.tag ? BigInt.asUintN(64, codecs.counter.decode(value)) : null;
}

/** V8's type tags for integers, doubles and bigints. The tag follows a two-byte version header. */
const numberTags = 'IUNZ';
const tagOffset = 2;

/**
 * Decodes an operand of a sum.
 * @throws DenoKvError if it is not numeric
 */
export function toSummand(stored: StoredValue): Summand {
  const u64 = decodeU64(stored);
  if (u64 !== null) return { kind: 'u64', n: u64 };
  const { tag, value } = stored;
  if (tag === codecs.v8.tag && numberTags.includes(String.fromCharCode(value[tagOffset] ?? 0))) {
    const n = numberFrom(value);
    if (typeof n === 'bigint') return { kind: 'bigint', n };
    if (typeof n === 'number') return { kind: 'number', n };
  }
  throw new DenoKvError('unsupported value type: a sum requires a number, a bigint or a KvU64');
}

/** Returns null if the value is truncated. */
function numberFrom(value: Buffer): unknown {
  try {
    return codecs.v8.decode(value);
  } catch {
    return null;
  }
}

export type Summand =
  { readonly kind: 'u64' | 'bigint'; readonly n: bigint } | { readonly kind: 'number'; readonly n: number };

export function encodeSummand({ kind, n }: Summand): StoredValue {
  if (kind === 'u64') return encodeU64(n);
  return { tag: codecs.v8.tag, value: Buffer.from(codecs.v8.encode(n)) };
}

/** A versionstamp is a revision, encoded as 10 bytes or 20 hex digits. */
export const versionstampText: (revision: number) => string = revisionText;

export function encodeVersionstamp(revision: number): Buffer {
  return Buffer.from(revisionText(revision), 'hex');
}

/**
 * Returns 0 for an empty versionstamp, which stands for a missing entry. Returns -1, which matches no entry,
 * for a versionstamp that Skerry cannot have issued.
 */
export function parseVersionstamp(text: string): number {
  const revision = text === '' ? 0 : (parseRevision(text) ?? anyRevision);
  return revision === anyRevision ? -1 : revision;
}
