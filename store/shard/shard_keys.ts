import { type KeySpan, noKey } from '../../src/model/encoded_key.js';
import { endOfPrefix, isBelow, partitioningHash, tokenBytes } from '../../src/model/encoded_key.js';
import { computeHashToken } from '../../src/model/slot.js';
import { dataKey, dataRange, type RowRange } from '../../src/storage/keys.js';
import type { Shard } from '../../src/gen/skerry/v1/meta.js';

/** Maps user keys of a shard to engine keys and back: data prefix ‖ token (hash only) ‖ user key. */
export class ShardKeys {
  readonly start: Buffer;
  readonly end: Buffer;
  /** The prefix of all engine keys of the keyspace. */
  readonly prefix: Buffer;
  readonly hashed: boolean;
  readonly #shard: Shard;

  constructor(shard: Shard) {
    const { start, end } = dataRange(shard.keyspaceId, shard.startKey, shard.endKey);
    this.start = start;
    this.end = end;
    this.prefix = dataKey(shard.keyspaceId, noKey);
    this.#shard = shard;
    this.hashed = shard.partitioning === partitioningHash;
  }

  /** Where the user key begins in an engine key. */
  get userKeyAt(): number {
    return this.prefix.length + (this.hashed ? tokenBytes : 0);
  }

  /** Returns the engine key of a user key with one allocation. The key may be outside the shard. */
  engineKey(userKey: Buffer): Buffer {
    const prefixLength = this.prefix.length;
    const keyAt = this.userKeyAt;
    const out = Buffer.allocUnsafe(keyAt + userKey.length);
    out.set(this.prefix, 0);
    if (this.hashed) out.writeUInt16BE(computeHashToken(userKey), prefixLength);
    out.set(userKey, keyAt);
    return out;
  }

  /** True when an engine key lies in the shard. Only then may the shard read or write it (INV-45). */
  contains(engineKey: Buffer): boolean {
    return !isBelow(engineKey, this.start) && isBelow(engineKey, this.end);
  }

  /** Returns the first of these engine keys, or the start of the first range, that is not in the shard. */
  firstOutside(items: {
    readonly keys: readonly Buffer[];
    readonly lockedRanges: readonly RowRange[];
  }): Buffer | undefined {
    return (
      items.keys.find((key) => !this.contains(key)) ??
      items.lockedRanges.find(({ end }) => isBelow(this.end, end))?.start
    );
  }

  /** Returns the engine range for two encoded bounds. It may extend beyond the shard. */
  encodedRange(startKey: Uint8Array, endKey: Uint8Array): RowRange {
    return dataRange(this.#shard.keyspaceId, startKey, endKey);
  }

  /** Returns the engine range for two encoded bounds, or null if part of it is outside the shard. */
  rangeWithin(startKey: Buffer, endKey: Buffer): RowRange | null {
    const { start, end } = dataRange(this.#shard.keyspaceId, startKey, endKey);
    const isWithin = Buffer.compare(start, this.start) >= 0 && Buffer.compare(end, this.end) <= 0;
    return isWithin ? { start, end } : null;
  }

  /**
   * Returns the part of a scan's range that is in the shard. It is empty if start is not below end. In a hash
   * keyspace, a prefix does not narrow the range.
   */
  scanRange({ startKey, endKey, prefix = noKey }: KeySpan & { readonly prefix?: Buffer }): RowRange {
    const spans = [{ startKey, endKey }];
    if (!this.hashed) spans.push({ startKey: prefix, endKey: endOfPrefix(prefix) });
    let { start, end } = this;
    for (const span of spans) {
      const requested = dataRange(this.#shard.keyspaceId, span.startKey, span.endKey);
      if (isBelow(start, requested.start)) start = requested.start;
      if (isBelow(requested.end, end)) end = requested.end;
    }
    return { start, end };
  }

  /** The engine key of an encoded key. */
  fromEncoded(encodedKey: Uint8Array): Buffer {
    return dataKey(this.#shard.keyspaceId, encodedKey);
  }

  userKey(engineKey: Buffer): Buffer {
    return engineKey.subarray(this.userKeyAt);
  }
}
