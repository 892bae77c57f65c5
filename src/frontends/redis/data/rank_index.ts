import { must } from '../../../base/assert.js';
import { firstIndex } from '../../../base/first_index.js';
import { appendTo } from '../../../base/maps.js';
import { scannedRowsMax } from '../limits.js';
import { stringTag } from './head.js';
import { type Child, decodeNode, encodeNode, type RankNode, totalCount } from './rank_node.js';
import type { RedisRowRange, RowTransaction } from './row_transaction.js';

/** The sizes in a rank index. */
export interface RankIndexShape {
  /** The elements of a bucket. It is part of the format, because a set of this size has no index. */
  readonly bucketElementsMax: number;
  /** The children of a node. It must be at least 2. */
  readonly nodeChildrenMax: number;
  /** The elements of a set without an index that one transaction adds to the index. */
  readonly buildStepElements: number;
}

/** A range of positions from `start` up to but excluding `end`. A null end is unbounded. */
export interface Bucket {
  readonly start: string;
  readonly end: string | null;
  /** The number of elements in the range, and the number before it. */
  readonly count: number;
  readonly before: number;
}

/** An element that was added (1) or removed (-1). A delta of 0 only makes the update visit the bucket. */
export interface RankChange {
  readonly position: string;
  readonly delta: number;
}

/** The state of one update. Rows are written only at its end, so that a failed update writes nothing. */
interface Update {
  nextId: number;
  /** The changed nodes by id, with null for a deleted node. */
  readonly nodes: Map<number, RankNode | null>;
  /** The elements that the split of one bucket may read. */
  readonly splitElementsMax: number;
}

export const scoreArea = 1;
const nodeArea = 2;
const rootId = 0;
const idBytes = 6;
/** A position after all elements. No encoded score starts with these bytes. */
export const lastPosition = '\xff\xff';

/**
 * A counted B+ tree over the score rows of a sorted set (sorted_set.ts). A position is the key of a score row
 * without its prefix, as a latin1 string. The leaves of the tree are buckets: ranges of adjacent score rows
 * that have no rows of their own. Each inner node is one row that lists its children with their first
 * positions and their numbers of elements (rank_node.ts):
 *
 *   2 ‖ id u48 ─▶ node                the root has id 0
 *
 * A rank is the sum of the counts to the left of a path, plus a scan of part of one bucket. With the default
 * shape, the path has one node for a few thousand elements, and two for 100,000.
 *
 * A bucket may exceed its limit, which makes it slow but not wrong. A set without an index is therefore
 * indexed in steps: it starts as one bucket, and each update splits some buckets off its front.
 *
 * Adjacent small buckets are merged. A node is removed only when it is empty, which avoids reading its
 * siblings. The height thus follows the largest size that the set has had.
 */
export class RankIndex {
  readonly #tx: RowTransaction;
  readonly #elements: Buffer;
  readonly #shape: RankIndexShape;

  /** `elements` is the prefix of the set's rows. */
  constructor(tx: RowTransaction, elements: Buffer, shape: RankIndexShape) {
    this.#tx = tx;
    this.#elements = elements;
    this.#shape = shape;
  }

  get rootRowKey(): Buffer {
    return this.#nodeRow(rootId);
  }

  /** Returns null if the set has no index. */
  async root(): Promise<RankNode | null> {
    const [row = null] = await this.#tx.elements([this.rootRowKey]);
    return row === null ? null : decodeNode(row.value);
  }

  /** Returns the bucket that contains a position, or the element with a rank. */
  async find(root: RankNode, wanted: string | number): Promise<Bucket> {
    let range: Omit<Bucket, 'count'> = { start: '', end: null, before: 0 };
    let { children } = root;
    for (let { level } = root; ; level--) {
      const at = typeof wanted === 'string' ? childAt(children, wanted) : childByRank(children, wanted - range.before);
      const child = must(children[at], 'a node of a rank index has a child');
      range = {
        start: at === 0 ? range.start : child.start,
        end: children[at + 1]?.start ?? range.end,
        before: range.before + totalCount(children.slice(0, at)),
      };
      if (level === 0) return { ...range, count: child.count };
      children = await this.#readChildren(child);
    }
  }

