import { assert } from '../../../base/assert.js';
import { generationBytes } from './rows.js';

/** The codec tags of strings and of collection metadata (see src/client/kv/codecs.ts). */
export const stringTag = 0;
export const headTag = 5;

const types = ['list', 'set', 'zset', 'hash', 'stream'] as const;
export type CollectionType = (typeof types)[number];

/**
 * The metadata ("head") that is stored in the row of a collection's key. Integers are big-endian.
 *
 *   version u8 ‖ type u8 ‖ generation u64 ‖ size u48 ‖ first i48
 *
 * From cluster version 3 on, the head of a stream continues with its state (stream_state.ts).
 */
export interface HeadContent {
  readonly type: CollectionType;
  /** A random id that distinguishes this collection from earlier ones under the same key. */
  readonly generation: Buffer;
  /** The number of elements. */
  size: number;
  /** For a list, the position of its first element. Positions are consecutive and may be negative. */
  first: number;
  /** The encoded state of a stream. A stream that has one exists even while it is empty. */
  readonly streamState?: Buffer | undefined;
}

/** The metadata of a collection that a command has opened. Save it with Keys.save() after a change. */
export interface Head extends HeadContent {
  readonly key: Buffer;
  /** The prefix of its element rows. */
  readonly elements: Buffer;
  /** Milliseconds since the Unix epoch, or 0 if the key does not expire. */
  expiresAtMs: number;
  /** True for a new collection, which is invisible to other clients until the commit. */
  readonly isNew?: boolean;
}

const version = 1;
const generationAt = 2;
const sizeAt = generationAt + generationBytes;
const numberBytes = 6;
const headBytes = sizeAt + 2 * numberBytes;

export function encodeHead({ type, generation, size, first, streamState }: HeadContent): Buffer {
  const head = Buffer.allocUnsafe(headBytes);
  head[0] = version;
  head[1] = types.indexOf(type);
  generation.copy(head, generationAt);
  head.writeUIntBE(size, sizeAt, numberBytes);
  head.writeIntBE(first, sizeAt + numberBytes, numberBytes);
  return streamState === undefined ? head : Buffer.concat([head, streamState]);
}

export function decodeHead(head: Buffer): HeadContent {
  const type = types[head[1] ?? types.length];
  const hasState = type === 'stream' && head.length > headBytes;
  assert(
    head[0] === version && (head.length === headBytes || hasState) && type !== undefined,
    'a collection has a head of version 1',
  );
  return {
    type,
    generation: head.subarray(generationAt, sizeAt),
    size: head.readUIntBE(sizeAt, numberBytes),
    first: head.readIntBE(sizeAt + numberBytes, numberBytes),
    streamState: hasState ? head.subarray(headBytes) : undefined,
  };
}
