import type { EngineError, LoadTarget, PackedPage, PackOptions, RangePage, RangeScan } from '../engine.js';
import { cutChunks, nextStart, packedBytes, packRows } from '../packed_rows.js';

/**
 * Messages to the storage thread have requests, in order; those back have replies. Node.js copies the
 * objects, and with a Buffer all of the memory that it is a part of. So keys, values and bounds go in memory
 * of their own, which is handed over (packBuffers). Written operations stay in shared slabs (op_batch.ts).
 */
export interface StorageRequest {
  readonly id: number;
  readonly ask: Ask;
  /** What packBuffers() made of the buffers that `ask` is about, as listed there. */
  readonly packed?: ArrayBufferLike;
}

export type Ask =
  /** Operations where a batch has packed them (op_batch.ts). */
  | {
      readonly kind: 'write';
      readonly hasRanges: boolean;
      readonly parts: readonly { readonly memory: ArrayBufferLike; readonly start: number; readonly end: number }[];
    }
  /** Keys ─▶ values. */
  | { readonly kind: 'getMany'; readonly bytesMax: number }
  /** Start, end ─▶ key, value, key, value …; numbers: whether there may be more. View 0: the present. */
  | { readonly kind: 'scan'; readonly view: number; readonly limits: Omit<RangeScan, 'start' | 'end'> }
  /** Start, end ─▶ a page, as packPage() has it. */
  | { readonly kind: 'pack'; readonly view: number; readonly limits: Omit<PackOptions, 'start' | 'end' | 'chunkBytes'> }
  /** Start, end ─▶ numbers: bytes, keys, whether it is complete. */
  | { readonly kind: 'size' }
  /** Prefix, start and end of each target. The request's id names the loader. */
  | { readonly kind: 'openLoader'; readonly targets: readonly Pick<LoadTarget, 'tag' | 'keyBytes'>[] }
  /** A chunk. */
  | { readonly kind: 'load'; readonly loader: number }
  /** ─▶ numbers: rows. */
  | { readonly kind: 'finishLoader'; readonly loader: number }
  | { readonly kind: 'closeLoader'; readonly loader: number }
  | { readonly kind: 'closeView'; readonly view: number }
  /** ─▶ numbers: whether there is more to do. */
  | { readonly kind: 'reclaim'; readonly scarce: boolean }
  /** The id of openView names the view. diskBytes ─▶ numbers: bytes. */
  | { readonly kind: 'openView' | 'diskBytes' | 'sync' | 'close' };

export interface StorageReply {
  readonly id: number;
  readonly numbers?: readonly number[];
  readonly packed?: ArrayBufferLike;
  readonly error?: Pick<EngineError, 'fatal' | 'code' | 'message'>;
}

export interface Replies {
  readonly replies: readonly StorageReply[];
  /** The oldest message to the thread is done, and the next may come. */
  readonly isHandled: boolean;
}

/** The first message of the storage thread: why it cannot open the database, or null. */
export type StorageRefusal = Pick<EngineError, 'code' | 'message'>;

/** The length that stands for "no value". */
const absent = 0xffffffff;

/** Copies buffers into new memory, each behind its length (u32). */
export function packBuffers(buffers: readonly (Buffer | null | undefined)[]): ArrayBufferLike {
  let size = 0;
  for (const buffer of buffers) size += 4 + (buffer?.length ?? 0);
  // allocUnsafeSlow: not zeroed, not part of Node's shared pool, hence transferable.
  const out = Buffer.allocUnsafeSlow(size);
  let at = 0;
  for (const buffer of buffers) {
    at = out.writeUInt32LE(buffer?.length ?? absent, at);
    if (buffer === null || buffer === undefined) continue;
    out.set(buffer, at);
    at += buffer.length;
  }
  return out.buffer;
}

/** Views into the memory. */
export function unpackBuffers(packed?: ArrayBufferLike): (Buffer | null)[] {
  if (packed === undefined) return [];
  const bytes = Buffer.from(packed);
  const buffers: (Buffer | null)[] = [];
  for (let at = 0; at < bytes.length;) {
    const length = bytes.readUInt32LE(at);
    at += 4;
    buffers.push(length === absent ? null : Buffer.from(packed, at, length));
    if (length !== absent) at += length;
  }
  return buffers;
}

/** A page as packed rows, the start of the next one behind them; numbers: rows, and the bytes they take. */
export function packPage(page: RangePage, { tag, skip }: Pick<PackOptions, 'tag' | 'skip'>): Omit<StorageReply, 'id'> {
  const next = nextStart(page);
  const bytes = packedBytes(page.rows, skip);
  const out = Buffer.allocUnsafeSlow(bytes + (next?.length ?? 0));
  packRows(out, 0, page.rows, tag, skip);
  if (next !== null) out.set(next, bytes);
  return { numbers: [page.rows.length, bytes], packed: out.buffer };
}

export function unpackPage({ numbers = [], packed }: Omit<StorageReply, 'id'>, chunkBytes: number): PackedPage {
  const [rows = 0, bytes = 0] = numbers;
  const all = Buffer.from(packed ?? new ArrayBuffer(0));
  const next = bytes === all.length ? null : Buffer.from(all.subarray(bytes));
  return { chunks: cutChunks(all.subarray(0, bytes), chunkBytes), rows, next };
}

/** Which memory is handed over with requests or replies. The rest is shared. */
export function handedOver(messages: readonly (StorageRequest | StorageReply)[]): ArrayBuffer[] {
  const all: ArrayBuffer[] = [];
  for (const message of messages) {
    if (message.packed instanceof ArrayBuffer) all.push(message.packed);
    if (!('ask' in message) || message.ask.kind !== 'write') continue;
    for (const { memory } of message.ask.parts) if (memory instanceof ArrayBuffer) all.push(memory);
  }
  return all;
}
