import { appendCompact } from '../base/short_list.js';
import { emptyBytes, Reader } from './reader.js';
import {
  bytesFieldSize,
  numberFieldSize,
  numbersFieldSize,
  optionalBytesFieldSize,
  plainBytesFieldSize,
  Writer,
} from './writer.js';
import { WireError } from './wire_error.js';

/**
 * The codecs of a write and its result. A WriteCommand passes unchanged from the client's frame into the log
 * and to every replica. Decoded byte strings are views of it.
 */
export type Mutation =
  | SetMutation
  | { readonly kind: 'delete'; readonly key: Buffer }
  /** Compare-and-swap by value. A null `expected` matches a missing entry, and a null `value` deletes it. */
  | { readonly kind: 'swap'; readonly key: Buffer; readonly expected: Buffer | null; readonly value: Buffer | null }
  /** Deletes [key, end). Both are encoded keys, and an empty `end` means the end of the keyspace. */
  | { readonly kind: 'deleteRange'; readonly key: Buffer; readonly end: Buffer }
  | FoldMutation
  /** Sets the expiry of an entry, or removes it if expireInMs is 0 and expiresAtMs is not given. */
  | { readonly kind: 'touch'; readonly key: Buffer; readonly expireInMs: number; readonly expiresAtMs?: number };

