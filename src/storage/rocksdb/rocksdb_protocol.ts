import type { EncodedPage, EncodedScan } from '../encoded_page.js';
import type { EngineError, LoadTarget, PackedPage, PackOptions, RangePage, RangeScan } from '../engine.js';
import { cutChunks, nextStart, packedBytes, packRows } from '../packed_rows.js';

/**
 * A request to the storage thread. Each message carries a list of requests, in order, or a list of replies.
 * Node.js clones the objects, and cloning a Buffer copies its whole underlying ArrayBuffer. Keys, values and
 * bounds are therefore packed into separate memory that is transferred (packBuffers). The operations of a
 * write stay in shared slabs (op_batch.ts).
 */
export interface StorageRequest {
  readonly id: number;
  readonly call: StorageCall;
  /** The request's buffers, packed by packBuffers(). StorageCall documents them for each kind. */
  readonly packed?: ArrayBufferLike;
}

/** A range of a slab (op_batch.ts). */
export interface MemoryPart {
  readonly memory: ArrayBufferLike;
  readonly start: number;
  readonly end: number;
}

export type StorageCall =
  /** Refers to the operations in the slabs where their batch packed them (op_batch.ts). */
  | {
      readonly kind: 'write';
      readonly hasRanges: boolean;
      readonly parts: readonly MemoryPart[];
    }
  /** Sends the keys and returns the values. */
  | { readonly kind: 'getMany'; readonly bytesMax: number }
  /** Sends start and end. Returns alternating keys and values, and numbers [more]. View 0 is the live data. */
  | { readonly kind: 'scan'; readonly view: number; readonly limits: Omit<RangeScan, 'start' | 'end'> }
  /** Sends start and end, and returns the result of toEncodedReply(). */
  | { readonly kind: 'scanEncoded'; readonly limits: Omit<EncodedScan, 'start' | 'end'> }
  /** Sends start and end, and returns the result of packPage(). */
  | { readonly kind: 'pack'; readonly view: number; readonly limits: Omit<PackOptions, 'start' | 'end' | 'chunkBytes'> }
  /** Sends start and end, and returns numbers [bytes, keys, complete]. */
  | { readonly kind: 'size'; readonly thorough: boolean }
  /** Sends the prefix, start and end of each target. The request's id becomes the loader's id. */
  | { readonly kind: 'openLoader'; readonly targets: readonly Pick<LoadTarget, 'tag' | 'keyBytes' | 'isSorted'>[] }
  /** Refers to one chunk, whose memory is reused after the reply. */
  | { readonly kind: 'load'; readonly loader: number; readonly parts: readonly [MemoryPart] }
  /** Returns numbers [rows]. */
  | { readonly kind: 'finishLoader'; readonly loader: number }
  | { readonly kind: 'closeLoader'; readonly loader: number }
  | { readonly kind: 'closeView'; readonly view: number }
  /** Returns numbers [more], which is 1 if there is more to do. */
  | { readonly kind: 'reclaim' | 'collectBlobs'; readonly isSpaceLow: boolean }
  | { readonly kind: 'allowBlobFiles' }
  /** Returns numbers [bytes, debtBytes, level0Files]. */
  | { readonly kind: 'diskBytes' }
  /** The id of an openView request becomes the view's id. */
  | { readonly kind: 'openView' | 'sync' | 'close' };

export interface StorageReply {
  readonly id: number;
  readonly numbers?: readonly number[];
  readonly packed?: ArrayBufferLike;
  readonly isLate?: true;
  readonly error?: Pick<EngineError, 'fatal' | 'code' | 'message'>;
}

export interface Replies {
  readonly replies: readonly StorageReply[];
  /** True if the thread has finished the oldest message in flight, so another may be sent. */
  readonly isHandled: boolean;
  readonly readerThreads: number;
}

/** The storage thread's first message is this error if it cannot open the database, and null otherwise. */
export type StorageOpenError = Pick<EngineError, 'code' | 'message'>;

/** The length that stands for "no value". */
const absent = 0xffffffff;

/** Copies the buffers into new memory, each prefixed with its length (u32). */
export function packBuffers(buffers: readonly (Buffer | null | undefined)[]): ArrayBufferLike {
  let size = 0;
  for (const buffer of buffers) size += 4 + (buffer?.length ?? 0);
  // allocUnsafeSlow skips zeroing and bypasses Node's shared pool, so the memory can be transferred.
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

/** Returns views into the packed memory. */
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

/** Encodes a page as packed rows followed by the next page's start key, with numbers [rows, bytes]. */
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

/** Returns the page's body in memory that can be transferred, with numbers [mayExpire]. */
export function toEncodedReply({ body, mayExpire }: EncodedPage): Omit<StorageReply, 'id'> {
  // A small buffer is a part of Node's shared pool, so it must be copied.
  const { buffer } = body.length === body.buffer.byteLength ? body : new Uint8Array(body);
  return { numbers: [Number(mayExpire)], packed: buffer };
}

/** Returns the transfer list for these requests or replies. All other memory is shared. */
export function transferList(messages: readonly (StorageRequest | StorageReply)[]): ArrayBuffer[] {
  const all: ArrayBuffer[] = [];
  for (const message of messages) {
    if (message.packed instanceof ArrayBuffer) all.push(message.packed);
    if (!('call' in message) || !('parts' in message.call)) continue;
    for (const { memory } of message.call.parts) if (memory instanceof ArrayBuffer) all.push(memory);
  }
  return all;
}
