import { assert, must } from '../base/assert.js';
import { retainBytes } from '../base/retain_bytes.js';
import { inRange } from '../model/encoded_key.js';
import type { RowRange } from './keys.js';
import {
  cacheBytesMin,
  cacheBytesPerSlot,
  cachedRangesMax,
  cacheGuardsMax,
  cacheSlabBytesMax,
  cacheSlabsMin,
} from './limits.js';
import { copyShared } from './shared_copy.js';

/**
 * A cache of values by key, on the main thread. It also caches the absence of a key. All of its memory counts
 * toward its size limit.
 *
 *   table   buckets of 8 slots, each with an entry's hash and position; a key can only be in its own bucket
 *   slabs   a ring of buffers to which entries are appended:
 *           hash │ epoch │ key length, reference bit │ value length │ key │ value
 *
 * Entries are not JavaScript objects, so two hundred thousand of them add no work for the garbage collector,
 * and a hit allocates only one view.
 *
 * Eviction uses the CLOCK algorithm, one slab at a time. When the ring is full, the oldest slab is reused.
 * Its entries that were read since they were placed there are kept, up to half of the slab, and the others
 * are dropped. The work per entry is therefore bounded, and unread entries cannot displace those that are
 * read.
 *
 * Slabs are overwritten in place, so callers must copy any value that they keep. Evicted bytes are zeroed so
 * that tests expose a retained view.
 *
 * The cache is never stale, because every write is reported to it in order. The result of a read is added
 * with fill(), which ignores it if the key may have been written since the read started (see `stamp`).
 */
const ways = 8;
const headerBytes = 16;
const keyLengthMask = 0xffff;
/** The CLOCK reference bit, stored with the key length. It is set when the entry is read. */
const referenceBit = 0x8000_0000;
/** The length that stands for "no such key". */
const absent = 0xffff_ffff;

interface Slab {
  readonly bytes: Buffer;
  readonly words: Uint32Array;
}

/** A deleted range. Entries in it from an earlier epoch are invalid. */
interface DroppedRange extends RowRange {
  readonly epoch: number;
}

export class ValueCache {
  readonly entryBytesMax: number;
  readonly #slabBytes: number;
  readonly #slabs: (Slab | null)[];
  /** Bytes used of each slab. */
  readonly #ends: number[];
  #head = 0;
  /** Indexed by slot. A position is 1 + the entry's offset across all slabs in 8-byte units, or 0 if free. */
  readonly #hashes: Uint32Array;
  readonly #offsets: Uint32Array;
  readonly #bucketMask: number;
  /** The number of entries in the table. */
  size = 0;
  /** A write counter. Read it when starting an engine read, and pass it to fill() with the result. */
  stamp = 0;
  /** The stamp of the last write, indexed by key hash. */
  readonly #lastWrites: Float64Array;
  #lastRangeSequence = 0;
  #epoch = 0;
  /** Entries from earlier epochs are invalid. */
  #oldestEpoch = 0;
  #ranges: DroppedRange[] = [];

