import { lastPosition, type RankChange, RankIndex, type RankIndexShape, singleBucketRoot } from './rank_index.js';
import type { DeferredWrites, RowTransaction } from './row_transaction.js';

/**
 * The changes to a sorted set that its rank index does not reflect yet. They are applied before the index is
 * read and before the commit, so a batch or script writes each node once.
 *
 * A set that fits into one bucket has no index, and its changes need no read.
 */
export class RankUpdates implements DeferredWrites {
  readonly #tx: RowTransaction;
  readonly #index: RankIndex;
  readonly #shape: RankIndexShape;
  readonly #sizeBefore: number;
  readonly #changes: RankChange[] = [];
  readonly #removeLast = (): void => void this.#changes.pop();

  /** `elements` is the prefix of the set's rows, and `size` its size before the first change. */
  constructor(tx: RowTransaction, elements: Buffer, size: number, shape: RankIndexShape) {
    this.#tx = tx;
    this.#index = new RankIndex(tx, elements, shape);
    this.#shape = shape;
    this.#sizeBefore = size;
  }

  add(change: RankChange): void {
    this.#changes.push(change);
    this.#tx.onRollback(this.#removeLast);
  }

  async write(): Promise<void> {
    const { bucketElementsMax } = this.#shape;
    const size = this.#changes.reduce((sum, { delta }) => sum + delta, this.#sizeBefore);
    const root = this.#sizeBefore > bucketElementsMax ? await this.#index.root() : null;
    const added = this.#changes.reduce((sum, { delta }) => sum + Math.max(delta, 0), 0);
    if (size <= bucketElementsMax) {
      if (root !== null) await this.#index.drop();
    } else if (root !== null) await this.#index.update(root, this.#changes, added);
    else await this.#index.update(singleBucketRoot(size), [{ position: lastPosition, delta: 0 }], added);
  }
}
