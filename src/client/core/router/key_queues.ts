import { assert, must } from '../../../base/assert.js';
import type { Sliced } from '../../../base/slices.js';
import type { KeySpan } from '../../../model/encoded_key.js';
import { keyQueueSlots } from '../../limits.js';
import { type KeyFilter, type PositionedWrite, RangeWaits } from './range_waits.js';

/** The checks of one key that run at a time. A store rewrites all read locks of a key when one changes. */
export const sharedChecksMax = 128;

/** A write's node in the queue of one key. Its mutable fields are private to the queue. */
export interface KeyNode {
  /** The encoded key. */
  readonly key: Buffer;
  /** The write that owns this node. */
  readonly holder: QueuedWrite;
  /** True if the write only checks the key. */
  readonly isShared: boolean;
  /** True while it waits for an earlier node. */
  isBlocked: boolean;
  /** The hash of the key, or -1 if the node is not in a queue. */
  keyHash: number;
  /** The head node of the next key in the same hash slot. */
  nextKey: KeyNode | null;
  /** The previous node in the queue. In the head node, it points to the tail. */
  previous: KeyNode | null;
  following: KeyNode | null;
}

/** The nodes for the `moreKeys` of a large write, which are in no queue yet. */
export interface PreparedNodes {
  readonly nodes: readonly KeyNode[];
  /** The hash of each key, or -1 if the write does not join its queue. */
  readonly hashes: Int32Array;
}

/** A write's entry is also the node for its first key, so that a single-key write needs only one object. */
export interface QueuedWrite extends KeyNode, PositionedWrite {
  moreKeyNodes: readonly KeyNode[] | null;
  /** The result of prepareNodes(), which only a large write has. */
  readonly prepared?: PreparedNodes | null;
  /** Selects the keys whose queues the write does not join. `at` is an index in [key, ...moreKeys]. */
  readonly isUnordered?: ((key: Buffer, at: number) => boolean) | null;
  /** The index in [key, ...moreKeys] from which the keys are those of checks, or -1. */
  readonly checksFrom: number;
  /** The queued range whose keys from `key` on this range takes over, together with their positions. */
  readonly splitFrom?: QueuedWrite | null;
}

/** The queue positions of a write. */
export class KeyQueueEntry<W extends Pick<QueuedWrite, 'key' | 'moreKeys' | 'splitFrom'>> implements QueuedWrite {
  readonly write: W;
  readonly key: Buffer;
  readonly holder = this;
  isBlocked = false;
  checksFrom = -1;
  keyHash = -1;
  nextKey: KeyNode | null = null;
  previous: KeyNode | null = null;
  following: KeyNode | null = null;
  moreKeyNodes: readonly KeyNode[] | null = null;
  prepared: PreparedNodes | null = null;
  position = 0;
  blockedQueues = 0;
  isUnordered: ((key: Buffer, at: number) => boolean) | null = null;

  constructor(write: W) {
    this.write = write;
    this.key = write.key;
  }

  get moreKeys(): readonly Buffer[] {
    return this.write.moreKeys;
  }

  get splitFrom(): QueuedWrite | null {
    return this.write.splitFrom ?? null;
  }

  get isShared(): boolean {
    return this.checksFrom === 0;
  }

  get isQueued(): boolean {
    return this.keyHash >= 0;
  }
}

/**
 * Orders a client's writes to the same key: each starts only when the earlier ones have finished. A later
 * write therefore cannot overtake an earlier one, even if an attempt backs off, is redirected, or is delayed
 * in the network.
 *
 * Consecutive writes that only check a key run concurrently. A check that enters behind a waiting change of
 * the key waits too, so checks cannot starve it.
 *
 * This is a hash table of intrusive linked lists. A write joins the queues of all its keys in one step, so
 * writes cannot deadlock.
 *
 * A write to a range cannot list its keys, so it is in no queue (range_waits.ts). It can be split at any time into
 * ranges that keep its position, but wait separately.
 */
