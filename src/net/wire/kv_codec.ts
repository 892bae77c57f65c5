import { tokenBytesMax } from '../../base/limits.js';
import { frameOpsMax } from './limits.js';
import { emptyBytes, Reader } from './reader.js';
import { bytesFieldSize, numberFieldSize, optionalBytesFieldSize, varintSize, Writer } from './writer.js';
import { WireError } from './wire_error.js';
import { currentWireVersion } from './wire_version.js';

/**
 * The frames of the batch stream, which carry many operations in one direction and many results in the other.
 * Their bodies stay encoded here, and read_codec.ts, write_codec.ts and write_result_codec.ts decode them.
 */

/** The kind of an operation, as the field number in BatchOp's oneof. Unrecognized kinds are `unknown`. */
export const OpKind = Object.freeze({
  unknown: 0,
  write: 8,
  get: 9,
  exists: 10,
  batchGet: 11,
  scan: 12,
  watch: 13,
  watchMore: 14,
  copy: 15,
  history: 20,
  readSnapshot: 21,
} as const);
export type OpKind = (typeof OpKind)[keyof typeof OpKind];

/** The kind of a result, as the field number in BatchResult's oneof. Unrecognized kinds are `unknown`. */
export const ResultKind = Object.freeze({
  unknown: 0,
  error: 2,
  write: 3,
  get: 4,
  exists: 5,
  rows: 6,
  watch: 7,
  copy: 8,
  history: 12,
  readSnapshot: 13,
  run: 9,
} as const);
export type ResultKind = (typeof ResultKind)[keyof typeof ResultKind];

/** One operation. */
export interface WireOp {
  /** Chosen by the client, unique among the outstanding operations of its stream. */
  readonly id: number;
  readonly shardId: number;
  readonly confVer: number;
  readonly version: number;
  /** Zero selects the store's default. */
  readonly timeoutMs: number;
  /** A number of kv.proto's Consistency. */
  readonly consistency: number;
  readonly allowForward: boolean;
  readonly kind: OpKind;
  /** A view of the encoded WriteCommand, key, KeyList, ScanOp, WatchMore or CopyOp, depending on `kind`. */
  readonly body: Buffer;
  /** The WriteCommands that follow `body` in a write run (docs/internals/protocol.md). */
  readonly followingWrites?: readonly Buffer[] | undefined;
  /** The staleness that a follower read tolerates. Zero is the same as none. */
  readonly maxStalenessMs?: number | undefined;
  /** True for a read that its caller validates later, so that the leader need not confirm it. */
  readonly isProvisional?: boolean | undefined;
}

/** The bytes of an operation's content, for limits. */
export function contentBytes({ body, followingWrites }: WireOp): number {
  return followingWrites?.reduce((sum, { length }) => sum + length, body.length) ?? body.length;
}

/** One result. */
export interface WireResult {
  readonly id: number;
  readonly kind: ResultKind;
  /** Error, WriteResult, ValueResult, a bool as a varint, RowsResult, WatchResult, CopyPage or RunResult. */
  readonly body: Buffer;
}

interface WireBatchRequest {
  readonly clusterId: number;
  readonly storeId: number;
  readonly ops: WireOp[];
  /** The client's access token. It is undefined if the client has already sent it or has none. */
  readonly token: string | undefined;
  /** The highest wire version that the client reads, or 0 if it announces none. */
  readonly wireVersion: number;
}

const clusterIdTag = (1 << 3) | 0;
const storeIdTag = (2 << 3) | 0;
const opsTag = (3 << 3) | 2;
const tokenTag = (4 << 3) | 2;
const requestVersionTag = (5 << 3) | 0;