  constructor(bytes: number) {
    assert(bytes >= cacheBytesMin, `a cache has at least ${cacheBytesMin} bytes`);
    const slots = powerOfTwoUpTo(bytes / cacheBytesPerSlot);
    const guards = Math.min(slots, cacheGuardsMax);
    const tableBytes = 8 * slots + 8 * guards;
    this.#slabBytes = Math.min(cacheSlabBytesMax, powerOfTwoUpTo((bytes - tableBytes) / cacheSlabsMin));
    const slabCount = Math.floor((bytes - tableBytes) / this.#slabBytes);
    assert(slabCount >= cacheSlabsMin, 'a cache has a few slabs');
    assert((slabCount * this.#slabBytes) / 8 < absent, 'every cache position fits an index slot');
    this.entryBytesMax = this.#slabBytes / 4;
    this.#slabs = new Array<Slab | null>(slabCount).fill(null);
    this.#ends = new Array<number>(slabCount).fill(0);
    this.#hashes = new Uint32Array(slots);
    this.#offsets = new Uint32Array(slots);
    this.#bucketMask = slots / ways - 1;
    this.#lastWrites = new Float64Array(guards);
  }

  get bytes(): number {
    return this.#slabs.filter((slab) => slab !== null).length * this.#slabBytes;
  }

  /**
   * Returns the value, null if the key is known to be absent, or undefined on a miss. The value is a view
   * that is valid until the cache next changes.
   */
  get(key: Buffer): Buffer | null | undefined {
    const slot = this.#find(hashKey(key), key);
    if (slot < 0) return undefined;
    const { slab, at } = this.#entryAt(slot);
    const { words } = slab;
    const word = at >>> 2;
    if (words[word + 1] !== this.#epoch) {
      if (!this.#isStillValid(words[word + 1] ?? 0, key)) {
        this.#remove(slot);
        return undefined;
      }
      words[word + 1] = this.#epoch;
    }
    const keyLength = words[word + 2] ?? 0;
    words[word + 2] = keyLength | referenceBit;
    const length = words[word + 3] ?? 0;
    if (length === absent) return null;
    const from = at + headerBytes + (keyLength & keyLengthMask);
    return slab.bytes.subarray(from, from + length);
  }

  /** Records a write of the key. A null value is a delete. */
  put(key: Buffer, value: Buffer | null): void {
    const hash = hashKey(key);
    this.#noteWrite(hash);
    this.#insert(hash, key, value);
  }

  /** Records a write of the key without caching its value. */
  forget(key: Buffer): void {
    const hash = hashKey(key);
    this.#noteWrite(hash);
    const slot = this.#find(hash, key);
    if (slot >= 0) this.#remove(slot);
  }

  /** Caches the result of a read that started at `stamp`, unless it may be stale. */
  fill(key: Buffer, value: Buffer | null, stamp: number): void {
    if (!this.mayHaveChanged(key, stamp) && this.get(key) === undefined) this.#insert(hashKey(key), key, value);
  }

  /** Returns true if the key may have been written since `stamp`. False positives are possible. */
  mayHaveChanged(key: Buffer, stamp: number): boolean {
    return this.findLastWriteStamp(key) > stamp;
  }

  /** Returns the stamp of the last write that may have changed the key. */
  findLastWriteStamp(key: Buffer): number {
    const lastWrite = this.#lastWrites[hashKey(key) & (this.#lastWrites.length - 1)] ?? 0;
    return Math.max(this.#lastRangeSequence, lastWrite);
  }

  /** Invalidates all keys in [start, end). An empty `end` means unbounded. */
  dropRange(start: Buffer, end: Buffer): void {
    this.#lastRangeSequence = ++this.stamp;
    this.#ranges.push({ start: retainBytes(start), end: retainBytes(end), epoch: ++this.#epoch });
    if (this.#ranges.length > cachedRangesMax) this.#oldestEpoch = must(this.#ranges.shift(), 'a range').epoch;
  }

  /** Prevents the results of all reads in progress from being cached, after writes to unknown keys. */
  invalidateFills(): void {
    this.#lastRangeSequence = ++this.stamp;
  }

  #noteWrite(hash: number): void {
    this.#lastWrites[hash & (this.#lastWrites.length - 1)] = ++this.stamp;
  }

  /** Returns true if no range invalidated since `epoch` contains the key. */
  #isStillValid(epoch: number, key: Buffer): boolean {
    if (epoch < this.#oldestEpoch) return false;
    return !this.#ranges.some((range) => range.epoch > epoch && inRange(key, range.start, range.end));
  }

  #insert(hash: number, key: Buffer, value: Buffer | null): void {
    const bytes = entrySize(key.length, value === null ? 0 : value.length);
    if (bytes > this.entryBytesMax) {
      const old = this.#find(hash, key);
      if (old >= 0) this.#remove(old);
      return;
    }
    const at = this.#reserve(bytes);
    // Look up the old entry only now, because reserve() may have moved or evicted it.
    const old = this.#find(hash, key);
    const slot = old >= 0 ? old : this.#freeSlot(hash);
    const slab = must(this.#slabs[this.#head], 'the slab that is being filled');
    const word = at >>> 2;
    slab.words[word] = hash;
    slab.words[word + 1] = this.#epoch;
    slab.words[word + 2] = key.length;
    slab.words[word + 3] = value === null ? absent : value.length;
    slab.bytes.set(key, at + headerBytes);
    if (value !== null) copyShared(value, slab.bytes, at + headerBytes + key.length);
    this.#hashes[slot] = hash;
    this.#offsets[slot] = this.#encodePosition(this.#head, at);
  }

  #find(hash: number, key: Buffer): number {
    const first = (hash & this.#bucketMask) * ways;
    for (let slot = first; slot < first + ways; slot++) {
      if (this.#hashes[slot] === hash && this.#offsets[slot] !== 0 && this.#hasKey(slot, key)) return slot;
    }
    return -1;
  }

  #hasKey(slot: number, key: Buffer): boolean {
    const { slab, at } = this.#entryAt(slot);
    const length = (slab.words[(at >>> 2) + 2] ?? 0) & keyLengthMask;
    if (length !== key.length) return false;
    const { bytes } = slab;
    const from = at + headerBytes;
    for (let i = 0; i < length; i++) if (bytes[from + i] !== key[i]) return false;
    return true;
  }

  /** Returns a free slot in the bucket. If it is full, evicts an entry, preferably one not read recently. */
  #freeSlot(hash: number): number {
    const first = (hash & this.#bucketMask) * ways;
    let victim = first + (hash >>> 29);
    for (let slot = first; slot < first + ways; slot++) {
      if (this.#offsets[slot] === 0) {
        this.size++;
        return slot;
      }
      const { slab, at } = this.#entryAt(slot);
      if (((slab.words[(at >>> 2) + 2] ?? 0) & referenceBit) === 0) victim = slot;
    }
    return victim;
  }

  #remove(slot: number): void {
    this.#offsets[slot] = 0;
    this.size--;
  }

  #entryAt(slot: number): { slab: Slab; at: number } {
    const position = ((this.#offsets[slot] ?? 0) - 1) * 8;
    const index = Math.floor(position / this.#slabBytes);
    return { slab: must(this.#slabs[index] ?? null, 'an entry is within a slab'), at: position % this.#slabBytes };
  }

  #encodePosition(slab: number, at: number): number {
    return 1 + (slab * this.#slabBytes + at) / 8;
  }

  /** Reserves space for an entry in the head slab and returns its offset. */
  #reserve(bytes: number): number {
    if (this.#slabs[this.#head] === null) this.#slabs[this.#head] = newSlab(this.#slabBytes);
    else if ((this.#ends[this.#head] ?? 0) + bytes > this.#slabBytes) this.#advance();
    const at = this.#ends[this.#head] ?? 0;
    this.#ends[this.#head] = at + bytes;
    return at;
  }

  /** Reuses the oldest slab of the ring as the new head, and moves its surviving entries to its start. */
  #advance(): void {
    this.#head = (this.#head + 1) % this.#slabs.length;
    const { bytes: content, words } = (this.#slabs[this.#head] ??= newSlab(this.#slabBytes));
    const end = this.#ends[this.#head] ?? 0;
    let kept = 0;
    for (let at = 0; at < end;) {
      const word = at >>> 2;
      const keyLength = words[word + 2] ?? 0;
      const valueLength = words[word + 3] ?? 0;
      const bytes = entrySize(keyLength & keyLengthMask, valueLength === absent ? 0 : valueLength);
      const slot = this.#findSlotByOffset(words[word] ?? 0, this.#encodePosition(this.#head, at));
      if (slot >= 0 && (keyLength & referenceBit) !== 0 && kept + bytes <= this.#slabBytes / 2) {
        words[word + 2] = keyLength & keyLengthMask;
        content.copyWithin(kept, at, at + bytes);
        this.#offsets[slot] = this.#encodePosition(this.#head, kept);
        kept += bytes;
      } else if (slot >= 0) {
        this.#remove(slot);
      }
      at += bytes;
    }
    content.fill(0, kept, end);
    this.#ends[this.#head] = kept;
  }

  /** Returns the slot that points to this position, or -1 if the entry was overwritten or removed. */
  #findSlotByOffset(hash: number, offset: number): number {
    const first = (hash & this.#bucketMask) * ways;
    for (let slot = first; slot < first + ways; slot++) if (this.#offsets[slot] === offset) return slot;
    return -1;
  }
}

function newSlab(bytes: number): Slab {
  // allocUnsafeSlow bypasses Node's pool, so a view keeps only this slab alive.
  const slab = Buffer.allocUnsafeSlow(bytes);
  return { bytes: slab, words: new Uint32Array(slab.buffer, 0, bytes / 4) };
}

/** Returns an entry's size, rounded up to a multiple of 8. */
function entrySize(keyLength: number, valueLength: number): number {
  return Math.ceil((headerBytes + keyLength + valueLength) / 8) * 8;
}

function powerOfTwoUpTo(most: number): number {
  return 2 ** Math.floor(Math.log2(most));
}

/** 32-bit FNV-1a with the MurmurHash3 finalizer. The fixed bucket size bounds the cost of collisions. */
function hashKey(key: Buffer): number {
  let hash = 0x811c9dc5;
  for (let i = 0; i < key.length; i++) hash = Math.imul(hash ^ (key[i] ?? 0), 0x01000193);
  hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b);
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35);
  return (hash ^ (hash >>> 16)) >>> 0;
}
