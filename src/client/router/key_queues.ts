import { assert } from '../../base/assert.js';
import { keyTurnSlots } from '../limits.js';

const slotMask = keyTurnSlots - 1;

/** A write's place in the queue of one key. Only the queue uses the fields without a comment. */
export interface KeyPlace {
  /** Encoded. */
  readonly key: Buffer;
  /** The write that has the place. */
  readonly holder: QueuedWrite;
  /** -1: in no queue. */
  keyHash: number;
  /** The first place of the next key in the same slot. */
  nextKey: KeyPlace | null;
  /** The place ahead in the queue. For the first place of a key: the last place. */
  ahead: KeyPlace | null;
  behind: KeyPlace | null;
}

/** A write is its own place for its first key, so that a write to one key costs no further object. */
export interface QueuedWrite extends KeyPlace {
  readonly moreKeys: readonly Buffer[];
  moreKeyPlaces: readonly KeyPlace[] | null;
  /** In how many queues another write is ahead of it. */
  turnsMissing: number;
}

/**
 * The order of a client's writes to one key: each begins when those before it are over. So no later write can
 * overtake an earlier one, even if an attempt pauses, is redirected, or is lost and arrives late.
 *
 * A hash table of queues, linked through the writes themselves. A write joins the queues of all of its keys
 * at once, so writes never deadlock.
 */
export class KeyQueues<T extends QueuedWrite> {
  /** The first places of the keys, by slot. */
  readonly #firsts: (KeyPlace | null)[] = new Array<KeyPlace | null>(keyTurnSlots).fill(null);
  /** Waiting writes whose turn has come. They have no key in common, so they may start in any order. */
  readonly #ready: T[] = [];

  /** Queues a write. False: an earlier one has one of its keys; next() returns it when its turn has come. */
  enter(write: T): boolean {
    this.#queue(write);
    if (write.moreKeys.length > 0) {
      write.moreKeyPlaces = write.moreKeys.map((key) => placeOf(key, write));
      for (const place of write.moreKeyPlaces) this.#queue(place);
    }
    return write.turnsMissing === 0;
  }

  /** The next waiting write whose turn has come; null: none. */
  next(): T | null {
    return this.#ready.pop() ?? null;
  }

  /** The writes that wait behind one at its first key, in their order. */
  *behind(write: T): Generator<T, void> {
    for (let place = write.behind; place !== null; place = place.behind) yield place.holder as T;
  }

  /** A write is over and can no longer take effect. Idempotent. */
  leave(write: T): void {
    this.#unqueue(write);
    for (const place of write.moreKeyPlaces ?? []) this.#unqueue(place);
    write.moreKeyPlaces = null;
  }

  /** Replaces a write whose turn it is by its parts. Each group has indexes into [key, ...moreKeys]. */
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
    // An atomic batch may name a key twice.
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
    assert(next !== null, 'who waits for a turn has somebody ahead');
    next.ahead = ahead;
    clear(place);
  }

  /** Replaces the first place of a key by another place, by the next one in the queue, or by nothing. */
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

/** FNV-1a, folded to the bits of a small integer without a sign. */
function hashOf(key: Buffer): number {
  let hash = 0x811c9dc5;
  for (let i = 0; i < key.length; i++) hash = Math.imul(hash ^ (key[i] ?? 0), 0x01000193);
  return (hash ^ (hash >>> 15)) & 0x3fffffff;
}