/** One BatchRequest frame. It announces the current wire version. */
export function encodeBatchRequest(
  clusterId: number,
  storeId: number,
  ops: readonly WireOp[],
  token: string | null = null,
): Buffer {
  const tokenBytes = token === null ? null : Buffer.from(token, 'utf8');
  let size = numberFieldSize(clusterId) + numberFieldSize(storeId) + optionalBytesFieldSize(tokenBytes);
  size += numberFieldSize(currentWireVersion);
  for (const op of ops) size += bytesFieldSize(opSize(op));
  const writer = new Writer(size);
  writer.numberField(clusterIdTag, clusterId);
  writer.numberField(storeIdTag, storeId);
  for (const op of ops) {
    writer.messageHeader(opsTag, opSize(op));
    writeOp(writer, op);
  }
  writer.optionalBytesField(tokenTag, tokenBytes);
  writer.numberField(requestVersionTag, currentWireVersion);
  return writer.finish();
}

/** @throws WireError */
export function decodeBatchRequest(frame: Buffer): WireBatchRequest {
  const reader = new Reader(frame);
  const ops: WireOp[] = [];
  let clusterId = 0;
  let storeId = 0;
  let token: string | undefined;
  let wireVersion = 0;
  while (reader.more()) {
    const tag = reader.tag();
    if (tag === clusterIdTag) clusterId = reader.varint();
    else if (tag === storeIdTag) storeId = reader.varint();
    else if (tag === tokenTag) token = decodeToken(reader.bytes());
    else if (tag === requestVersionTag) wireVersion = reader.uint32();
    else if (tag === opsTag) {
      if (ops.length === frameOpsMax) throw new WireError(`a frame holds more than ${frameOpsMax} operations`);
      ops.push(reader.nested(readOp));
    } else reader.skip(tag);
  }
  return { clusterId, storeId, ops, token, wireVersion };
}

/** The length is limited because the token is hashed before the client is authenticated. */
function decodeToken(bytes: Buffer): string {
  if (bytes.length > tokenBytesMax) throw new WireError(`a token can have at most ${tokenBytesMax} bytes`);
  return bytes.toString('utf8');
}

/** One BatchOp by itself, as it is forwarded. */
export function encodeOp(op: WireOp): Buffer {
  const writer = new Writer(opSize(op));
  writeOp(writer, op);
  return writer.finish();
}

/** @throws WireError */
export function decodeOp(bytes: Buffer): WireOp {
  return readOp(new Reader(bytes));
}

const opIdTag = (1 << 3) | 0;
const opShardIdTag = (2 << 3) | 0;
const opConfVerTag = (3 << 3) | 0;
const opVersionTag = (4 << 3) | 0;
const opTimeoutTag = (5 << 3) | 0;
const opConsistencyTag = (6 << 3) | 0;
const opAllowForwardTag = (7 << 3) | 0;
const opProvisionalTag = (18 << 3) | 0;
/** These tags take two bytes. */
const opFollowingWritesTag = (16 << 3) | 2;
const opMaxStalenessTag = (17 << 3) | 0;
const opKinds = byTag(Object.values(OpKind));

/** Builds a table from the tag of a length-delimited field to its kind. */
function byTag<Kind extends number>(kinds: readonly Kind[]): (Kind | undefined)[] {
  const found = new Array<Kind | undefined>(256).fill(undefined);
  for (const kind of kinds) found[(kind << 3) | 2] = kind;
  return found;
}

function opSize(op: WireOp): number {
  return (
    numberFieldSize(op.id) +
    numberFieldSize(op.shardId) +
    numberFieldSize(op.confVer) +
    numberFieldSize(op.version) +
    numberFieldSize(op.timeoutMs) +
    numberFieldSize(op.consistency) +
    (op.allowForward ? 2 : 0) +
    (op.isProvisional === true ? 3 : 0) +
    (op.kind === OpKind.unknown ? 0 : bytesFieldSize(op.body.length) + (op.kind > OpKind.copy ? 1 : 0)) +
    (op.followingWrites?.reduce((sum, { length }) => sum + 1 + bytesFieldSize(length), 0) ?? 0) +
    (op.maxStalenessMs === undefined ? 0 : 2 + varintSize(op.maxStalenessMs))
  );
}