  /** Counts the elements in a range by scanning it. */
  async countByScan(start: string, end: string | null): Promise<number> {
    return end !== null && start >= end ? 0 : this.#tx.countElements(this.#toRowRange(start, end));
  }

  /**
   * Updates the index after changes to the score rows, and splits the changed buckets that are too large.
   * `addedElements` is the number of elements that the transaction has added to the set.
   */
  async update(root: RankNode, changes: readonly RankChange[], addedElements: number): Promise<void> {
    const splitElementsMax = addedElements + this.#shape.bucketElementsMax + this.#shape.buildStepElements;
    const update: Update = { nextId: root.nextId, nodes: new Map(), splitElementsMax };
    let { level } = root;
    let children = await this.#updateChildren(update, level, root.children, { start: '', end: null }, changes);
    while (children.length > this.#shape.nodeChildrenMax) {
      children = this.#makeNodes(update, level++, children, update.nextId++);
    }
    for (; level > 0 && children.length === 1; level--) {
      const only = must(children[0], 'the only child');
      children = update.nodes.get(only.id)?.children ?? (await this.#readChildren(only));
      update.nodes.set(only.id, null);
    }
    update.nodes.set(rootId, { level, nextId: update.nextId, children });
    for (const [id, node] of update.nodes) {
      const row = node === null ? null : { value: encodeNode(node), tag: stringTag, expiresAtMs: 0 };
      this.#tx.set(this.#nodeRow(id), row);
    }
  }

  /** Deletes all nodes. */
  async drop(): Promise<void> {
    const prefix = Buffer.concat([this.#elements, Buffer.of(nodeArea)]);
    for await (const { key } of this.#tx.scan({ prefix, keysOnly: true })) this.#tx.delete(key);
  }

  /** Returns the new children of a node that covers `range`. There may be none, or too many for one node. */
  async #updateChildren(
    update: Update,
    level: number,
    children: readonly Child[],
    range: Pick<Bucket, 'start' | 'end'>,
    changes: readonly RankChange[],
  ): Promise<readonly Child[]> {
    const changesByChild = new Map<number, RankChange[]>();
    for (const change of changes) appendTo(changesByChild, childAt(children, change.position), change);
    const replacements = children.map((child, at) => [at === 0 ? { ...child, start: range.start } : child]);
    const replace = async ([at, own]: [number, RankChange[]]): Promise<void> => {
      const child = must(replacements[at]?.[0], 'a changed child');
      const { start, id } = child;
      const end = children[at + 1]?.start ?? range.end;
      if (level === 0) {
        const count = own.reduce((sum, { delta }) => sum + delta, child.count);
        replacements[at] = await this.#splitBucket(update, { start, end, count });
      } else {
        const below = await this.#updateChildren(
          update,
          level - 1,
          await this.#readChildren(child),
          { start, end },
          own,
        );
        replacements[at] = this.#makeNodes(update, level - 1, below, id);
      }
    };
    await Promise.all(Array.from(changesByChild, replace));
    return level === 0 ? this.#mergeBuckets(replacements.flat()) : replacements.flat();
  }

  /** Returns the buckets that replace a changed one. An empty bucket leaves its range to a neighbor. */
  async #splitBucket({ splitElementsMax }: Update, { start, end, count }: Omit<Bucket, 'before'>): Promise<Child[]> {
    if (count <= this.#shape.bucketElementsMax) return count === 0 ? [] : [{ start, count, id: 0 }];
    const size = partSize(count, this.#shape.bucketElementsMax);
    const lastSplit = Math.min(count - 1, splitElementsMax);
    const buckets: Child[] = [];
    let [bucketStart, previous, passed] = [start, '', 0];
    for await (const { key } of this.#scan(start, end, lastSplit - (lastSplit % size) + 1)) {
      const position = key.toString('latin1', this.#elements.length + 1);
      if (passed > 0 && passed % size === 0) {
        buckets.push({ start: bucketStart, count: size, id: 0 });
        bucketStart = shortestSeparator(previous, position);
        if (passed + size > lastSplit) break;
      }
      previous = position;
      passed++;
    }
    return [...buckets, { start: bucketStart, count: count - buckets.length * size, id: 0 }];
  }

  #mergeBuckets(buckets: readonly Child[]): Child[] {
    const merged: Child[] = [];
    for (const bucket of buckets) {
      const last = merged.at(-1);
      if (last === undefined || last.count + bucket.count > this.#shape.bucketElementsMax / 2) merged.push(bucket);
      else merged[merged.length - 1] = { ...last, count: last.count + bucket.count };
    }
    return merged;
  }

  /** Distributes children over as many nodes as they need. The first node gets the id `firstId`. */
  #makeNodes(update: Update, level: number, all: readonly Child[], firstId: number): Child[] {
    update.nodes.set(firstId, null);
    const size = partSize(all.length, this.#shape.nodeChildrenMax);
    const nodes: Child[] = [];
    for (let at = 0; at < all.length; at += size) {
      const children = all.slice(at, at + size);
      const id = at === 0 ? firstId : update.nextId++;
      update.nodes.set(id, { level, nextId: 0, children });
      nodes.push({ start: must(children[0], 'a first child').start, count: totalCount(children), id });
    }
    return nodes;
  }

  /** If another client has changed the set, the node may be missing. The transaction then runs again. */
  async #readChildren({ id }: Child): Promise<readonly Child[]> {
    const [row = null] = await this.#tx.elements([this.#nodeRow(id)]);
    if (row === null) throw new Error(`node ${id} of a rank index is missing`);
    return decodeNode(row.value).children;
  }

  #scan(start: string, end: string | null, expectedRows: number): ReturnType<RowTransaction['scan']> {
    const pageSize = Math.min(expectedRows, scannedRowsMax);
    return this.#tx.scan({ ...this.#toRowRange(start, end), keysOnly: true, pageSize });
  }

  #toRowRange(start: string, end: string | null): RedisRowRange & { readonly prefix: Buffer } {
    const prefix = Buffer.concat([this.#elements, Buffer.of(scoreArea)]);
    const rowAt = (position: string): Buffer => Buffer.concat([prefix, Buffer.from(position, 'latin1')]);
    return { prefix, start: rowAt(start), end: end === null ? undefined : rowAt(end) };
  }

  #nodeRow(id: number): Buffer {
    const row = Buffer.allocUnsafe(this.#elements.length + 1 + idBytes);
    this.#elements.copy(row);
    row[this.#elements.length] = nodeArea;
    row.writeUIntBE(id, this.#elements.length + 1, idBytes);
    return row;
  }
}

/** Returns the root of an index that has all elements in one bucket. */
export function singleBucketRoot(count: number): RankNode {
  return { level: 0, nextId: rootId + 1, children: [{ start: '', count, id: 0 }] };
}

function childAt(children: readonly Child[], position: string): number {
  return firstIndex(children.length - 1, (at) => position < (children[at + 1]?.start ?? ''));
}

function childByRank(children: readonly Child[], rank: number): number {
  let passed = 0;
  const at = children.findIndex(({ count }) => (passed += count) > rank);
  return at === -1 ? children.length - 1 : at;
}

/** Returns the size of equal parts that are at most three quarters full, so that they have room to grow. */
function partSize(count: number, max: number): number {
  return count <= max ? count : Math.ceil(count / Math.ceil(count / Math.ceil(max * 0.75)));
}

/** Returns the shortest prefix of `next` that is greater than `previous`. */
function shortestSeparator(previous: string, next: string): string {
  let shared = 0;
  while (shared < previous.length && previous[shared] === next[shared]) shared++;
  return next.slice(0, shared + 1);
}
