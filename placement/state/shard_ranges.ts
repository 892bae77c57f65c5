import { assert } from '../../src/base/assert.js';
import { BTree } from '../../src/base/btree.js';

/** Shard ids in the order of a key. An iteration may be paused while the index changes. */
export class ShardIndex<Key> {
  protected readonly tree: BTree<Key, number>;
  #changes = 0;

  constructor(compare: (a: Key, b: Key) => number) {
    this.tree = new BTree<Key, number>(undefined, compare);
  }

  get size(): number {
    return this.tree.size;
  }

  /** The shard with exactly this key. */
  get(key: Key): number | undefined {
    return this.tree.get(key);
  }

  /** Adds a shard; its key must be free. */
  insert(key: Key, shardId: number): void {
    assert(this.tree.set(key, shardId, false), 'one shard per start key and per id');
    this.#changes++;
  }

  remove(key: Key, shardId: number): void {
    assert(this.tree.get(key) === shardId, () => `shard ${shardId} is in the index under its key`);
    this.tree.delete(key);
    this.#changes++;
  }

  /** The ids of the shards whose key is not below `first`, in order. */
  *atOrAfter(first: Key): IterableIterator<number> {
    let entries = this.tree.entries(first);
    for (let next = entries.next(); next.done !== true; next = entries.next()) {
      const [key, shardId] = next.value;
      const changes = this.#changes;
      yield shardId;
      if (changes === this.#changes) continue;
      // A change invalidates the iterators of the tree.
      const following = this.tree.nextHigherKey(key);
      if (following === undefined) return;
      entries = this.tree.entries(following);
    }
  }
}

/** The shards of one keyspace by start key. */
export class ShardRanges extends ShardIndex<Uint8Array> {
  constructor() {
    super(compareKeys);
  }

  /** The shard with the greatest start key that is not above `key`. */
  floor(key: Uint8Array): number | undefined {
    return this.tree.getPairOrNextLower(key)?.[1];
  }

  /** The shard with the greatest start key below `key`. */
  before(key: Uint8Array): number | undefined {
    return this.tree.nextLowerPair(key)?.[1];
  }

  /** Shard ids in order, beginning with the one that may hold `key`. */
  from(key: Uint8Array): IterableIterator<number> {
    return this.atOrAfter(this.tree.getPairOrNextLower(key)?.[0] ?? key);
  }
}

function compareKeys(a: Uint8Array, b: Uint8Array): number {
  return Buffer.compare(a, b);
}
