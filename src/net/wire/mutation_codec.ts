import { emptyBytes, type Reader } from './reader.js';
import { bytesFieldSize, numberFieldSize, optionalBytesFieldSize, plainBytesFieldSize, type Writer } from './writer.js';
import { WireError } from './wire_error.js';

/** One change within a write (Mutation in kv.proto). Decoded byte strings are views of the write. */
export type Mutation =
  | SetMutation
  | { readonly kind: 'delete'; readonly key: Buffer }
  /** Compare-and-swap by value. A null `expected` matches a missing entry, and a null `value` deletes it. */
  | { readonly kind: 'swap'; readonly key: Buffer; readonly expected: Buffer | null; readonly value: Buffer | null }
  /** Deletes [key, end). Both are encoded keys, and an empty `end` means the end of the keyspace. */
  | { readonly kind: 'deleteRange'; readonly key: Buffer; readonly end: Buffer }
  | FoldMutation
  /** Sets the expiry of an entry, or removes it if expireInMs is 0 and expiresAtMs is not given. */
  | ({
      readonly kind: 'touch';
      readonly key: Buffer;
      readonly expireInMs: number;
      readonly expiresAtMs?: number;
    } & IndexMaintenance);

export interface IndexMaintenance {
  /** @internal Only with this can a mutation change a document of a collection that has indexes. */
  readonly maintainsIndexes?: boolean;
}

export function maintainsIndexes(mutation: object): boolean {
  return (mutation as IndexMaintenance).maintainsIndexes === true;
}

interface SetMutation extends IndexMaintenance {
  readonly kind: 'set';
  readonly key: Buffer;
  readonly value: Buffer;
  /** The encoding of the value. The default, 0, means raw bytes. */
  readonly tag?: number;
  /** The TTL. If it is absent or 0, the entry expires only if expiresAtMs is set. */
  readonly expireInMs?: number;
  /** The expiry by the shard's clock, in milliseconds since the Unix epoch. Zero means that it is not set. */
  readonly expiresAtMs?: number;
  /** If true, the expiry applies only if the entry is created. */
  readonly keepExpiry?: boolean;
}

/** An atomic counter operation. The counter and the operand are signed 64-bit big-endian integers. */
export interface FoldMutation {
  readonly kind: 'fold';
  readonly key: Buffer;
  readonly by: Folding;
  readonly operand: Buffer;
  readonly expireInMs?: number;
  /** If true, the TTL applies only if the counter is created. */
  readonly keepExpiry?: boolean;
}

/** Returns the value of a counter after an operation, or null if a sum overflows. */
export function foldCounter({ by, operand }: FoldMutation, value: Buffer): Buffer | null {
  const current = value.readBigInt64BE();
  const other = operand.readBigInt64BE();
  if (by === 'min') return other < current ? operand : value;
  if (by === 'max') return other > current ? operand : value;
  const sum = current + other;
  if (BigInt.asIntN(64, sum) !== sum) return null;
  const counter = Buffer.allocUnsafe(counterBytes);
  counter.writeBigInt64BE(sum);
  return counter;
}

/** Whether applying the mutation needs the whole existing entry, to rewrite it or to compare its value. */
export function needsFullEntry({ kind }: Mutation): boolean {
  return kind === 'touch' || kind === 'swap';
}

/** Numbers of kv.proto's Folding. */
export const foldings = Object.freeze({ sum: 1, min: 2, max: 3 } as const);
export type Folding = keyof typeof foldings;
const foldingNames = ['sum', 'min', 'max'] as const;

/** Bytes of a counter. */
export const counterBytes = 8;
/** The tag of a counter value (Mutation.tag in kv.proto). */
export const counterTag = 4;

