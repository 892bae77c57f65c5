import { must } from '../../src/base/assert.js';
import { inRange, isBelow, rangesOverlap } from '../../src/model/encoded_key.js';
import { firstIndex } from '../../src/base/first_index.js';
import type { Shard } from '../../src/gen/skerry/v1/meta.js';

type IndexedRange = Pick<Shard, 'shardId' | 'keyspaceId' | 'startKey' | 'endKey'>;

export const sides = ['left', 'right'] as const;
export type RangeSide = (typeof sides)[number];

/**
 * An index of the key ranges of this store's shards, by keyspace and in key order. It finds the shard that
 * holds a key and the shards that overlap a range. Ranges of one keyspace never overlap on a store (INV-41).
 */
export class LocalRanges {
  readonly #keyspaces = new Map<number, IndexedRange[]>();
  readonly #byShard = new Map<number, IndexedRange>();

  /** Adds a shard's range, or replaces the one that the shard had. */
  set(range: IndexedRange): void {
    this.delete(range.shardId);
    const list = this.#keyspaces.get(range.keyspaceId) ?? [];
    this.#keyspaces.set(range.keyspaceId, list);
    list.splice(firstAtOrAfter(list, range.startKey), 0, range);
    this.#byShard.set(range.shardId, range);
  }

  delete(shardId: number): void {
    const range = this.#byShard.get(shardId);
    if (range === undefined) return;
    this.#byShard.delete(shardId);
    const list = this.#keyspaces.get(range.keyspaceId) ?? [];
    list.splice(list.indexOf(range, firstAtOrAfter(list, range.startKey)), 1);
    if (list.length === 0) this.#keyspaces.delete(range.keyspaceId);
  }

  /** The shard that holds an encoded key, or undefined. */
  find(keyspaceId: number, key: Uint8Array): IndexedRange | undefined {
    const list = this.#keyspaces.get(keyspaceId) ?? [];
    const range = list[firstAfter(list, key) - 1];
    return range !== undefined && inRange(key, range.startKey, range.endKey) ? range : undefined;
  }

  /** The last shard here that begins before a key; an empty key is the end of the keyspace. */
  below(keyspaceId: number, endKey: Uint8Array): IndexedRange | undefined {
    const list = this.#keyspaces.get(keyspaceId) ?? [];
    return endKey.length === 0 ? list.at(-1) : list[firstAtOrAfter(list, endKey) - 1];
  }

  /** The shard here that shares this bound of a range. */
  adjoining({ keyspaceId, startKey, endKey }: IndexedRange, side: RangeSide): IndexedRange | undefined {
    const bound = side === 'left' ? startKey : endKey;
    if (bound.length === 0) return undefined;
    const range = side === 'left' ? this.below(keyspaceId, bound) : this.find(keyspaceId, bound);
    const facing = side === 'left' ? range?.endKey : range?.startKey;
    return facing !== undefined && Buffer.compare(facing, bound) === 0 ? range : undefined;
  }

  /** Returns any shard of a keyspace, for reading the properties that all of them share. */
  anyShard(keyspaceId: number): IndexedRange | undefined {
    return this.#keyspaces.get(keyspaceId)?.[0];
  }

  /** The shards whose range shares a key with [start, end), in key order, at most `limit`. */
  overlapping(keyspaceId: number, start: Uint8Array, end: Uint8Array, limit: number): IndexedRange[] {
    const list = this.#keyspaces.get(keyspaceId) ?? [];
    // The first one may end before the range begins.
    const from = Math.max(0, firstAfter(list, start) - 1);
    const near = list.slice(from, from + limit + 1);
    return near.filter((range) => rangesOverlap(range.startKey, range.endKey, start, end)).slice(0, limit);
  }
}

/** Position of the first range that starts at or after key. */
function firstAtOrAfter(list: readonly IndexedRange[], key: Uint8Array): number {
  return firstIndex(list.length, (at) => !isBelow(must(list[at], 'a range').startKey, key));
}

/** Position of the first range that starts after key. */
function firstAfter(list: readonly IndexedRange[], key: Uint8Array): number {
  return firstIndex(list.length, (at) => isBelow(key, must(list[at], 'a range').startKey));
}