interface SetMutation {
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

/** The revision of a check that always passes. In a transaction, such a check only takes a read lock. */
export const anyRevision: number = Number.MAX_SAFE_INTEGER;

/** Passes if the entry has this revision or, for revision 0, if it does not exist. */
export interface Check {
  readonly key: Buffer;
  readonly revision: number;
}

export interface WriteCommand {
  /** Zero means no session. */
  readonly sessionId: number;
  readonly sequence: number;
  readonly ackedBelow: number;
  readonly retry: boolean;
  /** With `retry`: the first attempt was sent at most recentRetryMsMax ago. */
  readonly isRecent?: boolean;
  readonly mutations: readonly Mutation[];
  /** Sequences of larger writes of which this one is a part, ascending. */
  readonly partOf: readonly number[];
  /** The write is applied only if all checks pass. */
  readonly checks?: readonly Check[];
  /** If true, the response includes a result for each mutation. */
  readonly report?: boolean;
  /** An encoded TransactionStep. Few writes have one, so it is left to the generated code. */
  readonly transaction?: Buffer;
  /** For a range delete that spans shards, the encoded end of the whole range. Empty means unbounded. */
  readonly rangeEnd?: Buffer;
  /** The write's revision will be greater than this one, which may come from another shard. */
  readonly after?: number;
  /** The number of the session's reservation (ReserveStep in kv.proto). Absent or 0 if there is none. */
  readonly reservation?: number;
}

/** The result of a mutation: whether the entry existed and, for a fold, the new counter value. */
export interface MutationResult {
  readonly found: boolean;
  readonly counter: Buffer;
  /** When the entry that a set wrote expires, if the store reports it (Finding in kv.proto). */
  readonly expiresAtMs?: number | undefined;
}

export interface WriteResult {
  /** False when a check or a swap failed. */
  readonly applied: boolean;
  /** The value that a failed swap found. */
  readonly current: Buffer | null;
  /** The revision of the write, or 0 if nothing was written. */
  readonly revision: number;
  /** The indexes of the checks that failed. */
  readonly failedChecks: readonly number[];
  /** One result for each mutation, if the client requested them. */
  readonly findings: readonly MutationResult[];
  /** For a transaction status query, the keys that the transaction has locked in other shards. */
  readonly lockedKeys?: readonly Buffer[];
  /** Only for a write run: the revisions of the following writes that took effect, in their order. */
  readonly followingRevisions?: readonly number[];
  /** For a release step that has not finished its range, the encoded key at which to continue. */
  readonly resumeKey?: Buffer | undefined;
}

/** Bytes of a counter. */
export const counterBytes = 8;
/** The tag of a counter value (Mutation.tag in kv.proto). */
export const counterTag = 4;
/** Empty lists that all writes share. */
const noNumbers: readonly number[] = [];
const noChecks: readonly Check[] = [];
const noMutationResults: readonly MutationResult[] = [];
const noKeys: readonly Buffer[] = [];

const sessionIdTag = (1 << 3) | 0;
const sequenceTag = (2 << 3) | 0;
const ackedBelowTag = (3 << 3) | 0;
const retryTag = (4 << 3) | 0;
const mutationsTag = (5 << 3) | 2;
const partOfTag = (6 << 3) | 2;
const partOfUnpackedTag = (6 << 3) | 0;
const checksTag = (7 << 3) | 2;
const reportTag = (8 << 3) | 0;
const transactionTag = (9 << 3) | 2;
const rangeEndTag = (10 << 3) | 2;
const afterTag = (11 << 3) | 0;
const isRecentTag = (15 << 3) | 0;
const reservationTag = (12 << 3) | 0;

/** Encodes a WriteCommand as it is stored in a Raft entry. */
export function encodeWriteCommand(command: WriteCommand): Buffer {
  const { checks = noChecks, report = false, transaction = null, rangeEnd = null, after = 0 } = command;
  const { reservation = 0 } = command;
  let size =
    numberFieldSize(command.sessionId) +
    numberFieldSize(command.sequence) +
    numberFieldSize(command.ackedBelow) +
    (command.retry ? 2 : 0) +
    (command.isRecent === true ? 2 : 0) +
    numbersFieldSize(command.partOf) +
    (report ? 2 : 0) +
    optionalBytesFieldSize(transaction) +
    optionalBytesFieldSize(rangeEnd) +
    numberFieldSize(after) +
    numberFieldSize(reservation);
  for (const mutation of command.mutations) size += bytesFieldSize(mutationSize(mutation));
  for (const check of checks) size += bytesFieldSize(checkSize(check));
  const writer = new Writer(size);
  writer.numberField(sessionIdTag, command.sessionId);
  writer.numberField(sequenceTag, command.sequence);
  writer.numberField(ackedBelowTag, command.ackedBelow);
  writer.boolField(retryTag, command.retry);
  writer.boolField(isRecentTag, command.isRecent === true);
  for (const mutation of command.mutations) {
    writer.messageHeader(mutationsTag, mutationSize(mutation));
    writeMutation(writer, mutation);
  }
  writer.numbersField(partOfTag, command.partOf);
  for (const check of checks) {
    writer.messageHeader(checksTag, checkSize(check));
    writer.plainBytesField(checkKeyTag, check.key);
    writer.numberField(checkRevisionTag, check.revision);
  }
  writer.boolField(reportTag, report);
  writer.optionalBytesField(transactionTag, transaction);
  writer.optionalBytesField(rangeEndTag, rangeEnd);
  writer.numberField(afterTag, after);
  writer.numberField(reservationTag, reservation);
  return writer.finish();
}

/** @throws WireError */
export function decodeWriteCommand(body: Buffer): WriteCommand {
  const reader = new Reader(body);
  let mutations: Mutation[] = [];
  let sessionId = 0;
  let sequence = 0;
  let ackedBelow = 0;
  let retry = false;
  let isRecent = false;
  let partOf: number[] | null = null;
  let checks: Check[] | null = null;
  let report = false;
  let transaction: Buffer | undefined;
  let rangeEnd: Buffer | undefined;
  let after = 0;
  let reservation = 0;
  while (reader.more()) {
    const tag = reader.tag();
    if (tag === sessionIdTag) sessionId = reader.varint();
    else if (tag === sequenceTag) sequence = reader.varint();
    else if (tag === ackedBelowTag) ackedBelow = reader.varint();
    else if (tag === retryTag) retry = reader.bool();
    else if (tag === isRecentTag) isRecent = reader.bool();
    else if (tag === mutationsTag) mutations = appendCompact(mutations, reader.nested(readMutation));
    else if (tag === partOfUnpackedTag || tag === partOfTag) reader.numbers(tag, (partOf ??= []));
    else if (tag === checksTag) checks = appendCompact(checks ?? [], reader.nested(readCheck));
    else if (tag === reportTag) report = reader.bool();
    else if (tag === transactionTag) transaction = reader.bytes();
    else if (tag === rangeEndTag) rangeEnd = reader.bytes();
    else if (tag === afterTag) after = reader.varint();
    else if (tag === reservationTag) reservation = reader.varint();
    else reader.skip(tag);
  }
  // No spreads: V8 copies an object that is spread in the middle of another one property by property.
  const command: { -readonly [Field in keyof WriteCommand]: WriteCommand[Field] } = {
    sessionId,
    sequence,
    ackedBelow,
    retry,
    mutations,
    partOf: partOf ?? noNumbers,
    checks: checks ?? noChecks,
    report,
  };
  if (isRecent) command.isRecent = true;
  if (transaction !== undefined) command.transaction = transaction;
  if (rangeEnd !== undefined) command.rangeEnd = rangeEnd;
  if (after !== 0) command.after = after;
  if (reservation !== 0) command.reservation = reservation;
  return command;
}

const checkKeyTag = (1 << 3) | 2;
const checkRevisionTag = (2 << 3) | 0;

function checkSize({ key, revision }: Check): number {
  return plainBytesFieldSize(key) + numberFieldSize(revision);
}

function readCheck(reader: Reader): Check {
  let key = emptyBytes;
  let revision = 0;
  while (reader.more()) {
    const tag = reader.tag();
    if (tag === checkKeyTag) key = reader.bytes();
    else if (tag === checkRevisionTag) revision = reader.varint();
    else reader.skip(tag);
  }
  return { key, revision };
}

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
const swapExpectedTag = (1 << 3) | 2;
const swapValueTag = (2 << 3) | 2;
const foldByTag = (1 << 3) | 0;
const foldOperandTag = (2 << 3) | 2;

function swapSize(expected: Buffer | null, value: Buffer | null): number {
  return optionalBytesFieldSize(expected) + optionalBytesFieldSize(value);
}

function mutationSize(mutation: Mutation): number {
  const keySize = plainBytesFieldSize(mutation.key);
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

function writeMutation(writer: Writer, mutation: Mutation): void {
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
function readMutation(reader: Reader): Mutation {
  let key = emptyBytes;
  let kind: Mutation['kind'] | null = null;
  let expected: Buffer | null = null;
  let value: Buffer | null = null;
  let folding = 0;
  let keepExpiry = false;
  let expireInMs = 0;
  let expiresAtMs = 0;
  let valueTag = 0;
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
    else reader.skip(tag);
  }
  switch (kind) {
    case 'set': {
      const set = { kind, key, value: value ?? emptyBytes, tag: valueTag, expireInMs, expiresAtMs };
      return keepExpiry ? { ...set, keepExpiry } : set;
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
      return { kind, key, expireInMs, expiresAtMs };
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

const writeAppliedTag = (1 << 3) | 0;
const writeCurrentTag = (2 << 3) | 2;
const writeRevisionTag = (3 << 3) | 0;
const writeFailedChecksTag = (4 << 3) | 2;
const writeFailedChecksUnpackedTag = (4 << 3) | 0;
const writeMutationResultsTag = (5 << 3) | 2;
const writeLockedKeysTag = (6 << 3) | 2;
const writeFollowingTag = (7 << 3) | 2;
const writeFollowingUnpackedTag = (7 << 3) | 0;
const writeResumeKeyTag = (8 << 3) | 2;
const resultFoundTag = (1 << 3) | 0;
const resultCounterTag = (2 << 3) | 2;
const resultExpiryTag = (3 << 3) | 0;

function mutationResultSize({ found, counter, expiresAtMs = 0 }: MutationResult): number {
  return (found ? 2 : 0) + plainBytesFieldSize(counter) + numberFieldSize(expiresAtMs);
}

export function encodeWriteResult(result: WriteResult): Buffer {
  const { lockedKeys = noKeys, followingRevisions = noNumbers, resumeKey = null } = result;
  let size =
    (result.applied ? 2 : 0) +
    optionalBytesFieldSize(result.current) +
    numberFieldSize(result.revision) +
    numbersFieldSize(result.failedChecks) +
    numbersFieldSize(followingRevisions) +
    optionalBytesFieldSize(resumeKey);
  for (const mutationResult of result.findings) size += bytesFieldSize(mutationResultSize(mutationResult));
  for (const key of lockedKeys) size += bytesFieldSize(key.length);
  const writer = new Writer(size);
  writer.boolField(writeAppliedTag, result.applied);
  writer.optionalBytesField(writeCurrentTag, result.current);
  writer.numberField(writeRevisionTag, result.revision);
  writer.numbersField(writeFailedChecksTag, result.failedChecks);
  for (const mutationResult of result.findings) {
    writer.messageHeader(writeMutationResultsTag, mutationResultSize(mutationResult));
    writer.boolField(resultFoundTag, mutationResult.found);
    writer.plainBytesField(resultCounterTag, mutationResult.counter);
    writer.numberField(resultExpiryTag, mutationResult.expiresAtMs ?? 0);
  }
  for (const key of lockedKeys) writer.bytesField(writeLockedKeysTag, key);
  writer.numbersField(writeFollowingTag, followingRevisions);
  writer.optionalBytesField(writeResumeKeyTag, resumeKey);
  return writer.finish();
}

/** A fast path of encodeWriteResult() for a plain successful write. */
export function encodeWritten(revision: number): Buffer {
  const writer = new Writer(2 + numberFieldSize(revision));
  writer.boolField(writeAppliedTag, true);
  writer.numberField(writeRevisionTag, revision);
  return writer.finish();
}

/** @throws WireError */
export function decodeWriteResult(body: Buffer): WriteResult {
  const reader = new Reader(body);
  let applied = false;
  let current: Buffer | null = null;
  let revision = 0;
  let failedChecks: number[] | null = null;
  let findings: MutationResult[] | null = null;
  let lockedKeys: Buffer[] | null = null;
  let followingRevisions: number[] | null = null;
  let resumeKey: Buffer | null = null;
  while (reader.more()) {
    const tag = reader.tag();
    if (tag === writeAppliedTag) applied = reader.bool();
    else if (tag === writeCurrentTag) current = reader.bytes();
    else if (tag === writeRevisionTag) revision = reader.varint();
    else if (tag === writeFailedChecksUnpackedTag || tag === writeFailedChecksTag)
      reader.numbers(tag, (failedChecks ??= []));
    else if (tag === writeMutationResultsTag)
      findings = appendCompact(findings ?? [], reader.nested(readMutationResult));
    else if (tag === writeFollowingTag || tag === writeFollowingUnpackedTag)
      reader.numbers(tag, (followingRevisions ??= []));
    else if (tag === writeResumeKeyTag) resumeKey = reader.bytes();
    else if (tag === writeLockedKeysTag) {
      reader.countItem();
      lockedKeys = appendCompact(lockedKeys ?? [], reader.bytes());
    } else reader.skip(tag);
  }
  const result = {
    applied,
    current,
    revision,
    failedChecks: failedChecks ?? noNumbers,
    findings: findings ?? noMutationResults,
  };
  if (resumeKey !== null) return { ...result, resumeKey };
  const whole = lockedKeys === null ? result : { ...result, lockedKeys };
  return followingRevisions === null ? whole : { ...whole, followingRevisions };
}

function readMutationResult(reader: Reader): MutationResult {
  let found = false;
  let counter = emptyBytes;
  let expiresAtMs = 0;
  while (reader.more()) {
    const tag = reader.tag();
    if (tag === resultFoundTag) found = reader.bool();
    else if (tag === resultCounterTag) counter = reader.bytes();
    else if (tag === resultExpiryTag) expiresAtMs = reader.varint();
    else reader.skip(tag);
  }
  return expiresAtMs === 0 ? { found, counter } : { found, counter, expiresAtMs };
}
