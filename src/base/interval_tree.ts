/** An entry of an IntervalTree, with which it is deleted. Its other fields are private to the tree. */
export interface IntervalNode<T> {
  readonly value: T;
  readonly start: string;
  readonly end: string;
  /** Orders the nodes with equal starts. */
  readonly serial: number;
  readonly priority: number;
  readonly position: number;
  /** The highest end and the lowest position in the subtree. */
  endMax: string;
  positionMin: number;
  left: IntervalNode<T> | null;
  right: IntervalNode<T> | null;
}

/** It is above every latin1 string. */
const openEnd = '\u0100';

/**
 * Finds the intervals [start, end) of latin1 strings that overlap another, in logarithmic time for each. An empty
 * end is open. It is a treap whose priorities are hashes of a counter, so it is deterministic.
 */
export class IntervalTree<T> {
  #root: IntervalNode<T> | null = null;
  #serial = 0;
  #searches = 0;

  get isEmpty(): boolean {
    return this.#root === null;
  }

  /** `position` matters only to findAny(). */
  add(start: string, end: string, value: T, position = 0): IntervalNode<T> {
    const serial = this.#serial++;
    const endMax = end === '' ? openEnd : end;
    const priority = mix(serial);
    const node = {
      value,
      start,
      end: endMax,
      serial,
      priority,
      position,
      endMax,
      positionMin: position,
      left: null,
      right: null,
    };
    this.#root = insert(this.#root, node);
    return node;
  }

  /** Adds the interval that has only this string. */
  addPoint(point: string, value: T, position = 0): IntervalNode<T> {
    return this.add(point, `${point}\0`, value, position);
  }

  delete(node: IntervalNode<T>): void {
    this.#root = remove(this.#root, node);
  }

  /** Returns the values in the order of their starts. */
  findOverlapping(start: string, end: string): T[] {
    const found: T[] = [];
    collect(this.#root, start, end === '' ? openEnd : end, found);
    return found;
  }

  /** Returns a pseudo-random one of the overlapping values that have a position below `below` and are accepted. */
  findAny(start: string, end: string, below: number, accepts: (value: T) => boolean): T | undefined {
    const [limit, salt] = [end === '' ? openEnd : end, mix(this.#searches++)];
    const search = (node: Subtree<T>): IntervalNode<T> | undefined => {
      if (node === null || node.endMax <= start || node.positionMin >= below) return undefined;
      if (node.start >= limit) return search(node.left);
      if (node.end > start && node.position < below && accepts(node.value)) return node;
      const isLeftFirst = (mix(node.priority ^ salt) & 1) === 0;
      return search(isLeftFirst ? node.left : node.right) ?? search(isLeftFirst ? node.right : node.left);
    };
    return search(this.#root)?.value;
  }

  findContaining(point: string): T[] {
    return this.findOverlapping(point, `${point}\0`);
  }
}

type Subtree<T> = IntervalNode<T> | null;

function collect<T>(node: Subtree<T>, start: string, end: string, found: T[]): void {
  if (node === null || node.endMax <= start) return;
  collect(node.left, start, end, found);
  if (node.start >= end) return;
  if (node.end > start) found.push(node.value);
  collect(node.right, start, end, found);
}

function isBefore<T>(a: IntervalNode<T>, b: IntervalNode<T>): boolean {
  return a.start === b.start ? a.serial < b.serial : a.start < b.start;
}

function insert<T>(root: Subtree<T>, node: IntervalNode<T>): IntervalNode<T> {
  if (root === null) return node;
  const [near, far] = isBefore(node, root) ? (['left', 'right'] as const) : (['right', 'left'] as const);
  const child = insert(root[near], node);
  root[near] = child;
  if (child.priority <= root.priority) return update(root);
  root[near] = child[far];
  child[far] = update(root);
  return update(child);
}

function remove<T>(root: Subtree<T>, node: IntervalNode<T>): Subtree<T> {
  if (root === null) return null;
  if (root === node) return join(root.left, root.right);
  if (isBefore(node, root)) root.left = remove(root.left, node);
  else root.right = remove(root.right, node);
  return update(root);
}

function join<T>(left: Subtree<T>, right: Subtree<T>): Subtree<T> {
  if (left === null || right === null) return left ?? right;
  if (left.priority > right.priority) {
    left.right = join(left.right, right);
    return update(left);
  }
  right.left = join(left, right.left);
  return update(right);
}

function update<T>(node: IntervalNode<T>): IntervalNode<T> {
  const { left, right } = node;
  node.endMax = left !== null && left.endMax > node.end ? left.endMax : node.end;
  if (right !== null && right.endMax > node.endMax) node.endMax = right.endMax;
  node.positionMin = Math.min(node.position, left?.positionMin ?? Infinity, right?.positionMin ?? Infinity);
  return node;
}

/** The finalizer of MurmurHash3, cut to a small integer. */
function mix(serial: number): number {
  const first = Math.imul(serial ^ (serial >>> 16), 0x85ebca6b);
  const second = Math.imul(first ^ (first >>> 13), 0xc2b2ae35);
  return (second ^ (second >>> 16)) >>> 2;
}