function writeOp(writer: Writer, op: WireOp): void {
  writer.numberField(opIdTag, op.id);
  writer.numberField(opShardIdTag, op.shardId);
  writer.numberField(opConfVerTag, op.confVer);
  writer.numberField(opVersionTag, op.version);
  writer.numberField(opTimeoutTag, op.timeoutMs);
  writer.numberField(opConsistencyTag, op.consistency);
  writer.boolField(opAllowForwardTag, op.allowForward);
  if (op.kind !== OpKind.unknown) {
    // The tags of the kinds above `copy` take two bytes.
    writer.varint((op.kind << 3) | 2);
    writer.varint(op.body.length);
    writer.raw(op.body);
  }
  if (op.followingWrites !== undefined) {
    for (const write of op.followingWrites) {
      writer.varint(opFollowingWritesTag);
      writer.varint(write.length);
      writer.raw(write);
    }
  }
  if (op.maxStalenessMs !== undefined) {
    writer.varint(opMaxStalenessTag);
    writer.varint(op.maxStalenessMs);
  }
  if (op.isProvisional !== true) return;
  writer.varint(opProvisionalTag);
  writer.varint(1);
}

function readOp(reader: Reader): WireOp {
  let id = 0;
  let shardId = 0;
  let confVer = 0;
  let version = 0;
  let timeoutMs = 0;
  let consistency = 0;
  let allowForward = false;
  let kind: OpKind = OpKind.unknown;
  let followingWrites: Buffer[] | undefined;
  let maxStalenessMs: number | undefined;
  let isProvisional: boolean | undefined;
  let body = emptyBytes;
  while (reader.more()) {
    const tag = reader.tag();
    if (tag === opIdTag) id = reader.varint();
    else if (tag === opShardIdTag) shardId = reader.varint();
    else if (tag === opConfVerTag) confVer = reader.varint();
    else if (tag === opVersionTag) version = reader.varint();
    else if (tag === opTimeoutTag) timeoutMs = reader.uint32();
    else if (tag === opConsistencyTag) consistency = reader.uint32();
    else if (tag === opAllowForwardTag) allowForward = reader.bool();
    else if (tag === opMaxStalenessTag) maxStalenessMs = reader.uint32();
    else if (tag === opProvisionalTag) isProvisional = reader.bool();
    else if (tag === opFollowingWritesTag) {
      reader.countItem();
      (followingWrites ??= []).push(reader.bytes());
    } else {
      const known = opKinds[tag];
      if (known === undefined) reader.skip(tag);
      else {
        kind = known;
        body = reader.bytes();
      }
    }
  }
  // Every operation has all fields, because a rare second shape would deoptimize the whole request path.
  return {
    id,
    shardId,
    confVer,
    version,
    timeoutMs,
    consistency,
    allowForward,
    kind,
    body,
    followingWrites,
    maxStalenessMs,
    isProvisional,
  };
}

const resultsTag = (1 << 3) | 2;
const responseVersionTag = (2 << 3) | 0;
const timeTag = (3 << 3) | 0;
const unverifiedTimeTag = (4 << 3) | 0;

/** The time at which a store has sent a response, in whole milliseconds since the Unix epoch. */
export interface ResponseTime {
  readonly timeMs: number;
  /** False if it is not the cluster time, but only the clock of that store. */
  readonly isVerified: boolean;
}

/** Encodes one frame. The caller appends the last `tailBytes` bytes of the last result's body. */
export function encodeBatchResponse(
  results: readonly WireResult[],
  tailBytes = 0,
  wireVersion = 0,
  time?: ResponseTime,
): Buffer {
  const last = results.at(-1);
  let size = numberFieldSize(wireVersion) + numberFieldSize(time?.timeMs ?? 0) - tailBytes;
  for (const result of results) size += bytesFieldSize(resultSize(result, result === last ? tailBytes : 0));
  const writer = new Writer(size);
  // The version and the time precede the results, because the last result may continue in the tail.
  writer.numberField(responseVersionTag, wireVersion);
  if (time !== undefined) writer.numberField(time.isVerified ? timeTag : unverifiedTimeTag, time.timeMs);
  for (const result of results) {
    const more = result === last ? tailBytes : 0;
    writer.messageHeader(resultsTag, resultSize(result, more));
    writeResult(writer, result, more);
  }
  return writer.finish();
}

