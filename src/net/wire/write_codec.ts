import { appendCompact } from '../../base/short_list.js';
import { type Mutation, mutationSize, readMutation, writeMutation } from './mutation_codec.js';
import { emptyBytes, Reader } from './reader.js';
import {
  bytesFieldSize,
  numberFieldSize,
  numbersFieldSize,
  optionalBytesFieldSize,
  plainBytesFieldSize,
  varintSize,
  Writer,
} from './writer.js';

/** The revision of a check that always passes. In a transaction, such a check only takes a read lock. */
export const anyRevision: number = Number.MAX_SAFE_INTEGER;
/**
 * The revision of a check that never passes. A write with only this check is a **fence**: it returns the
 * result of an earlier attempt with its sequence number, or else ensures that none is ever applied.
 */
export const fenceRevision: number = anyRevision - 1;

/** Passes if the entry has this revision or, for revision 0, if it does not exist. */
export interface Check {
  readonly key: Buffer;
  readonly revision: number;
}

/**
 * A WriteCommand passes unchanged from the client's frame into the log and to every replica. Decoded byte
 * strings are views of it.
 */
export interface WriteCommand {
  /** Zero means no session. */
  readonly sessionId: number;
  readonly sequence: number;
  readonly ackedBelow: number;
  readonly retry: boolean;
  /** True for a retry whose first attempt was sent at most recentRetryMsMax ago. */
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
  /** The encoded start of that range. */
  readonly rangeStart?: Buffer | undefined;
  /** The write's revision will be greater than this one, which may come from another shard. */
  readonly after?: number;
  /** The number of the session's reservation (ReserveStep in kv.proto). Absent or 0 if there is none. */
  readonly reservation?: number;
  /** The version of the shard for whose keys `ackedBelow` was computed. Absent or 0 if it is not stated. */
  readonly shardVersion?: number;
  /** Marks a write of a mirror. It is empty or an encoded MirrorRecord. */
  readonly mirror?: Buffer | undefined;
  /** The sequence of the write whose outcome must precede this one (write_run_rules.ts). Absent or 0 for none. */
  readonly follows?: number;
  /** Selects a retry hold. Absent and 0 differ (WriteCommand in kv.proto). */
  readonly writer?: number | undefined;
  /** For a fence: the response is the rejection of the write, if the shard has kept that. */
  readonly wantsReason?: boolean;
}

/** Empty lists that all writes share. */
const noNumbers: readonly number[] = [];
const noChecks: readonly Check[] = [];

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
const shardVersionTag = (13 << 3) | 0;
const mirrorTag = (14 << 3) | 2;
const followsTag = (16 << 3) | 0;
const writerTag = (17 << 3) | 0;
const wantsReasonTag = (18 << 3) | 0;
const rangeStartTag = (19 << 3) | 2;

/** Encodes a WriteCommand as it is stored in a Raft entry. */
export function encodeWriteCommand(command: WriteCommand): Buffer {
  const { checks = noChecks, report = false, transaction = null, rangeEnd = null, after = 0 } = command;
  const { reservation = 0, shardVersion = 0, mirror = null, follows = 0 } = command;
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
    numberFieldSize(reservation) +
    numberFieldSize(shardVersion) +
    optionalBytesFieldSize(mirror);
  // These tags have two bytes.
  if (follows !== 0) size += 1 + numberFieldSize(follows);
  if (command.writer !== undefined) size += 2 + varintSize(command.writer);
  if (command.wantsReason === true) size += 3;
  if (command.rangeStart !== undefined) size += 1 + optionalBytesFieldSize(command.rangeStart);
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
  writer.numberField(shardVersionTag, shardVersion);
  writer.optionalBytesField(mirrorTag, mirror);
  if (follows !== 0) {
    writer.varint(followsTag);
    writer.varint(follows);
  }
  if (command.writer !== undefined) {
    writer.varint(writerTag);
    writer.varint(command.writer);
  }
  if (command.wantsReason === true) {
    writer.varint(wantsReasonTag);
    writer.varint(1);
  }
  if (command.rangeStart !== undefined) {
    writer.varint(rangeStartTag);
    writer.varint(command.rangeStart.length);
    writer.raw(command.rangeStart);
  }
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
  let rangeStart: Buffer | undefined;
  let after = 0;
  let reservation = 0;
  let shardVersion = 0;
  let follows = 0;
  let writer: number | undefined;
  let wantsReason = false;
  let mirror: Buffer | undefined;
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
    else if (tag === shardVersionTag) shardVersion = reader.varint();
    else if (tag === mirrorTag) mirror = reader.bytes();
    else if (tag === followsTag) follows = reader.varint();
    // A leader of an earlier release logs these fields without checking them, so no value may stop a replica.
    else if (tag === writerTag) writer = reader.varintOrZero();
    else if (tag === wantsReasonTag) wantsReason = reader.varintOrZero() !== 0;
    else if (tag === rangeStartTag) rangeStart = reader.bytes();
    else reader.skip(tag);
  }
  // A spread would be slow here, because V8 copies one in the middle of an object property by property.
  const command: { -readonly [Field in keyof WriteCommand]: WriteCommand[Field] } = {
    sessionId,
    sequence,
    ackedBelow,
    retry,
    // A second shape for retries would deoptimize the write path of every store during a failover.
    isRecent,
    mutations,
    partOf: partOf ?? noNumbers,
    checks: checks ?? noChecks,
    report,
  };
  if (shardVersion !== 0) command.shardVersion = shardVersion;
  if (transaction !== undefined) command.transaction = transaction;
  if (rangeEnd !== undefined) command.rangeEnd = rangeEnd;
  if (rangeStart !== undefined) command.rangeStart = rangeStart;
  if (after !== 0) command.after = after;
  if (reservation !== 0) command.reservation = reservation;
  if (mirror !== undefined) command.mirror = mirror;
  if (follows !== 0) command.follows = follows;
  if (writer !== undefined) command.writer = writer;
  if (wantsReason) command.wantsReason = true;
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
