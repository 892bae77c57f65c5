import { smallInteger } from '../../base/small_integer.js';
import { emptyBuffer } from '../message.js';

/* Membership changes and their encoding in log entries (Raft thesis, chapter 4). */

export const ConfChangeType = Object.freeze({ AddNode: 0, RemoveNode: 1, UpdateNode: 2, AddLearnerNode: 3 } as const);
export type ConfChangeType = (typeof ConfChangeType)[keyof typeof ConfChangeType];

/**
 * With `Auto`, a single change is applied directly, and several changes use a joint configuration that is
 * left automatically.
 */
export const ConfChangeTransition = Object.freeze({ Auto: 0, JointImplicit: 1, JointExplicit: 2 } as const);
export type ConfChangeTransition = (typeof ConfChangeTransition)[keyof typeof ConfChangeTransition];

export interface ConfChangeSingle {
  readonly type: ConfChangeType;
  readonly replicaId: number;
}

/** An empty `changes` list leaves the joint configuration. `context` is opaque application data. */
export interface ConfChange {
  readonly transition: ConfChangeTransition;
  readonly changes: readonly ConfChangeSingle[];
  readonly context: Buffer;
}

/*
 * The data of EntryConfChange and EntryConfChangeV2, big endian: format (1 byte), transition (1 byte), number
 * of changes (2 bytes), the type (1 byte) and replica id (an 8-byte double; ids are below 2^53) of each
 * change, then the context. Leaving a joint configuration without a context is encoded as zero bytes, so the
 * leader's automatic proposal is never rejected by the limit on uncommitted bytes.
 */
const format = 1;
const headBytes = 4;
const changeBytes = 9;
/** The maximum number of changes in one entry. It is far above the size of any group. */
export const confChangesMax = 1024;

/** The change that leaves a joint configuration. */
export const leaveJoint: ConfChange = Object.freeze({
  transition: ConfChangeTransition.Auto,
  changes: [],
  context: emptyBuffer,
});

export function encodeConfChange(cc: ConfChange): Buffer {
  if (cc.changes.length === 0 && cc.context.length === 0 && cc.transition === ConfChangeTransition.Auto) {
    return emptyBuffer;
  }
  if (cc.changes.length > confChangesMax)
    throw new RangeError(`a membership change has more than ${String(confChangesMax)} changes`);
  const contextAt = headBytes + cc.changes.length * changeBytes;
  const out = Buffer.allocUnsafe(contextAt + cc.context.length);
  out.writeUInt8(format, 0);
  out.writeUInt8(cc.transition, 1);
  out.writeUInt16BE(cc.changes.length, 2);
  cc.changes.forEach((change, i) => {
    out.writeUInt8(change.type, headBytes + i * changeBytes);
    out.writeDoubleBE(change.replicaId, headBytes + i * changeBytes + 1);
  });
  cc.context.copy(out, contextAt);
  return out;
}

/** Decodes an entry's data, or returns null if it is malformed. The context is a view into `data`. */
export function decodeConfChange(data: Buffer): ConfChange | null {
  if (data.length === 0) return leaveJoint;
  if (data.length < headBytes || data.readUInt8(0) !== format) return null;
  const transition = toEnumValue(ConfChangeTransition, data.readUInt8(1));
  const count = data.readUInt16BE(2);
  const contextAt = headBytes + count * changeBytes;
  if (transition === null || count > confChangesMax || data.length < contextAt) return null;
  const changes: ConfChangeSingle[] = [];
  for (let at = headBytes; at < contextAt; at += changeBytes) {
    const type = toEnumValue(ConfChangeType, data.readUInt8(at));
    const replicaId = smallInteger(data.readDoubleBE(at + 1));
    if (type === null || !Number.isSafeInteger(replicaId) || replicaId < 0) return null;
    changes.push({ type, replicaId });
  }
  return { transition, changes, context: data.subarray(contextAt) };
}

function toEnumValue<T extends number>(numbers: Readonly<Record<string, T>>, value: number): T | null {
  return Object.values(numbers).find((number) => number === value) ?? null;
}
