import { assert, must } from '../base/assert.js';
import type { EngineBatch } from './engine.js';
import { engineKeyBytesMax, engineValueBytesMax, freeSlabsMax, rowSlabBytes } from './limits.js';
import { copyShared } from './shared_copy.js';

export const putOp = 0;
export const deleteOp = 1;
/** For a range delete, the key is the start of the range and the value is its end. */
export const deleteRangeOp = 2;

const headBytes = 9;
/** A flag in the kind byte that tells the cache not to keep the row. */
const unkept = 0x80;
const emptyBuffer = Buffer.alloc(0);

/** Receives one operation. The key and value are views. For `isKept`, see EngineBatch.keep. */
export type VisitOp = (kind: number, key: Buffer, value: Buffer, isKept: boolean) => void;

/** Rejects keys that are empty, too long, or reserved for the engine (first byte zero). */
function assertKey(key: Buffer): void {
  assert(
    key.length > 0 && key.length <= engineKeyBytesMax && key[0] !== 0,
    'an engine key has 1 to 8192 bytes and does not begin with a zero byte',
  );
}

/**
 * The batch implementation of all engines. Each operation is packed when it is added, little-endian:
 *
 *   kind u8 │ key length u32 │ value length u32 │ key │ value
 */
export class OpBatch implements EngineBatch {
  readonly parts: SlabPart[] = [];
  count = 0;
  bytes = 0;
  hasRanges = false;
  keep = true;
  readonly #slabs: RowSlabs;
  #last: SlabPart | null = null;
  /** The number of parts that visitNew() has finished. */
  #visitedParts = 0;
  #sealed = false;

  constructor(slabs: RowSlabs) {
    this.#slabs = slabs;
  }

  put(key: Buffer, value: Buffer, head: Buffer = emptyBuffer): void {
    assertKey(key);
    assert(head.length + value.length <= engineValueBytesMax, 'an engine value is at most 64 MiB');
    this.#add(putOp, key, value, head);
  }

  delete(key: Buffer): void {
    assertKey(key);
    this.#add(deleteOp, key, emptyBuffer);
  }

  deleteRange(start: Buffer, end: Buffer): void {
    assert(start.length <= engineKeyBytesMax && end.length <= engineKeyBytesMax, 'range bounds are engine keys');
    this.hasRanges = true;
    this.#add(deleteRangeOp, start, end);
  }

  /** Views of the packed operations. */
  get packed(): Buffer[] {
    return this.parts.map(({ slab, start, end }) => slab.bytes.subarray(start, end));
  }

