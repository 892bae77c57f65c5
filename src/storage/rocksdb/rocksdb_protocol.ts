import type { EncodedPage, EncodedScan } from '../encoded_page.js';
import type {
  CompactionStats,
  EngineError,
  LoadTarget,
  PackedPage,
  PackOptions,
  RangePage,
  RangeScan,
  RangeSize,
  StagedTables,
} from '../engine.js';
import { cutChunks, nextStart, packedBytes, packRows } from '../packed_rows.js';
import type { EngineSpace } from '../space/account.js';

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
  /** Sends the keys. */
  | { readonly kind: 'getMany'; readonly bytesMax: number }
  /** Sends the keys. */
  | { readonly kind: 'getInView'; readonly view: number; readonly bytesMax: number }
  /** Sends start and end. View 0 is the live data. */
  | { readonly kind: 'scan'; readonly view: number; readonly limits: Omit<RangeScan, 'start' | 'end'> }
  /** Sends start and end. */
  | { readonly kind: 'scanEncoded'; readonly limits: Omit<EncodedScan, 'start' | 'end'> }
  /** Sends start and end. */
  | { readonly kind: 'pack'; readonly view: number; readonly limits: Omit<PackOptions, 'start' | 'end' | 'chunkBytes'> }
  /** Sends start and end. */
  | { readonly kind: 'size'; readonly thorough: boolean }
  /** Sends the prefix, start and end of each target. The request's id becomes the loader's id. */
  | {
      readonly kind: 'openLoader';
      readonly targets: readonly Pick<LoadTarget, 'tag' | 'keyBytes' | 'isSorted'>[];
      /** Opens a stager instead, which takes the same requests as a loader. */
      readonly stagingPrefix?: string | undefined;
    }
  /** Sends the list. */
  | ({ readonly kind: 'loadTables' } & Omit<StagedTables, 'list'>)
  /** Refers to one chunk, whose memory is reused after the reply. */
  | { readonly kind: 'load'; readonly loader: number; readonly parts: readonly [MemoryPart] }
  | { readonly kind: 'finishLoader'; readonly loader: number }
  | { readonly kind: 'closeLoader'; readonly loader: number }
  | { readonly kind: 'closeView'; readonly view: number }
  | { readonly kind: 'reclaim' | 'collect'; readonly isSpaceLow: boolean }
  | { readonly kind: 'allowBlobFiles' }
  | { readonly kind: 'diskBytes' }
  /** The id of an openView request becomes the view's id. */
  | { readonly kind: 'openView' | 'sync' | 'close' };

/** The part of a reply that is transferred instead of cloned. */
interface Packed {
  readonly packed: ArrayBufferLike;
}

/** The results of the requests that have one. */
interface ReplyBodies {
  /** Packs the values. */
  readonly getMany: Packed;
  readonly getInView: Packed;
  /** Packs alternating keys and values. */
  readonly scan: Packed & Omit<RangePage, 'rows'>;
  /** The memory is the body of the page. */
  readonly scanEncoded: Packed & Omit<EncodedPage, 'body'>;
  /** The memory has `rowBytes` of packed rows, followed by the start key of the next page. */
  readonly pack: Packed & { readonly rows: number; readonly rowBytes: number };
  /** Packs the middle of the range, or null. */
  readonly size: Packed & { readonly size: Omit<RangeSize, 'middle'> };
  /** For a stager, the memory has the rows of the other targets, if there are any. */
  readonly load: Partial<Packed>;
  /** For a stager, it counts the rows of the other targets, and the memory has the list of its files. */
  readonly finishLoader: Partial<Packed> & { readonly rows: number };
  readonly reclaim: { readonly hasMoreWork: boolean };
  readonly collect: { readonly hasMoreWork: boolean };
  readonly diskBytes: CompactionStats & { readonly bytes: number; readonly space: EngineSpace };
}

export type ReplyBody<Kind extends StorageCall['kind'] = StorageCall['kind']> = Kind extends keyof ReplyBodies
  ? ReplyBodies[Kind]
  : object;

/** A reply without an error also has the fields of its request's ReplyBody. */
export interface StorageReply extends Partial<Packed> {
  readonly id: number;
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

/** Joins the buffers in new memory that can be transferred. */
export function concatForTransfer(buffers: readonly Buffer[]): ArrayBufferLike {
  const out = Buffer.allocUnsafeSlow(buffers.reduce((sum, { length }) => sum + length, 0));
  let at = 0;
  for (const buffer of buffers) at += buffer.copy(out, at);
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

export function packPage(page: RangePage, { tag, skip }: Pick<PackOptions, 'tag' | 'skip'>): ReplyBody<'pack'> {
  const next = nextStart(page);
  const bytes = packedBytes(page.rows, skip);
  const out = Buffer.allocUnsafeSlow(bytes + (next?.length ?? 0));
  packRows(out, 0, page.rows, tag, skip);
  if (next !== null) out.set(next, bytes);
  return { rows: page.rows.length, rowBytes: bytes, packed: out.buffer };
}

export function unpackPage({ rows, rowBytes, packed }: ReplyBody<'pack'>, chunkBytes: number): PackedPage {
  const all = Buffer.from(packed);
  const next = rowBytes === all.length ? null : Buffer.from(all.subarray(rowBytes));
  return { chunks: cutChunks(all.subarray(0, rowBytes), chunkBytes), rows, next };
}

/** Returns the page's body in memory that can be transferred. */
export function toEncodedReply({ body, mayExpire }: EncodedPage): ReplyBody<'scanEncoded'> {
  // A small buffer is a part of Node's shared pool, so it must be copied.
  const { buffer } = body.length === body.buffer.byteLength ? body : new Uint8Array(body);
  return { mayExpire, packed: buffer };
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
