import { assert } from '../../base/assert.js';
import { WriteAges, type WriteClock } from './write_ages.js';

/**
 * The client side of request deduplication. A session assigns sequence numbers to writes, and tells each
 * shard which of them it can forget.
 *
 * A write keeps its sequence number across retries. A shard applies each sequence number of a session once,
 * and must remember it as long as a retry is possible. Each request therefore carries a low watermark: the
 * smallest outstanding sequence number among the writes whose keys are currently in that shard, including
 * writes that are waiting to retry. No retry is sent below the watermark. Watermarks are per shard, so that a
 * stuck write does not hold back other shards. After a split or merge, the affected writes are reassigned by
 * the new ranges.
 *
 * If a split separates the keys of a write with an unknown outcome, the write continues in parts. Each part
 * has its own sequence number and also carries that of the original, which may already have been applied. A
 * part holds the watermark at or below both.
 *
 * A write that was abandoned without a response may still be in a socket buffer or a Raft log. It does not
 * hold back the watermark, but it is finished only when the watermark has passed it. From then on, the shard
 * rejects it however late it arrives.
 */

/** The fields of a write that the session uses. */
export interface SequencedWrite {
  /** The sequence number, or 0 if none is assigned yet. */
  sequence: number;
  /** The sequence numbers of the writes that this one was split from, in ascending order. */
  partOf: readonly number[];
  /**
   * Its node in the list of its key's shard. This field and the following ones are private to the session.
   */
  place: WritePlace | null;
  /** Its nodes in the lists of other shards and, for a part, those with the original's sequence number. */
  morePlaces: WritePlace[] | null;
  /** True if the write was abandoned with an unknown outcome and will not be retried. */
  givenUp: boolean;
}

const noSequences: readonly number[] = [];

/** The deduplication state of a write. */
export class SessionEntry<W> implements SequencedWrite {
  readonly write: W;
  sequence = 0;
  partOf = noSequences;
  /** The shard for which the sequence number was assigned. */
  shardId = 0;
  place: WritePlace | null = null;
  morePlaces: WritePlace[] | null = null;
  givenUp = false;

  constructor(write: W) {
    this.write = write;
  }
}

/** A node in one shard's list of outstanding writes, which is sorted by sequence number. */
export interface WritePlace {
  readonly write: SequencedWrite;
  readonly sequence: number;
  readonly list: OutstandingList;
  previous: WritePlace | null;
  next: WritePlace | null;
}

class OutstandingList {
  first: WritePlace | null = null;
  last: WritePlace | null = null;
  /** The number of nodes that belong to abandoned writes. */
  abandoned = 0;
  /** True once the shard's range has changed and the writes in this list are being reassigned. */
  isDropped = false;

  insert(write: SequencedWrite, sequence: number): WritePlace {
    const place: WritePlace = { write, sequence, list: this, previous: this.last, next: null };
    // New writes are appended. Only reassigned writes have to search the list.
    while (place.previous !== null && place.previous.sequence > sequence) {
      place.next = place.previous;
      place.previous = place.previous.previous;
    }
    if (place.previous === null) this.first = place;
    else place.previous.next = place;
    if (place.next === null) this.last = place;
    else place.next.previous = place;
    if (write.givenUp) this.abandoned++;
    return place;
  }

  remove(place: WritePlace): void {
    if (place.write.givenUp) this.abandoned--;
    if (place.previous === null) this.first = place.next;
    else place.previous.next = place.next;
    if (place.next === null) this.last = place.previous;
    else place.next.previous = place.previous;
    // Clear the links, so that an old node does not keep later ones from being garbage collected early.
    place.previous = null;
    place.next = null;
  }
}

/** The placeholder shard id for keys without a known route. */
const noShardId = 0;

export class Session {
  /** The session id, or 0 until the cluster has assigned one. */
  #id = 0;
  #nextSequence = 1;
  #ages: WriteAges | null = null;
  readonly #shards = new Map<number, OutstandingList>();
  /** The number of abandoned writes that may still be applied. */
  #abandoned = 0;
  readonly #over: (write: SequencedWrite) => void;

  /** `over` is called synchronously when an abandoned write can no longer be applied. */
  constructor(over: (write: SequencedWrite) => void) {
    this.#over = over;
  }

  get id(): number {
    return this.#id;
  }

