import { assert } from '../../base/assert.js';
import { keyTurnSlots } from '../limits.js';

const slotMask = keyTurnSlots - 1;

/** A write's node in the queue of one key. All fields except `key` and `holder` are private to the queue. */
export interface KeyPlace {
  /** The encoded key. */
  readonly key: Buffer;
  /** The write that owns this node. */
  readonly holder: QueuedWrite;
  /** The hash of the key, or -1 if the node is not in a queue. */
  keyHash: number;
  /** The head node of the next key in the same hash slot. */
  nextKey: KeyPlace | null;
  /** The previous node in the queue. In the head node, it points to the tail. */
  ahead: KeyPlace | null;
  behind: KeyPlace | null;
}

/** A write's entry is also the node for its first key, so that a single-key write needs only one object. */
export interface QueuedWrite extends KeyPlace {
  readonly moreKeys: readonly Buffer[];
  moreKeyPlaces: readonly KeyPlace[] | null;
  /** The number of queues in which another write is ahead of this one. */
  turnsMissing: number;
}

/** The queue positions of a write. */
export class KeyQueueEntry<
  W extends { readonly key: Buffer; readonly moreKeys: readonly Buffer[] },
> implements QueuedWrite {
  readonly write: W;
  readonly key: Buffer;
  readonly holder = this;
  keyHash = -1;
  nextKey: KeyPlace | null = null;
  ahead: KeyPlace | null = null;
  behind: KeyPlace | null = null;
  moreKeyPlaces: readonly KeyPlace[] | null = null;
  turnsMissing = 0;

  constructor(write: W) {
    this.write = write;
    this.key = write.key;
  }

  get moreKeys(): readonly Buffer[] {
    return this.write.moreKeys;
  }
}

/**
 * Orders a client's writes to the same key: each starts only when the earlier ones have finished. A later
 * write therefore cannot overtake an earlier one, even if an attempt backs off, is redirected, or is delayed
 * in the network.
 *
 * This is a hash table of intrusive linked lists. A write joins the queues of all its keys in one step, so
 * writes cannot deadlock.
 */
export class KeyQueues<T extends QueuedWrite> {
  /** The head nodes of the queues, by hash slot. */
  readonly #firsts: (KeyPlace | null)[] = new Array<KeyPlace | null>(keyTurnSlots).fill(null);
  /** Queued writes that can start now. They share no key, so they may start in any order. */
  readonly #ready: T[] = [];

  /**
   * Queues a write. Returns false if it must wait for an earlier write, in which case next() returns it
   * later.
   */
  enter(write: T): boolean {
    this.#queue(write);
    if (write.moreKeys.length > 0) {
      write.moreKeyPlaces = write.moreKeys.map((key) => placeOf(key, write));
      for (const place of write.moreKeyPlaces) this.#queue(place);
    }
    return write.turnsMissing === 0;
  }

  /** Returns the next queued write that can start, or null. */
  next(): T | null {
    return this.#ready.pop() ?? null;
  }

  /**
   * Yields the writes that are queued behind this one for its first key, in order. It stops at a write that
   * also waits for another write than its predecessor.
   */
  *successors(write: T): Generator<T, void> {
    let previous: QueuedWrite = write;
    const followsPrevious = ({ ahead }: KeyPlace): boolean => ahead === null || ahead.holder === previous;
    for (let place = write.behind; place !== null; place = place.behind) {
      const { holder } = place;
      if (!followsPrevious(holder) || holder.moreKeyPlaces?.every(followsPrevious) === false) return;
      yield holder as T;
      previous = holder;
    }
  }

  /** Removes a write that has finished and can no longer be applied. The call is idempotent. */
  leave(write: T): void {
    this.#unqueue(write);
    for (const place of write.moreKeyPlaces ?? []) this.#unqueue(place);
    write.moreKeyPlaces = null;
  }

  /** Replaces a started write by its parts. Each group contains indexes into [key, ...moreKeys]. */
  divide(write: T, groups: readonly (readonly number[])[], parts: readonly T[]): void {
    assert(write.turnsMissing === 0, 'a write is divided when it is under way');
    const places = [write, ...(write.moreKeyPlaces ?? [])];
    for (const [at, part] of parts.entries()) {
      const own = [part, ...part.moreKeys.map((key) => placeOf(key, part))];
      part.moreKeyPlaces = own.slice(1);
      for (const [i, index] of (groups[at] ?? []).entries()) {
        const [from, to] = [places[index], own[i]];
        assert(from !== undefined && to !== undefined, 'a part has the keys of its group');
        this.#replaceFirst(from, to);
      }
    }
  }

  #queue(place: KeyPlace): void {
    const hash = hashOf(place.key);
    const first = this.#firstOf(hash, place.key);
    const last = first?.ahead ?? null;
    if (first === null || last === null) {
      const slot = hash & slotMask;
      place.keyHash = hash;
      place.nextKey = this.#firsts[slot] ?? null;
      place.ahead = place;
      this.#firsts[slot] = place;
      return;
    }
    // An atomic batch may contain the same key twice.
    if (last.holder === place.holder) return;
    place.keyHash = hash;
    last.behind = place;
    place.ahead = last;
    first.ahead = place;
    place.holder.turnsMissing++;
  }

  #unqueue(place: KeyPlace): void {
    const { keyHash, ahead, behind } = place;
    if (keyHash < 0 || ahead === null) return;
    if (ahead.behind === null) {
      this.#replaceFirst(place, behind);
      if (behind !== null && --behind.holder.turnsMissing === 0) this.#ready.push(behind.holder as T);
      return;
    }
    ahead.behind = behind;
    const next = behind ?? this.#firstOf(keyHash, place.key);
    assert(next !== null, 'a queue with a waiting write has a head');
    next.ahead = ahead;
    clear(place);
  }

  /** Replaces the head node of a key by a new node, by its successor, or by nothing. */
  #replaceFirst(place: KeyPlace, by: KeyPlace | null): void {
    const { keyHash, nextKey, ahead, behind } = place;
    const slot = keyHash & slotMask;
    let before = this.#firsts[slot] ?? null;
    if (before === place) this.#firsts[slot] = by ?? nextKey;
    else {
      while (before !== null && before.nextKey !== place) before = before.nextKey;
      assert(before !== null, 'the first place of a key is in the table');
      before.nextKey = by ?? nextKey;
    }
    clear(place);
    if (by === null) return;
    by.keyHash = keyHash;
    by.nextKey = nextKey;
    by.ahead = ahead === place ? by : ahead;
    if (by === behind) return;
    by.behind = behind;
    if (behind !== null) behind.ahead = by;
  }

  #firstOf(hash: number, key: Buffer): KeyPlace | null {
    let first = this.#firsts[hash & slotMask] ?? null;
    while (first !== null && (first.keyHash !== hash || !first.key.equals(key))) first = first.nextKey;
    return first;
  }
}

function placeOf(key: Buffer, holder: QueuedWrite): KeyPlace {
  return { key, holder, keyHash: -1, nextKey: null, ahead: null, behind: null };
}

function clear(place: KeyPlace): void {
  place.keyHash = -1;
  place.nextKey = null;
  place.ahead = null;
  place.behind = null;
}

/** FNV-1a, folded to 30 bits so that the result is a non-negative small integer in V8. */
function hashOf(key: Buffer): number {
  let hash = 0x811c9dc5;
  for (let i = 0; i < key.length; i++) hash = Math.imul(hash ^ (key[i] ?? 0), 0x01000193);
  return (hash ^ (hash >>> 15)) & 0x3fffffff;
}