export class KeyQueues<T extends QueuedWrite> {
  /** The head nodes of the queues, by hash slot. There are at least as many slots as queues. */
  #heads: (KeyNode | null)[] = new Array<KeyNode | null>(keyQueueSlots).fill(null);
  #queueCount = 0;
  /** Queued writes that can start now. They do not conflict, so they may start in any order. */
  readonly #ready: T[] = [];
  readonly #ranges = new RangeWaits(
    () => this.#listNodes(),
    (write) => this.#ready.push(write as T),
  );

  /**
   * Queues a write. Returns false if it must wait for an earlier write, in which case next() returns it
   * later.
   */
  enter(write: T): boolean {
    const { prepared = null } = write;
    write.position = this.#ranges.position;
    if (write.isUnordered?.(write.key, 0) !== true) this.#queue(write);
    if (prepared !== null) this.#queuePrepared(write, prepared);
    else if (write.moreKeys.length > 0) {
      write.moreKeyNodes = write.moreKeys.map((key, at) => createNode(key, write, isCheck(write, at + 1)));
      for (const [at, node] of write.moreKeyNodes.entries()) {
        if (write.isUnordered?.(node.key, at + 1) !== true) this.#queue(node);
      }
    }
    this.#ranges.enter(write);
    return write.blockedQueues === 0;
  }

  #queuePrepared(write: T, { nodes, hashes }: PreparedNodes): void {
    // Each doubling of the table would link all nodes again.
    let slots = this.#heads.length;
    while (slots < this.#queueCount + nodes.length) slots *= 2;
    if (slots > this.#heads.length) this.#resize(slots);
    write.moreKeyNodes = nodes;
    nodes.forEach((node, at) => {
      const hash = hashes[at] ?? -1;
      if (hash >= 0) this.#queue(node, hash);
    });
  }

  /**
   * Like enter(), for a write to the keys of `span` that `contains` selects. Two such writes may run concurrently,
   * so they must commute.
   */
  enterRange(write: T, span: KeySpan, contains: KeyFilter): boolean {
    this.#ranges.enterRange(write, span, contains, write.splitFrom ?? null);
    return write.blockedQueues === 0;
  }

  *#listHeads(): Generator<KeyNode, void> {
    for (const first of this.#heads) for (let head = first; head !== null; head = head.nextKey) yield head;
  }

  *#listNodes(): Generator<KeyNode, void> {
    for (const head of this.#listHeads()) {
      for (let node: KeyNode | null = head; node !== null; node = node.following) yield node;
    }
  }

  /** Releases the keys that the filter of a range no longer contains. */
  narrowRange(write: T): void {
    this.#ranges.narrow(write);
  }

  waitsForRange(write: T): boolean {
    return this.#ranges.waitsForRange(write);
  }

  /** Whether at least `count` writes, including this one, wait in the queue of one of its keys, or for its blocker. */
  waitsBehind(write: T, count: number): boolean {
    const isLong = (last: KeyNode): boolean => {
      let left = count;
      for (let node: KeyNode | null = last; left > 0 && node?.isBlocked === true; node = node.previous) left--;
      return left === 0;
    };
    return (
      isLong(write) || write.moreKeyNodes?.some(isLong) === true || this.#ranges.countFellowWaiters(write) >= count
    );
  }

  /** Yields the first write of each queue, and the writes to ranges. The oldest write is among them. */
  *firstWrites(): Generator<T, void> {
    for (const write of this.#ranges.listRanges()) yield write as T;
    for (const { holder } of this.#listHeads()) yield holder as T;
  }

  /** Returns the next queued write that can start, or null. */
  next(): T | null {
    return this.#ready.pop() ?? null;
  }

  /**
   * Yields the writes that are queued behind this one for one of its keys, in order. It stops at a write that
   * also waits for any other.
   */
  *successors(write: T): Generator<T, void> {
    const earlier = new Set<QueuedWrite>([write]);
    // A node behind a check may also wait for the checks before that one.
    const isNext = ({ isBlocked, previous }: KeyNode): boolean =>
      !isBlocked || (previous !== null && !previous.isShared && earlier.has(previous.holder));
    for (let node = findNextInQueue(write); node !== null; node = node.following) {
      const holder = node.holder as T;
      if (this.waitsForRange(holder)) return;
      if (!isNext(holder) || holder.moreKeyNodes?.every(isNext) === false) return;
      yield holder;
      earlier.add(holder);
    }
  }

  /** Removes a write that has finished and can no longer be applied. The call is idempotent. */
  leave(write: T): void {
    this.#dequeue(write);
    for (const node of write.moreKeyNodes ?? []) this.#dequeue(node);
    write.moreKeyNodes = null;
    this.#ranges.leave(write);
  }

  /** Replaces a started write by its parts. Each group contains indexes into [key, ...moreKeys]. */
  divide(write: T, groups: readonly (readonly number[])[], parts: readonly T[]): void {
    assert(write.blockedQueues === 0, 'a write is divided only after it has started');
    const nodes = [write, ...(write.moreKeyNodes ?? [])];
    for (const [at, part] of parts.entries()) {
      const own = [part, ...part.moreKeys.map((key) => createNode(key, part))];
      part.moreKeyNodes = own.slice(1);
      part.position = write.position;
      for (const [i, index] of (groups[at] ?? []).entries()) {
        const [from, to] = [nodes[index], own[i]];
        assert(from !== undefined && to !== undefined, 'a part has the keys of its group');
        this.#replaceHead(from, to);
        this.#ranges.recordKey(from, 'delete', this.#heads.length);
        this.#ranges.recordKey(to, 'add', this.#heads.length);
      }
    }
  }

  #queue(node: KeyNode, hash = hashKey(node.key)): void {
    const first = this.#findHead(hash, node.key);
    const last = first?.previous ?? null;
    if (first === null || last === null) {
      const slot = hash & (this.#heads.length - 1);
      node.keyHash = hash;
      node.nextKey = this.#heads[slot] ?? null;
      node.previous = node;
      this.#heads[slot] = node;
      this.#ranges.recordKey(node, 'add', this.#heads.length);
      if (++this.#queueCount > this.#heads.length) this.#resize(2 * this.#heads.length);
      return;
    }
    // An atomic batch may contain the same key twice. Its mutations come before its checks.
    if (last.holder === node.holder) return;
    this.#ranges.recordKey(node, 'add', this.#heads.length);
    node.keyHash = hash;
    last.following = node;
    node.previous = last;
    first.previous = node;
    node.isBlocked = !node.isShared || !last.isShared || last.isBlocked || countNodes(first) > sharedChecksMax;
    if (node.isBlocked) node.holder.blockedQueues++;
  }

  /** Unblocks the head of a queue, and the checks that can run together with it. */
  #unblock(head: KeyNode): void {
    let node: KeyNode | null = head;
    for (let count = 0; node !== null && count < sharedChecksMax; count++) {
      if (node.isBlocked && --node.holder.blockedQueues === 0) this.#ready.push(node.holder as T);
      node.isBlocked = false;
      node = node.isShared && node.following?.isShared === true ? node.following : null;
    }
  }

  #dequeue(node: KeyNode): void {
    const { keyHash, previous, following } = node;
    if (keyHash < 0 || previous === null) return;
    this.#ranges.recordKey(node, 'delete', this.#heads.length);
    if (previous.following === null) {
      this.#replaceHead(node, following);
      if (following !== null) this.#unblock(following);
      return;
    }
    previous.following = following;
    const next = following ?? this.#findHead(keyHash, node.key);
    assert(next !== null, 'a queue with a waiting write has a head');
    next.previous = previous;
    clear(node);
    if (following === null || !previous.isShared || previous.isBlocked) return;
    this.#unblock(must(this.#findHead(keyHash, node.key), 'the head of a queue'));
  }

  /** Replaces the head node of a key by a new node, by its successor, or by nothing. */
  #replaceHead(node: KeyNode, by: KeyNode | null): void {
    const { keyHash, nextKey, previous, following } = node;
    const slot = keyHash & (this.#heads.length - 1);
    let before = this.#heads[slot] ?? null;
    if (before === node) this.#heads[slot] = by ?? nextKey;
    else {
      while (before !== null && before.nextKey !== node) before = before.nextKey;
      assert(before !== null, 'the head node of a key is in the table');
      before.nextKey = by ?? nextKey;
    }
    clear(node);
    if (by === null) {
      // Sorting the keys visits every slot, so the table does not stay large after a burst.
      const slots = this.#heads.length;
      if (--this.#queueCount < slots / 8 && slots > keyQueueSlots) this.#resize(slots / 2);
      return;
    }
    by.keyHash = keyHash;
    by.nextKey = nextKey;
    by.previous = previous === node ? by : previous;
    if (by === following) return;
    by.following = following;
    if (following !== null) following.previous = by;
  }

  #resize(slots: number): void {
    const heads = new Array<KeyNode | null>(slots).fill(null);
    for (let head of this.#heads) {
      while (head !== null) {
        const { nextKey, keyHash } = head;
        head.nextKey = heads[keyHash & (slots - 1)] ?? null;
        heads[keyHash & (slots - 1)] = head;
        head = nextKey;
      }
    }
    this.#heads = heads;
  }

  #findHead(hash: number, key: Buffer): KeyNode | null {
    let first = this.#heads[hash & (this.#heads.length - 1)] ?? null;
    while (first !== null && (first.keyHash !== hash || !first.key.equals(key))) first = first.nextKey;
    return first;
  }
}