  /** Visits the operations added since the last call, in order, like visitOps() with `keptOnly`. */
  visitNew(visit: VisitOp): void {
    for (let part = this.parts[this.#visitedParts]; part !== undefined; part = this.parts[++this.#visitedParts]) {
      visitOps(part.slab.bytes, part.visited, part.end, visit, true);
      part.visited = part.end;
      if (part === this.#last) return;
    }
  }

  /** Called by write() to transfer ownership of the batch to the engine. */
  seal(): void {
    assert(!this.#sealed, 'a batch is written once');
    this.#sealed = true;
  }

  release(): void {
    this.#slabs.release(this.parts);
  }

  #add(kind: number, key: Buffer, value: Buffer, head: Buffer = emptyBuffer): void {
    assert(!this.#sealed, 'a batch is not modified after write()');
    const bytes = key.length + head.length + value.length;
    const { slab, end } = this.#reserve(headBytes + bytes);
    let at = end - headBytes - bytes;
    slab.bytes[at] = this.keep ? kind : kind | unkept;
    slab.view.setUint32(at + 1, key.length, true);
    slab.view.setUint32(at + 5, head.length + value.length, true);
    at += headBytes;
    slab.bytes.set(key, at);
    at += key.length;
    if (head.length > 0) slab.bytes.set(head, at);
    if (value.length > 0) copyShared(value, slab.bytes, at + head.length);
    this.count++;
    this.bytes += bytes;
  }

  /** Reserves space for the next operation at the end of the returned part. */
  #reserve(bytes: number): SlabPart {
    if (this.#last !== null && this.#slabs.extend(this.#last, bytes)) return this.#last;
    this.#last = this.#slabs.begin(bytes);
    this.parts.push(this.#last);
    return this.#last;
  }
}

/** An operation's position is encoded as one number: the part's index, then the offset within the part. */
const partBits = 11;
const atBits = Math.log2(rowSlabBytes);
const positionRange = 2 ** (partBits + atBits);
/** The number of later operations that are checked to see whether they overwrite an operation. */
const successorsMax = 8;

/**
 * Visits the operations of a batch without range deletes in approximate key order, which RocksDB inserts
 * faster, and skips most operations that a later one overwrites. Operations on the same key keep their order.
 */
export function visitNewest(parts: readonly Buffer[], visit: VisitOp): void {
  if (parts.length > 2 ** partBits) {
    visitAll(parts, visit);
    return;
  }
  const { ranks, positions } = sortOperations(parts);
  const count = positions.length;
  for (let i = 0; i < count; i++) {
    const rank = ranks[i];
    const position = positions[i] ?? 0;
    const part = must(parts[position >>> atBits], 'a part');
    const at = position & (rowSlabBytes - 1);
    let isNewest = true;
    for (let next = i + 1; isNewest && ranks[next] === rank && next <= i + successorsMax; next++) {
      const other = positions[next] ?? 0;
      isNewest = !haveSameKey(part, at, must(parts[other >>> atBits], 'a part'), other & (rowSlabBytes - 1));
    }
    if (isNewest) visitOps(part, at, at + 1, visit);
  }
}

/**
 * Returns the positions of all operations, stably sorted by rank. The rank is the three key bytes after the
 * first five, which many keys share (keys.ts), or 0 for shorter keys.
 */
function sortOperations(parts: readonly Buffer[]): { ranks: Uint32Array; positions: Uint32Array } {
  const unordered: number[] = [];
  for (const [index, part] of parts.entries()) {
    for (let at = 0; at < part.length; at += opBytes(part, at)) {
      const rankAt = at + headBytes + 5;
      const hasRank = part.readUInt32LE(at + 1) >= 8;
      const rank = hasRank ? ((part[rankAt] ?? 0) << 16) | ((part[rankAt + 1] ?? 0) << 8) | (part[rankAt + 2] ?? 0) : 0;
      unordered.push(rank * positionRange + index * rowSlabBytes + at);
    }
  }
  const ordered = Float64Array.from(unordered).sort();
  const ranks = new Uint32Array(ordered.length);
  const positions = new Uint32Array(ordered.length);
  for (let i = 0; i < ordered.length; i++) {
    const one = ordered[i] ?? 0;
    const rank = Math.floor(one / positionRange);
    ranks[i] = rank;
    // Avoid the % operator, which is slow for numbers this large.
    positions[i] = one - rank * positionRange;
  }
  return { ranks, positions };
}

function haveSameKey(a: Buffer, aAt: number, b: Buffer, bAt: number): boolean {
  const length = a.readUInt32LE(aAt + 1);
  if (b.readUInt32LE(bAt + 1) !== length) return false;
  // Compare from the end, where most keys differ.
  for (let i = headBytes + length - 1; i >= headBytes; i--) if (a[aAt + i] !== b[bAt + i]) return false;
  return true;
}

function opBytes(packed: Buffer, at: number): number {
  return headBytes + packed.readUInt32LE(at + 1) + packed.readUInt32LE(at + 5);
}

export function visitAll(parts: readonly Buffer[], visit: VisitOp): void {
  for (const part of parts) visitOps(part, 0, part.length, visit);
}

/** Visits the operations that start in [from, to). With `keptOnly`, uncached puts get an empty value. */
export function visitOps(packed: Buffer, from: number, to: number, visit: VisitOp, keptOnly = false): void {
  const { buffer, byteOffset } = packed;
  for (let at = from; at < to;) {
    const kind = packed[at] ?? 0;
    const keyLength = packed.readUInt32LE(at + 1);
    const valueLength = packed.readUInt32LE(at + 5);
    at += headBytes;
    const valueAt = at + keyLength;
    assert(valueAt + valueLength <= packed.length, 'an operation is within the bounds of its batch');
    const key = Buffer.from(buffer, byteOffset + at, keyLength);
    at = valueAt + valueLength;
    const isLeftOut = keptOnly && kind === (putOp | unkept);
    const value = isLeftOut ? emptyBuffer : Buffer.from(buffer, byteOffset + valueAt, valueLength);
    visit(kind & ~unkept, key, value, kind < unkept);
  }
}

/** A buffer into which batches pack their operations. */
export interface Slab {
  readonly bytes: Buffer;
  readonly view: DataView;
  /** The number of unreleased batch parts in this slab. */
  refCount: number;
}

/** A contiguous run of operations of one batch. */
export interface SlabPart {
  readonly slab: Slab;
  readonly start: number;
  end: number;
  /** The offset that OpBatch.visitNew() has reached. */
  visited: number;
}

/**
 * A pool of buffers for the operations of batches. Slabs are reused once their batches are written, because
 * allocating new buffers would trigger V8's full garbage collection. All batches of an engine append to the
 * same slab, so a small batch needs no buffer of its own.
 */
export class RowSlabs {
  readonly #slabBytes: number;
  readonly #isShared: boolean;
  #slab: Slab;
  /** The bytes used in the current slab. */
  #used = 0;
  readonly #free: Slab[] = [];

  /** With `isShared`, the slabs use shared memory so that another thread can read them in place. */
  constructor(slabBytes: number, isShared: boolean) {
    this.#slabBytes = slabBytes;
    this.#isShared = isShared;
    this.#slab = this.#newSlab();
  }

  /** Extends the part if the space directly after it is free. */
  extend(part: SlabPart, bytes: number): boolean {
    const used = this.#used;
    if (part.slab !== this.#slab || part.end !== used || used + bytes > this.#slabBytes) return false;
    this.#used = part.end = used + bytes;
    return true;
  }

  /** Allocates a part. One above `reusedBytesMax` gets its own buffer, which can be transferred. */
  begin(bytes: number, reusedBytesMax = this.#slabBytes / 4): SlabPart {
    if (bytes > reusedBytesMax) return createPart(createSlab(Buffer.allocUnsafeSlow(bytes), 1), 0, bytes);
    if (this.#used + bytes > this.#slabBytes) {
      const full = this.#slab;
      this.#slab = this.#free.pop() ?? this.#newSlab();
      this.#used = 0;
      this.#recycle(full);
    }
    const start = this.#used;
    this.#used += bytes;
    this.#slab.refCount++;
    return createPart(this.#slab, start, this.#used);
  }

  release(parts: readonly SlabPart[]): void {
    for (const { slab } of parts) {
      slab.refCount--;
      this.#recycle(slab);
    }
  }

  #recycle(slab: Slab): void {
    if (slab.refCount > 0) return;
    if (slab === this.#slab) this.#used = 0;
    else if (slab.bytes.length === this.#slabBytes && this.#free.length < freeSlabsMax) this.#free.push(slab);
  }

  #newSlab(): Slab {
    const slabBytes = this.#slabBytes;
    return createSlab(
      this.#isShared ? Buffer.from(new SharedArrayBuffer(slabBytes)) : Buffer.allocUnsafeSlow(slabBytes),
      0,
    );
  }
}

function createPart(slab: Slab, start: number, end: number): SlabPart {
  return { slab, start, end, visited: start };
}

function createSlab(bytes: Buffer, refCount: number): Slab {
  return { bytes, view: new DataView(bytes.buffer), refCount };
}
