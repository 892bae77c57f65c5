import { codecs, type KeyEntry } from '../../client/index.js';
import * as wire from '../../gen/skerry/deno/v1/kv_connect.js';
import type { DenoWrite } from './data/atomic_write.js';
import type { DenoMutation, SumBounds } from './data/mutations.js';
import { singleKeyRange, type ReadRange } from './data/snapshot_read.js';
import {
  DenoKvError,
  decodeU64,
  parseVersionstamp,
  encodeU64,
  type StoredValue,
  encodeVersionstamp,
} from './data/values.js';

/** Converts between KV Connect messages and the internal types. Invalid input throws DenoKvError. */

const { Encoding, MutationKind } = wire;
const numberBytes = 8;
const emptyBuffer: Buffer = Buffer.alloc(0);

export function decodeRanges({ ranges }: wire.SnapshotRead): ReadRange[] {
  return ranges.map(({ start, end, limit, reverse }) => {
    // This is how getMany() of the npm package `@deno/kv` requests a key. It accepts no other entry.
    const isSingleKey = ranges.length > 1 && limit === 1 && end.length === 1 && end[0] === 0xff;
    if (isSingleKey) return singleKeyRange(Buffer.from(start));
    return { start: Buffer.from(start), end: Buffer.from(end), limit, reverse };
  });
}

export function decodeWrite({ checks, mutations, enqueues }: wire.AtomicWrite): DenoWrite {
  return {
    checks: checks.map(({ key, versionstamp }) => ({
      key: Buffer.from(key),
      revision: parseVersionstamp(Buffer.from(versionstamp).toString('hex')),
    })),
    mutations: mutations.map(decodeMutation),
    messages: enqueues,
  };
}

function decodeMutation(mutation: wire.EntryMutation): DenoMutation {
  const key = Buffer.from(mutation.key);
  if (mutation.kind === MutationKind.DELETE) return { type: 'delete', key };
  const value = decodeStoredValue(mutation.value);
  switch (mutation.kind) {
    case MutationKind.SET:
      // Deno also sends -1 for an entry that does not expire.
      return { type: 'set', key, value, expiresAtMs: Math.max(0, mutation.expireAtMs) };
    case MutationKind.SUM:
      return { type: 'sum', key, value, bounds: decodeSumBounds(mutation) };
    case MutationKind.MIN:
      return { type: 'min', key, value };
    case MutationKind.MAX:
      return { type: 'max', key, value };
    case MutationKind.SET_VERSIONSTAMPED:
      throw new DenoKvError('this server does not support keys with a versionstamp suffix');
    default:
      throw new DenoKvError(`unknown mutation type ${mutation.kind}`);
  }
}

function decodeSumBounds({ sumMin, sumMax, sumClamp: clamp }: wire.EntryMutation): SumBounds | null {
  if (sumMin.length + sumMax.length === 0 && !clamp) return null;
  const bound = (bytes: Uint8Array): StoredValue | null =>
    bytes.length === 0 ? null : { tag: codecs.v8.tag, value: Buffer.from(bytes) };
  return { min: bound(sumMin), max: bound(sumMax), clamp };
}

function decodeStoredValue(value: wire.EncodedValue | undefined): StoredValue {
  const data = Buffer.from(value?.data ?? emptyBuffer);
  switch (value?.encoding) {
    case Encoding.V8:
      return { tag: codecs.v8.tag, value: data };
    case Encoding.BYTES:
      return { tag: codecs.bytes.tag, value: data };
    case Encoding.LE64:
      if (data.length === numberBytes) return encodeU64(data.readBigUInt64LE());
      throw new DenoKvError(`a KvU64 must have 8 bytes, not ${data.length}`);
    default:
      throw new DenoKvError('the value has an unknown encoding');
  }
}

export function toWireEntry(entry: KeyEntry): wire.Entry {
  const { key, tag, revision } = entry;
  const versionstamp = encodeVersionstamp(revision);
  const number = decodeU64(entry);
  if (number !== null) {
    const value = Buffer.alloc(numberBytes);
    value.writeBigUInt64LE(number);
    return { key, value, encoding: Encoding.LE64, versionstamp };
  }
  // Deno sees values that other clients wrote with other codecs as bytes.
  const encoding = tag === codecs.v8.tag ? Encoding.V8 : Encoding.BYTES;
  return { key, value: entry.value, encoding, versionstamp };
}