/** Does in advance the part of enter() that does not depend on the queues, which is most of it. */
export function* prepareNodes(write: QueuedWrite): Sliced<PreparedNodes> {
  const nodes: KeyNode[] = [];
  const hashes = new Int32Array(write.moreKeys.length);
  for (const [at, key] of write.moreKeys.entries()) {
    nodes.push(createNode(key, write, isCheck(write, at + 1)));
    hashes[at] = write.isUnordered?.(key, at + 1) === true ? -1 : hashKey(key);
    yield 1;
  }
  return { nodes, hashes };
}

function isCheck({ checksFrom }: QueuedWrite, at: number): boolean {
  return checksFrom >= 0 && at >= checksFrom;
}

/** Returns the node behind a write in the first queue that has one, of the keys that it changes. */
export function findNextInQueue({ isShared, following, moreKeyNodes }: QueuedWrite): KeyNode | null {
  if (isShared) return null;
  return following ?? moreKeyNodes?.find((node) => !node.isShared && node.following !== null)?.following ?? null;
}

function countNodes(head: KeyNode): number {
  let count = 0;
  for (let node: KeyNode | null = head; node !== null; node = node.following) count++;
  return count;
}

function createNode(key: Buffer, holder: QueuedWrite, isShared = false): KeyNode {
  return { key, holder, isShared, isBlocked: false, keyHash: -1, nextKey: null, previous: null, following: null };
}

function clear(node: KeyNode): void {
  node.isBlocked = false;
  node.keyHash = -1;
  node.nextKey = null;
  node.previous = null;
  node.following = null;
}

/** FNV-1a, folded to 30 bits so that the result is a non-negative small integer in V8. */
function hashKey(key: Buffer): number {
  let hash = 0x811c9dc5;
  for (let i = 0; i < key.length; i++) hash = Math.imul(hash ^ (key[i] ?? 0), 0x01000193);
  return (hash ^ (hash >>> 15)) & 0x3fffffff;
}
