import {
  decodeStreamId,
  encodeStreamId,
  isLess,
  isSameId,
  type StreamId,
  streamIdBytes,
  streamIdMin,
} from './stream_id.js';

/**
 * The metadata of a stream, other than its length. Integers are big-endian.
 *
 *   first id ‖ last id ‖ max deleted id ‖ entries added u64 ‖ groups u32 ‖ wakeups u32
 */
export interface StreamState {
  /** The id of the oldest entry, or 0-0 if the stream is empty. */
  firstId: StreamId;
  /** The greatest id that was ever added. Its entry may have been deleted. */
  lastId: StreamId;
  /** The greatest id that XDEL has deleted. */
  maxDeletedId: StreamId;
  entriesAdded: bigint;
  groups: number;
  /** Counts, modulo 2^32, the changes that can unblock a reader. Acknowledgements are not among them. */
  wakeups: number;
}

const entriesAddedAt = 3 * streamIdBytes;
const groupsAt = entriesAddedAt + 8;
const wakeupsAt = groupsAt + 4;
const stateBytes = wakeupsAt + 4;

export function encodeStreamState(state: StreamState): Buffer {
  const bytes = Buffer.concat([state.firstId, state.lastId, state.maxDeletedId].map(encodeStreamId), stateBytes);
  bytes.writeBigUInt64BE(state.entriesAdded, entriesAddedAt);
  bytes.writeUInt32BE(state.groups, groupsAt);
  bytes.writeUInt32BE(state.wakeups % 2 ** 32, wakeupsAt);
  return bytes;
}

export function decodeStreamState(bytes: Buffer): StreamState {
  return {
    firstId: decodeStreamId(bytes),
    lastId: decodeStreamId(bytes, streamIdBytes),
    maxDeletedId: decodeStreamId(bytes, 2 * streamIdBytes),
    entriesAdded: bytes.readBigUInt64BE(entriesAddedAt),
    groups: bytes.readUInt32BE(groupsAt),
    wakeups: bytes.readUInt32BE(wakeupsAt),
  };
}

/** Returns whether XDEL may have left a gap at or after an id, in a stream with `size` entries. */
export function hasGapFrom({ maxDeletedId }: StreamState, size: number, id: StreamId): boolean {
  return size > 0 && !isSameId(maxDeletedId, streamIdMin) && !isLess(maxDeletedId, id);
}

/**
 * Returns how many entries were ever added up to an id, or null if the counters do not tell. That is known
 * only at the two ends of the stream.
 */
export function countAddedUpTo(state: StreamState, size: number, id: StreamId): bigint | null {
  const { firstId, lastId, entriesAdded } = state;
  if (entriesAdded === 0n) return 0n;
  if (isLess(lastId, id)) return null;
  if (size === 0) return entriesAdded;
  if (!isSameId(id, streamIdMin) && isLess(id, state.maxDeletedId)) return null;
  if (isSameId(id, lastId)) return entriesAdded;
  if (hasGapFrom(state, size, firstId) || isLess(firstId, id)) return null;
  return entriesAdded - BigInt(size) + (isSameId(id, firstId) ? 1n : 0n);
}
