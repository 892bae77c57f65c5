import { must } from '../../../base/assert.js';
import { type IntervalNode, IntervalTree } from '../../../base/interval_tree.js';
import { type KeySpan, toMapKey } from '../../../model/encoded_key.js';

/** Whether an encoded key is in a range. */
export type KeyFilter = (key: Buffer) => boolean;

export interface PositionedWrite {
  /** The encoded key. */
  readonly key: Buffer;
  readonly moreKeys: readonly Buffer[];
  /** It orders writes to keys and writes to ranges. Writes to keys with no range between them have the same one. */
  position: number;
  /** The number of queues in which it waits for another write. All ranges together count as one. */
  blockedQueues: number;
}

/** One key of a write that has not left. */
export interface PendingKey {
  readonly key: Buffer;
  readonly holder: PositionedWrite;
}

interface PendingRange {
  readonly write: PositionedWrite;
  readonly contains: KeyFilter;
  readonly start: string;
  readonly end: string;
}

interface RangeWait {
  readonly blocker: PositionedWrite;
  /** The index in [key, ...moreKeys] of the key that is blocked. No earlier range has a key before that one. */
  readonly keyIndex: number;
}

/** The pending keys in order. */
class SortedKeys {
  /** The keys that were added or deleted since the last search. */
  changes = 0;
  readonly tree = new IntervalTree<PendingKey>();
  readonly nodes = new Map<PendingKey, IntervalNode<PendingKey>>();

  add(pending: PendingKey): void {
    this.nodes.set(pending, this.tree.addPoint(toMapKey(pending.key), pending, pending.holder.position));
    this.changes++;
  }

  delete(pending: PendingKey): void {
    this.tree.delete(must(this.nodes.get(pending), 'the node of a pending key'));
    this.nodes.delete(pending);
    this.changes++;
  }
}

/**
 * Makes a write to a range wait for the earlier writes to its keys, and a write to keys for the earlier ranges.
 *
 * Overlapping ranges and their keys can form a quadratic number of such pairs. A write therefore waits for only one
 * blocker, and then looks for another. The choice is pseudo-random, so about half of the others have left by then,
 * in whatever order they finish.
 */
export class RangeWaits {
  readonly #listKeys: () => Iterable<PendingKey>;
  readonly #onUnblocked: (write: PositionedWrite) => void;
  readonly #ranges = new Map<PositionedWrite, IntervalNode<PendingRange>>();
  readonly #spans = new IntervalTree<PendingRange>();
  readonly #waits = new Map<PositionedWrite, RangeWait>();
  readonly #waiters = new Map<PositionedWrite, Set<PositionedWrite>>();
  /** Only ranges need the order of the keys. It is dropped once keeping it has cost as much as building it. */
  #sortedKeys: SortedKeys | null = null;
  /** The position of a write to keys that enters now. */
  position = 0;

  constructor(listKeys: () => Iterable<PendingKey>, onUnblocked: (write: PositionedWrite) => void) {
    this.#listKeys = listKeys;
    this.#onUnblocked = onUnblocked;
  }

  listRanges(): Iterable<PositionedWrite> {
    return this.#ranges.keys();
  }

  /** `slots` is the cost of listing the keys, besides their number. */
  recordKey(pending: PendingKey, change: 'add' | 'delete', slots: number): void {
    const keys = this.#sortedKeys;
    if (keys === null) return;
    if (keys.changes > slots + 2 * keys.nodes.size) this.#sortedKeys = null;
    else keys[change](pending);
  }

