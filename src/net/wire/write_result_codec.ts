import { appendCompact } from '../../base/short_list.js';
import { emptyBytes, Reader } from './reader.js';
import {
  bytesFieldSize,
  numberFieldSize,
  numbersFieldSize,
  optionalBytesFieldSize,
  plainBytesFieldSize,
  Writer,
} from './writer.js';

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
  /** For a write run, the revisions of the following writes that were applied, in their order. */
  readonly followingRevisions?: readonly number[];
  /** For a release step that has not finished its range, the encoded key at which to continue. */
  readonly resumeKey?: Buffer | undefined;
  /** For a fence, whether the shard had no outcome for its sequence. Older stores do not say. */
  readonly wasUnseen?: boolean | undefined;
  /** For a fence that wants the reason, whether `failedChecks` are those of the write. */
  readonly isReason?: boolean | undefined;
}

/** Empty lists that all results share. */
const noNumbers: readonly number[] = [];
const noMutationResults: readonly MutationResult[] = [];
const noKeys: readonly Buffer[] = [];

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
const writeUnseenTag = (9 << 3) | 0;
const writeReasonTag = (10 << 3) | 0;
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
    (result.wasUnseen === true ? 2 : 0) +
    (result.isReason === true ? 2 : 0) +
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
  writer.boolField(writeUnseenTag, result.wasUnseen === true);
  writer.boolField(writeReasonTag, result.isReason === true);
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
  let wasUnseen = false;
  let isReason = false;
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
    else if (tag === writeUnseenTag) wasUnseen = reader.bool();
    else if (tag === writeReasonTag) isReason = reader.bool();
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
  // A spread would give each such result a shape of its own, and deoptimize the code that reads results.
  if (wasUnseen) Object.assign(result, { wasUnseen });
  if (isReason) Object.assign(result, { isReason });
  if (resumeKey !== null) return Object.assign(result, { resumeKey });
  if (lockedKeys !== null) Object.assign(result, { lockedKeys });
  return followingRevisions === null ? result : Object.assign(result, { followingRevisions });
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