/** @throws WireError, also if the results are of a wire version that this release does not read */
export function decodeBatchResponse(frame: Buffer): WireResult[] {
  const reader = new Reader(frame);
  const results: WireResult[] = [];
  while (reader.more()) {
    const tag = reader.tag();
    if (tag === resultsTag) results.push(reader.nested(readResult));
    else if (tag === responseVersionTag) checkResponseVersion(reader.uint32());
    else reader.skip(tag);
  }
  return results;
}

/** Returns null if no time precedes the results of a BatchResponse. @throws WireError */
export function readResponseTime(frame: Buffer): ResponseTime | null {
  const reader = new Reader(frame);
  while (reader.more()) {
    const tag = reader.tag();
    if (tag === timeTag || tag === unverifiedTimeTag) return { timeMs: reader.varint(), isVerified: tag === timeTag };
    if (tag === resultsTag) break;
    reader.skip(tag);
  }
  return null;
}

function checkResponseVersion(version: number): void {
  if (version === 0 || version === currentWireVersion) return;
  const remedy = version > currentWireVersion ? 'upgrade the client' : 'upgrade the store';
  throw new WireError(`the store uses wire version ${version}, this client version ${currentWireVersion}: ${remedy}`);
}

/** Encodes a RunResult, which has the layout of a BatchResponse. The ids of the results must be 0. */
export function encodeRunResult(results: readonly WireResult[]): Buffer {
  return encodeBatchResponse(results);
}

/** @throws WireError */
export function decodeRunResult(body: Buffer): WireResult[] {
  return decodeBatchResponse(body);
}

/** Encodes a single BatchResult, as the response to a forwarded operation. */
export function encodeResult(result: WireResult): Buffer {
  const writer = new Writer(resultSize(result));
  writeResult(writer, result);
  return writer.finish();
}

/** @throws WireError */
export function decodeResult(bytes: Buffer): WireResult {
  return readResult(new Reader(bytes));
}

const resultIdTag = (1 << 3) | 0;
/** The only kind that is not length-delimited. */
const resultExistsTag = (5 << 3) | 0;
const resultKinds = byTag(Object.values(ResultKind).filter((kind) => kind !== ResultKind.exists));

function resultSize({ id, kind, body }: WireResult, tailBytes = 0): number {
  const idSize = numberFieldSize(id);
  if (kind === ResultKind.unknown) return idSize;
  if (kind === ResultKind.exists) return idSize + 1 + body.length;
  return idSize + bytesFieldSize(body.length + tailBytes);
}

function writeResult(writer: Writer, { id, kind, body }: WireResult, tailBytes = 0): void {
  writer.numberField(resultIdTag, id);
  if (kind === ResultKind.unknown) return;
  if (kind === ResultKind.exists) {
    writer.tag(resultExistsTag);
    writer.raw(body);
  } else {
    writer.messageHeader((kind << 3) | 2, body.length + tailBytes);
    writer.raw(body);
  }
}

function readResult(reader: Reader): WireResult {
  let id = 0;
  let kind: ResultKind = ResultKind.unknown;
  let body = emptyBytes;
  while (reader.more()) {
    const tag = reader.tag();
    if (tag === resultIdTag) id = reader.varint();
    else if (tag === resultExistsTag) {
      const start = reader.pos;
      reader.varint();
      kind = ResultKind.exists;
      body = reader.buffer.subarray(start, reader.pos);
    } else {
      const known = resultKinds[tag];
      if (known === undefined) reader.skip(tag);
      else {
        kind = known;
        body = reader.bytes();
      }
    }
  }
  return { id, kind, body };
}

export * from './copy_codec.js';
export * from './read_codec.js';
export * from './watch_codec.js';
export {
  counterBytes,
  counterTag,
  foldCounter,
  type Folding,
  foldings,
  type FoldMutation,
  type Mutation,
  needsFullEntry,
} from './mutation_codec.js';
export * from './write_codec.js';
export * from './write_result_codec.js';
export { WireError };