  open(id: number): void {
    assert(this.#id === 0 && id > 0, 'a session is opened once');
    this.#id = id;
  }

  /** Assigns the next sequence number to a write that has none. */
  number(write: SequencedWrite): void {
    assert(write.sequence === 0, 'a write is numbered once');
    write.sequence = this.#nextSequence++;
    this.#ages?.numbered(write.sequence);
  }

  /** Starts to track the ages of writes. Without a clock, no write counts as recent. */
  trackAges(clock: WriteClock): void {
    this.#ages = new WriteAges(clock);
  }

  /** Whether a write, and every write that it was split from, is recent (write_ages.ts). */
  isRecent({ sequence, partOf }: SequencedWrite): boolean {
    return this.#ages?.isRecent(partOf[0] ?? sequence) ?? false;
  }

  /** Assigns a numbered write to the shard that contains all its keys, replacing any earlier assignment. */
  placeIn(write: SequencedWrite, shardId: number): void {
    const { place, morePlaces } = write;
    write.place = null;
    write.morePlaces = null;
    this.#insert(write, shardId);
    this.#leave(place, morePlaces);
  }

  /** Like placeIn(), for keys in several shards. A null id stands for a key whose shard is unknown. */
  placeAmong(write: SequencedWrite, shardIds: Iterable<number | null>): void {
    const { place, morePlaces } = write;
    write.place = null;
    write.morePlaces = null;
    for (const shardId of new Set(shardIds)) this.#insert(write, shardId ?? noShardId);
    this.#leave(place, morePlaces);
    if (write.givenUp) this.#passAll(write);
  }

  #insert(write: SequencedWrite, shardId: number): void {
    assert(write.sequence > 0, 'a write is numbered before it is placed');
    let list = this.#shards.get(shardId);
    if (list === undefined) {
      list = new OutstandingList();
      this.#shards.set(shardId, list);
    }
    const place = list.insert(write, write.sequence);
    if (write.place === null) write.place = place;
    else (write.morePlaces ??= []).push(place);
    const [oldest] = write.partOf;
    if (oldest !== undefined) (write.morePlaces ??= []).push(list.insert(write, oldest));
  }

  /** Removes a write that has a response or was replaced by its parts. The call is idempotent. */
  remove(write: SequencedWrite): void {
    const { place, morePlaces } = write;
    write.place = null;
    write.morePlaces = null;
    this.#leave(place, morePlaces);
  }

  /**
   * Removes a write's old nodes. It is called last, so that a moving write holds the watermark throughout.
   */
  #leave(place: WritePlace | null, morePlaces: readonly WritePlace[] | null): void {
    if (place === null) return;
    place.list.remove(place);
    for (const one of morePlaces ?? []) one.list.remove(one);
    this.#pass(place.list);
    for (const { list } of morePlaces ?? []) this.#pass(list);
  }

  /** Abandons a write that has no response and will not be retried. */
  giveUp(write: SequencedWrite): void {
    write.givenUp = true;
    if (write.place === null) {
      this.#over(write);
      return;
    }
    this.#abandoned++;
    for (const { list } of placesOf(write)) list.abandoned++;
    this.#passAll(write);
  }

  /**
   * Whether there are too many abandoned writes, some of them in this shard. They accumulate while an older
   * write is still being retried and holds back the watermark.
   */
  isHeldUp(shardId: number, abandonedMax: number): boolean {
    return this.#abandoned >= abandonedMax && (this.#shards.get(shardId)?.abandoned ?? 0) > 0;
  }

  #passAll(write: SequencedWrite): void {
    for (const { list } of placesOf(write)) this.#pass(list);
  }

  /** Removes the abandoned writes that the watermark has passed from a shard's list. */
  #pass(list: OutstandingList): void {
    if (list.isDropped) return;
    for (let first = list.first; first?.write.givenUp === true; first = list.first) {
      const { write } = first;
      list.remove(first);
      const left = placesOf(write).filter((place) => place !== first);
      write.place = left[0] ?? null;
      write.morePlaces = left.slice(1);
      if (left.length > 0) continue;
      this.#abandoned--;
      this.#over(write);
    }
  }

  /** Returns the low watermark. Every earlier write to this shard has a response or was abandoned. */
  ackedBelow(shardId: number): number {
    return this.#shards.get(shardId)?.first?.sequence ?? this.#nextSequence;
  }

  /**
   * Returns the writes to reassign after these shards have changed, plus those without a known shard.
   * Abandoned writes come last, so that the writes that hold back the watermarks are reassigned first.
   */
  displace(shardIds: readonly number[]): SequencedWrite[] {
    const writes = new Set<SequencedWrite>();
    for (const shardId of [noShardId, ...shardIds]) {
      const list = this.#shards.get(shardId);
      if (list === undefined) continue;
      for (let place = list.first; place !== null; place = place.next) writes.add(place.write);
      list.isDropped = true;
      this.#shards.delete(shardId);
    }
    const all = [...writes];
    return [...all.filter((write) => !write.givenUp), ...all.filter((write) => write.givenUp)];
  }
}

function placesOf({ place, morePlaces }: SequencedWrite): WritePlace[] {
  return place === null ? [] : [place, ...(morePlaces ?? [])];
}