  enter(write: PositionedWrite): void {
    if (this.#ranges.size > 0 && this.#wait(write, 0)) write.blockedQueues++;
  }

  /** With an `origin`, the range takes over the end of that one, whose filter must already exclude those keys. */
  enterRange(write: PositionedWrite, span: KeySpan, contains: KeyFilter, origin: PositionedWrite | null): void {
    write.position = origin?.position ?? this.position + 1;
    const start = toMapKey(span.startKey);
    this.#addRange({ write, contains, start, end: toMapKey(span.endKey) });
    if (this.#wait(write, 0)) write.blockedQueues++;
    if (origin === null) {
      this.position += 2;
      return;
    }
    const whole = this.#getRange(origin);
    this.#spans.delete(whole);
    this.#addRange({ ...whole.value, end: start });
    this.narrow(origin);
  }

  /** Releases the keys that the filter of a range no longer contains. */
  narrow(range: PositionedWrite): void {
    const { contains } = this.#getRange(range).value;
    this.#waitAgain(range);
    for (const later of [...(this.#waiters.get(range) ?? [])]) {
      const { keyIndex } = must(this.#waits.get(later), 'the wait of a waiter');
      if (!contains(getKey(later, keyIndex))) this.#waitAgain(later);
    }
  }

  waitsForRange(write: PositionedWrite): boolean {
    return this.#ranges.size > 0 && this.#waits.has(write) && !this.#ranges.has(write);
  }

  /** Returns the number of writes, including this one, that wait for its blocker. */
  countFellowWaiters(write: PositionedWrite): number {
    const wait = this.#waits.get(write);
    return wait === undefined ? 0 : (this.#waiters.get(wait.blocker)?.size ?? 0);
  }

  /** The keys of the write must already have been deleted. */
  leave(write: PositionedWrite): void {
    if (this.#ranges.size === 0) return;
    this.#endWait(write);
    const range = this.#ranges.get(write);
    if (range !== undefined) this.#spans.delete(range);
    this.#ranges.delete(write);
    for (const later of this.#waiters.get(write) ?? []) this.#waitAgain(later);
  }

  #addRange(range: PendingRange): void {
    this.#ranges.set(range.write, this.#spans.add(range.start, range.end, range, range.write.position));
  }

  #getRange(write: PositionedWrite): IntervalNode<PendingRange> {
    return must(this.#ranges.get(write), 'the range of a write that has entered');
  }

  /** Returns false if nothing blocks the write. */
  #wait(write: PositionedWrite, keyIndex: number): boolean {
    const range = this.#ranges.get(write)?.value;
    const wait = range === undefined ? this.#findEarlierRange(write, keyIndex) : this.#findEarlierKey(range);
    if (wait === null) return false;
    this.#waits.set(write, wait);
    this.#waiters.getOrInsertComputed(wait.blocker, () => new Set()).add(write);
    return true;
  }

  #waitAgain(write: PositionedWrite): void {
    const wait = this.#endWait(write);
    if (wait === undefined || this.#wait(write, wait.keyIndex)) return;
    if (--write.blockedQueues === 0) this.#onUnblocked(write);
  }

  #endWait(write: PositionedWrite): RangeWait | undefined {
    const wait = this.#waits.get(write);
    if (wait === undefined) return undefined;
    const waiters = must(this.#waiters.get(wait.blocker), 'the waiters of a blocker');
    waiters.delete(write);
    if (waiters.size === 0) this.#waiters.delete(wait.blocker);
    this.#waits.delete(write);
    return wait;
  }

  #findEarlierRange(write: PositionedWrite, fromIndex: number): RangeWait | null {
    for (let keyIndex = fromIndex; keyIndex <= write.moreKeys.length; keyIndex++) {
      const key = getKey(write, keyIndex);
      const name = toMapKey(key);
      const range = this.#spans.findAny(name, `${name}\0`, write.position, ({ contains }) => contains(key));
      if (range !== undefined) return { blocker: range.write, keyIndex };
    }
    return null;
  }

  #findEarlierKey({ write, contains, start, end }: PendingRange): RangeWait | null {
    if (this.#sortedKeys === null) {
      this.#sortedKeys = new SortedKeys();
      for (const pending of this.#listKeys()) this.#sortedKeys.add(pending);
    }
    this.#sortedKeys.changes = 0;
    const found = this.#sortedKeys.tree.findAny(start, end, write.position, ({ key }) => contains(key));
    return found === undefined ? null : { blocker: found.holder, keyIndex: 0 };
  }
}

function getKey({ key, moreKeys }: PositionedWrite, index: number): Buffer {
  return index === 0 ? key : must(moreKeys[index - 1], 'a key of the write');
}
