import { assert, must } from '../../../base/assert.js';
import { firstIndex } from '../../../base/first_index.js';
import { firstArenaBytes, spareArenasMax } from '../limits.js';

/** A region of the log that is in memory. Address A in [start, end) is at buffer[A - shift]. */
export interface Piece {
  readonly start: number;
  end: number;
  readonly buffer: Buffer;
  readonly shift: number;
}

/**
 * The tail of the log in memory. Frames are built here and written to disk from here. They then serve as the
 * entry cache until newer bytes evict them, so the cache needs no per-entry bookkeeping.
 *
 * Memory is allocated in arenas, which are reused because allocating several per second would repeatedly
 * trigger V8's full garbage collection. Code outside the log must therefore never hold a view of an arena,
 * and entries are copied when they are returned.
 *
 * This class is also the cursor for encoding frames: the next byte goes to `buffer[pos]`. A frame never spans
 * arenas. Only durable bytes are evicted, so pending writes may push the size above `bytesMax`.
 */
export class LogBuffer {
  buffer: Buffer = Buffer.alloc(0);
  pos = 0;
  /** The log address of a byte at the cursor, minus its position in `buffer`. */
  #shift = 0;
  readonly #pieces: Piece[] = [];
  readonly #bytesMax: number;
  readonly #arenaBytes: number;
  readonly #spares: Buffer[] = [];
  /** The total size of the arenas in use. */
  bytes = 0;
  #hit: Piece | null = null;

  constructor(bytesMax: number, arenaBytesMax: number) {
    this.#bytesMax = bytesMax;
    this.#arenaBytes = Math.max(4096, Math.min(arenaBytesMax, Math.floor(bytesMax / 4)));
  }

  get address(): number {
    return this.pos + this.#shift;
  }

  /** The contiguous bytes available after the cursor. */
  get freeBytes(): number {
    return this.buffer.length - this.pos;
  }

  /** Moves the cursor to `address` and ensures that `bytes` contiguous bytes are available. */
  beginFrame(address: number, bytes: number): void {
    const last = this.#pieces.at(-1);
    if (last !== undefined) {
      last.end = this.address;
      assert(last.end <= address, 'addresses only grow');
    }
    if (this.freeBytes < bytes) this.#allocateArena(bytes);
    else if (last?.end === address) return;
    this.#shift = address - this.pos;
    this.#pieces.push({ start: address, end: address, buffer: this.buffer, shift: this.#shift });
  }

  /** The piece that holds `address`, or null. */
  find(address: number): Piece | null {
    const hit = this.#hit;
    if (hit !== null && address >= hit.start && address < this.#pieceEnd(hit)) return hit;
    const piece = this.#search(address);
    if (piece === undefined || address >= this.#pieceEnd(piece)) return null;
    this.#hit = piece;
    return piece;
  }

  /** This is separate from find() so that a cache hit there does not allocate a closure. */
  #search(address: number): Piece | undefined {
    return this.#pieces[firstIndex(this.#pieces.length, (i) => must(this.#pieces[i], 'piece').start > address) - 1];
  }

  /** Evicts the oldest bytes until the size is within the limit, but only bytes below `writtenAddress`. */
  trim(writtenAddress: number): void {
    if (this.bytes <= this.#bytesMax) return;
    let count = 0;
    while (this.bytes > this.#bytesMax && count < this.#pieces.length - 1) {
      const { buffer, end } = must(this.#pieces[count], 'piece');
      if (end > writtenAddress) break;
      count++;
      // The next piece may lie in the same arena.
      if (this.#pieces[count]?.buffer !== buffer) this.#releaseArena(buffer);
    }
    this.#pieces.splice(0, count);
    this.#hit = null;
  }

  #pieceEnd(piece: Piece): number {
    return piece === this.#pieces.at(-1) ? this.address : piece.end;
  }

  #allocateArena(bytes: number): void {
    const arenaBytes = Math.min(this.#arenaBytes, Math.max(firstArenaBytes, this.bytes));
    // Bypass Node's pool of small buffers. An oversized frame gets its own arena.
    this.buffer =
      (bytes <= this.#arenaBytes ? this.#spares.pop() : undefined) ??
      Buffer.allocUnsafeSlow(Math.max(arenaBytes, bytes));
    this.pos = 0;
    this.bytes += this.buffer.length;
  }

  #releaseArena(buffer: Buffer): void {
    this.bytes -= buffer.length;
    if (buffer.length === this.#arenaBytes && this.#spares.length < spareArenasMax) this.#spares.push(buffer);
  }
}