const mutationKeyTag = (1 << 3) | 2;
const mutationSetTag = (2 << 3) | 2;
const mutationDeleteTag = (3 << 3) | 0;
const mutationSwapTag = (4 << 3) | 2;
const mutationDeleteRangeTag = (5 << 3) | 2;
const mutationFoldTag = (6 << 3) | 2;
const mutationTouchTag = (7 << 3) | 0;
const mutationExpireInTag = (8 << 3) | 0;
const mutationTagTag = (9 << 3) | 0;
const mutationExpiresAtTag = (10 << 3) | 0;
const mutationFoldKeepingExpiryTag = (11 << 3) | 2;
const mutationSetKeepingExpiryTag = (12 << 3) | 2;
const mutationMaintainsIndexesTag = (13 << 3) | 0;
const swapExpectedTag = (1 << 3) | 2;
const swapValueTag = (2 << 3) | 2;
const foldByTag = (1 << 3) | 0;
const foldOperandTag = (2 << 3) | 2;

function swapSize(expected: Buffer | null, value: Buffer | null): number {
  return optionalBytesFieldSize(expected) + optionalBytesFieldSize(value);
}

export function mutationSize(mutation: Mutation): number {
  const keySize = plainBytesFieldSize(mutation.key) + (maintainsIndexes(mutation) ? 2 : 0);
  switch (mutation.kind) {
    case 'set': {
      const { value, tag = 0, expireInMs = 0, expiresAtMs = 0 } = mutation;
      const headSize = numberFieldSize(expireInMs) + numberFieldSize(tag) + numberFieldSize(expiresAtMs);
      return keySize + bytesFieldSize(value.length) + headSize;
    }
    case 'delete':
      return keySize + 2;
    case 'swap':
      return keySize + bytesFieldSize(swapSize(mutation.expected, mutation.value));
    case 'deleteRange':
      return keySize + bytesFieldSize(mutation.end.length);
    case 'fold':
      return (
        keySize + bytesFieldSize(2 + plainBytesFieldSize(mutation.operand)) + numberFieldSize(mutation.expireInMs ?? 0)
      );
    case 'touch':
      return keySize + 2 + numberFieldSize(mutation.expireInMs) + numberFieldSize(mutation.expiresAtMs ?? 0);
  }
}

export function writeMutation(writer: Writer, mutation: Mutation): void {
  writeOperation(writer, mutation);
  writer.boolField(mutationMaintainsIndexesTag, maintainsIndexes(mutation));
}

function writeOperation(writer: Writer, mutation: Mutation): void {
  writer.plainBytesField(mutationKeyTag, mutation.key);
  switch (mutation.kind) {
    case 'set':
      writer.bytesField(mutation.keepExpiry === true ? mutationSetKeepingExpiryTag : mutationSetTag, mutation.value);
      writer.numberField(mutationExpireInTag, mutation.expireInMs ?? 0);
      writer.numberField(mutationTagTag, mutation.tag ?? 0);
      writer.numberField(mutationExpiresAtTag, mutation.expiresAtMs ?? 0);
      return;
    case 'delete':
      writer.boolField(mutationDeleteTag, true);
      return;
    case 'swap':
      writer.messageHeader(mutationSwapTag, swapSize(mutation.expected, mutation.value));
      writer.optionalBytesField(swapExpectedTag, mutation.expected);
      writer.optionalBytesField(swapValueTag, mutation.value);
      return;
    case 'deleteRange':
      writer.bytesField(mutationDeleteRangeTag, mutation.end);
      return;
    case 'fold':
      writer.messageHeader(
        mutation.keepExpiry === true ? mutationFoldKeepingExpiryTag : mutationFoldTag,
        2 + plainBytesFieldSize(mutation.operand),
      );
      writer.numberField(foldByTag, foldings[mutation.by]);
      writer.plainBytesField(foldOperandTag, mutation.operand);
      writer.numberField(mutationExpireInTag, mutation.expireInMs ?? 0);
      return;
    case 'touch':
      writer.boolField(mutationTouchTag, true);
      writer.numberField(mutationExpireInTag, mutation.expireInMs);
      writer.numberField(mutationExpiresAtTag, mutation.expiresAtMs ?? 0);
  }
}

