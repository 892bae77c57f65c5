import { BTree } from '../../base/btree.js';
import { noKey } from '../../model/encoded_key.js';
import type { ArchivedRangeDeletion } from './change_set.js';

/** The memory that a boundary takes in addition to its key. */
const boundaryOverheadBytes = 200;

/**
 * Finds the newest range deletion that covers a key, for the keys from `startKey` up to `endKey`. To stay
 * within its memory limit, it lowers `endKey`, and the caller handles the remaining keys in another pass.
 */
export class DeletedRanges {
  readonly startKey: Buffer;
  /** Empty for the end of the keyspace. */
  endKey = noKey;
  /** Maps each boundary to the revision of the newest deletion of the keys up to the next one, or to 0. */
  readonly #boundaries = new BTree<Buffer, number>(undefined, (a, b) => a.compare(b));
  readonly #bytesMax: number;
  #bytes = 0;

  constructor(startKey: Buffer, bytesMax: number) {
    this.startKey = startKey;
    this.#bytesMax = bytesMax;
  }

  /** Deletions may come in any order, but ascending revisions are fastest. */
  add(deletion: ArchivedRangeDeletion): void {
    const { revision } = deletion;
    const start = deletion.startKey.compare(this.startKey) > 0 ? deletion.startKey : this.startKey;
    const end = isBeforeEnd(deletion.endKey, this.endKey) && deletion.endKey.length > 0 ? deletion.endKey : this.endKey;
    if (!isBeforeEnd(start, end)) return;
    if (end !== this.endKey) this.#insert(end);
    this.#insert(start);
    const covered = this.#boundaries.getRange(
      start,
      end.length > 0 ? end : (this.#boundaries.maxKey() ?? start),
      end.length === 0,
    );
    let previous = -1;
    for (const [key, old] of covered) {
      const newest = Math.max(old, revision);
      if (newest === previous) this.#remove(key);
      else this.#boundaries.set(key, newest);
      previous = newest;
    }
    while (this.#bytes > this.#bytesMax && this.#boundaries.size > 1) {
      this.endKey = this.#boundaries.maxKey() ?? noKey;
      this.#remove(this.endKey);
    }
  }

  /** Whether a range deletion has removed what was written to `key` at `revision`. */
  covers(key: Buffer, revision: number): boolean {
    return this.#boundaries.size > 0 && this.#revisionAt(key) > revision;
  }

  #revisionAt(key: Buffer): number {
    return this.#boundaries.getPairOrNextLower(key)?.[1] ?? 0;
  }

  #insert(key: Buffer): void {
    if (this.#boundaries.setIfNotPresent(key, this.#revisionAt(key))) this.#bytes += key.length + boundaryOverheadBytes;
  }

  #remove(key: Buffer): void {
    this.#boundaries.delete(key);
    this.#bytes -= key.length + boundaryOverheadBytes;
  }
}

/** An empty `end` is above every key. */
function isBeforeEnd(key: Buffer, end: Buffer): boolean {
  return end.length === 0 || key.compare(end) < 0;
}
