import { codecs } from '../../client/index.js';
import { anyRevision } from '../../wire/kv_codec.js';
import { revisionOfText, revisionText } from '../../wire/row_codec.js';

/**
 * A value as a store keeps it. Deno KV has three kinds: what V8 serializes, bytes, and numbers of 64 bits
 * without a sign. Each is kept under the tag that our own client has for it, so `skerry kv get` and other
 * programs can read it. A number is a counter: beyond 2^63 it shows there as a negative one.
 */
export interface StoredValue {
  readonly tag: number;
  readonly value: Buffer;
}

/** A request that can never succeed. Deno throws errors of this type, too. */
export class DenoKvError extends TypeError {
  override readonly name = 'TypeError';
}

export function storedNumber(number: bigint): StoredValue {
  return { tag: codecs.counter.tag, value: Buffer.from(codecs.counter.encode(BigInt.asIntN(64, number))) };
}

/** Null: it is something else. */
export function numberOf({ tag, value }: StoredValue): bigint | null {
  return tag === codecs.counter.tag ? BigInt.asUintN(64, codecs.counter.decode(value)) : null;
}

/** What V8 writes first for whole numbers, others and bigints. Two bytes with its version stand before it. */
const numberMarks = 'IUNZ';
const markAt = 2;

/** A number that can be added to another. @throws DenoKvError */
export function summandOf(stored: StoredValue): Summand {
  const u64 = numberOf(stored);
  if (u64 !== null) return { kind: 'u64', n: u64 };
  const { tag, value } = stored;
  if (tag === codecs.v8.tag && numberMarks.includes(String.fromCharCode(value[markAt] ?? 0))) {
    const n = numberFrom(value);
    if (typeof n === 'bigint') return { kind: 'bigint', n };
    if (typeof n === 'number') return { kind: 'number', n };
  }
  throw new DenoKvError('unsupported value type: a sum requires a number, a bigint or a KvU64');
}

/** Null: it breaks off. */
function numberFrom(value: Buffer): unknown {
  try {
    return codecs.v8.decode(value);
  } catch {
    return null;
  }
}

export type Summand =
  { readonly kind: 'u64' | 'bigint'; readonly n: bigint } | { readonly kind: 'number'; readonly n: number };

export function storedSummand({ kind, n }: Summand): StoredValue {
  if (kind === 'u64') return storedNumber(n);
  return { tag: codecs.v8.tag, value: Buffer.from(codecs.v8.encode(n)) };
}

/** A versionstamp is a revision: 10 bytes, or their 20 hex digits. */
export const versionstampText: (revision: number) => string = revisionText;

export function versionstampOf(revision: number): Buffer {
  return Buffer.from(revisionText(revision), 'hex');
}

/** Empty: 0, there is no entry. What cannot have come from here is -1, which no entry has. */
export function revisionOfVersionstamp(text: string): number {
  const revision = text === '' ? 0 : (revisionOfText(text) ?? anyRevision);
  return revision === anyRevision ? -1 : revision;
}