/** If there are several operations, the last one wins, as protobuf specifies for a oneof. */
export function readMutation(reader: Reader): Mutation {
  let key = emptyBytes;
  let kind: Mutation['kind'] | null = null;
  let expected: Buffer | null = null;
  let value: Buffer | null = null;
  let folding = 0;
  let keepExpiry = false;
  let expireInMs = 0;
  let expiresAtMs = 0;
  let valueTag = 0;
  let isMaintained = false;
  while (reader.more()) {
    const tag = reader.tag();
    if (tag === mutationKeyTag) key = reader.bytes();
    else if (tag === mutationSetTag || tag === mutationSetKeepingExpiryTag) {
      kind = 'set';
      keepExpiry = tag === mutationSetKeepingExpiryTag;
      value = reader.bytes();
    } else if (tag === mutationDeleteRangeTag) {
      kind = 'deleteRange';
      value = reader.bytes();
    } else if (tag === mutationDeleteTag) {
      if (!reader.bool()) throw new WireError('the delete field of a mutation must be true if it is set');
      kind = 'delete';
    } else if (tag === mutationTouchTag) {
      if (!reader.bool()) throw new WireError('the touch field of a mutation must be true if it is set');
      kind = 'touch';
    } else if (tag === mutationSwapTag) {
      kind = 'swap';
      ({ expected, value } = reader.nested(readSwap));
    } else if (tag === mutationFoldTag || tag === mutationFoldKeepingExpiryTag) {
      kind = 'fold';
      keepExpiry = tag === mutationFoldKeepingExpiryTag;
      ({ folding, value } = reader.nested(readFold));
    } else if (tag === mutationExpireInTag) expireInMs = reader.varint();
    else if (tag === mutationExpiresAtTag) expiresAtMs = reader.varint();
    else if (tag === mutationTagTag) valueTag = reader.uint32();
    else if (tag === mutationMaintainsIndexesTag) isMaintained = reader.bool();
    else reader.skip(tag);
  }
  switch (kind) {
    case 'set': {
      const set = { kind, key, value: value ?? emptyBytes, tag: valueTag, expireInMs, expiresAtMs };
      const kept = keepExpiry ? { ...set, keepExpiry } : set;
      return isMaintained ? { ...kept, maintainsIndexes: true } : kept;
    }
    case 'delete':
      return { kind, key };
    case 'deleteRange':
      return { kind, key, end: value ?? emptyBytes };
    case 'swap':
      return { kind, key, expected, value };
    case 'fold': {
      const by = findFolding(folding);
      if (by === undefined || value?.length !== counterBytes) throw new WireError('the counter operation is malformed');
      const fold = { kind, key, by, operand: value, expireInMs };
      return keepExpiry ? { ...fold, keepExpiry } : fold;
    }
    case 'touch':
      return { kind, key, expireInMs, expiresAtMs, ...(isMaintained && { maintainsIndexes: true }) };
    case null:
      throw new WireError('a mutation must have an operation');
  }
}

function readSwap(reader: Reader): { expected: Buffer | null; value: Buffer | null } {
  let expected: Buffer | null = null;
  let value: Buffer | null = null;
  while (reader.more()) {
    const tag = reader.tag();
    if (tag === swapExpectedTag) expected = reader.bytes();
    else if (tag === swapValueTag) value = reader.bytes();
    else reader.skip(tag);
  }
  return { expected, value };
}

function readFold(reader: Reader): { folding: number; value: Buffer | null } {
  let folding = 0;
  let value: Buffer | null = null;
  while (reader.more()) {
    const tag = reader.tag();
    if (tag === foldByTag) folding = reader.varint();
    else if (tag === foldOperandTag) value = reader.bytes();
    else reader.skip(tag);
  }
  return { folding, value };
}

/** Returns undefined for a number that this version does not know. */
function findFolding(number: number): Folding | undefined {
  return foldingNames.find((name) => foldings[name] === number);
}
