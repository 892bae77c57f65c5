import type { ClockSample } from '../../gen/skerry/v1/raft.js';
import { emptyBytes, type Reader } from './reader.js';
import {
  bytesFieldSize,
  numberFieldSize,
  numbersFieldSize,
  plainBytesFieldSize,
  varintSize,
  Writer,
} from './writer.js';
import { WireError } from './wire_error.js';

/**
 * The codec of StoreBeat, which coalesces the heartbeats of many groups. They are stored in columns of packed
 * fields, so a group costs about twelve bytes and needs no message of its own.
 */

/** One store heartbeat with the heartbeats of the groups that need one (columns on the wire). */
export interface HeartbeatBatch {
  readonly sequence: number;
  readonly syncAgeMs: number;
  readonly diskFull: boolean;
  /** Absent in the host heartbeats of placement members and of stores of cluster version 1. */
  readonly clock?: ClockSample | undefined;
  /** The hosts that the sender has recently lost. */
  readonly missingHostIds: readonly number[];
  /** True if the sender sends something in every tick until its next heartbeat. It is absent instead of false. */
  readonly pulses?: true;
  /** MsgHeartbeat only. */
  readonly heartbeats: readonly GroupHeartbeat[];
  /** MsgHeartbeatResp only. */
  readonly responses: readonly GroupHeartbeat[];
}

export interface GroupHeartbeat {
  readonly groupId: number;
  readonly from: number;
  readonly to: number;
  readonly term: number;
  readonly commit: number;
  readonly context: number;
  readonly sleep: HeartbeatFlag;
}

/** The hibernation flag of one group in a store heartbeat. */
export const HeartbeatFlag = Object.freeze({
  /** No change. */
  none: 0,
  /** In a heartbeat, a request to hibernate. In a response, confirmation that the replica is hibernating. */
  hibernate: 1,
  /** Replaces a heartbeat when the leader's replica has stopped but its host is still running. */
  leaderStopped: 2,
} as const);
export type HeartbeatFlag = (typeof HeartbeatFlag)[keyof typeof HeartbeatFlag];

const sequenceTag = (1 << 3) | 0;
const syncAgeTag = (2 << 3) | 0;
const heartbeatsTag = (3 << 3) | 2;
const responsesTag = (4 << 3) | 2;
const diskFullTag = (5 << 3) | 0;
const clockTag = (6 << 3) | 2;
const missingHostsTag = (7 << 3) | 2;
const pulsesTag = (8 << 3) | 0;
/** The fields of a ClockSample in the order of their numbers, from 1 on. All are varints. */
const clockFields = [
  'timeMs',
  'generation',
  'clusterTimeMs',
  'highestRevision',
  'sentMs',
  'echoMs',
  'echoGeneration',
] as const;
const clockBytesMax = 2 + 9 * clockFields.length;

/** Returns an upper bound on the encoded size of a store heartbeat. */
export function heartbeatBatchBytesMax({ heartbeats, responses, missingHostIds }: HeartbeatBatch): number {
  const rowsBytes = (heartbeats.length + responses.length) * rowBytesMax;
  return batchHeaderBytesMax + clockBytesMax + numbersFieldSize(missingHostIds) + rowsBytes;
}

export function encodeHeartbeatBatch({
  sequence,
  syncAgeMs,
  diskFull,
  clock,
  missingHostIds,
  pulses,
  heartbeats,
  responses,
}: HeartbeatBatch): Buffer {
  const lists = [heartbeats, responses].map((rows) => (rows.length === 0 ? emptyBytes : encodeColumns(rows)));
  let size = numberFieldSize(sequence) + numberFieldSize(syncAgeMs) + (diskFull ? 2 : 0);
  for (const list of lists) size += plainBytesFieldSize(list);
  if (clock !== undefined) size += bytesFieldSize(clockSize(clock));
  const writer = new Writer(size + numbersFieldSize(missingHostIds) + (pulses ? 2 : 0));
  writer.numberField(sequenceTag, sequence);
  writer.numberField(syncAgeTag, syncAgeMs);
  for (const [at, list] of lists.entries()) writer.plainBytesField(at === 0 ? heartbeatsTag : responsesTag, list);
  writer.boolField(diskFullTag, diskFull);
  if (clock !== undefined) {
    writer.messageHeader(clockTag, clockSize(clock));
    for (const [at, name] of clockFields.entries()) writer.numberField((at + 1) << 3, clock[name]);
  }
  writer.numbersField(missingHostsTag, missingHostIds);
  writer.boolField(pulsesTag, pulses === true);
  return writer.finish();
}

function clockSize(clock: ClockSample): number {
  let size = 0;
  for (const name of clockFields) size += numberFieldSize(clock[name]);
  return size;
}

function readClock(reader: Reader): ClockSample {
  const clock = {
    timeMs: 0,
    generation: 0,
    clusterTimeMs: 0,
    highestRevision: 0,
    sentMs: 0,
    echoMs: 0,
    echoGeneration: 0,
  };
  while (reader.more()) {
    const tag = reader.tag();
    const name = (tag & 7) === 0 ? clockFields[(tag >>> 3) - 1] : undefined;
    if (name === undefined) reader.skip(tag);
    else clock[name] = reader.varint();
  }
  return clock;
}

/** Reads up to the reader's current end. */
export function readHeartbeatBatch(reader: Reader): HeartbeatBatch {
  let sequence = 0;
  let syncAgeMs = 0;
  let heartbeats: GroupHeartbeat[] = [];
  let responses: GroupHeartbeat[] = [];
  let diskFull = false;
  let clock: ClockSample | undefined;
  const missingHostIds: number[] = [];
  let pulses = false;
  while (reader.more()) {
    const tag = reader.tag();
    if (tag === sequenceTag) sequence = reader.varint();
    else if (tag === syncAgeTag) syncAgeMs = reader.uint32();
    else if (tag === heartbeatsTag) heartbeats = reader.nested(readColumns);
    else if (tag === responsesTag) responses = reader.nested(readColumns);
    else if (tag === diskFullTag) diskFull = reader.bool();
    else if (tag === clockTag) clock = reader.nested(readClock);
    else if (tag === pulsesTag) pulses = reader.bool();
    else if (tag >>> 3 !== missingHostsTag >>> 3 || !reader.numbers(tag, missingHostIds)) reader.skip(tag);
  }
  return { sequence, syncAgeMs, diskFull, clock, missingHostIds, heartbeats, responses, ...(pulses && { pulses }) };
}

type HeartbeatColumn = (row: GroupHeartbeat) => number;

/** In the order of their field numbers, from 1 on. */
const columns: readonly HeartbeatColumn[] = [
  (row) => row.groupId,
  (row) => row.from,
  (row) => row.to,
  (row) => row.term,
  (row) => row.commit,
  (row) => row.context,
  // This column is omitted if every row has the default value.
  (row) => row.sleep,
];

const rowBytesMax = columns.length * varintSize(Number.MAX_SAFE_INTEGER);
/** An upper bound for the scalar fields, and for the tag and length of each column. */
const batchHeaderBytesMax = 256;

function encodeColumns(rows: readonly GroupHeartbeat[]): Buffer {
  const lists = columns.map((column) => rows.map(column));
  if (rows.every(({ sleep }) => sleep === HeartbeatFlag.none)) lists.pop();
  const writer = new Writer(lists.reduce((sum, list) => sum + numbersFieldSize(list), 0));
  for (const [at, list] of lists.entries()) writer.numbersField(((at + 1) << 3) | 2, list);
  return writer.finish();
}

function readColumns(reader: Reader): GroupHeartbeat[] {
  const lists: number[][] = columns.map(() => []);
  while (reader.more()) {
    const tag = reader.tag();
    const list = lists[(tag >>> 3) - 1];
    if (list === undefined || !reader.numbers(tag, list)) reader.skip(tag);
  }
  const [groupIds = [], from = [], to = [], terms = [], commits = [], contexts = [], flags = []] = lists;
  const rows = groupIds.length;
  for (const list of lists)
    if (list.length !== rows && (list !== flags || list.length > 0))
      throw new WireError('the columns of a store heartbeat differ in length');
  return groupIds.map((groupId, i) => ({
    groupId,
    from: from[i] ?? 0,
    to: to[i] ?? 0,
    term: terms[i] ?? 0,
    commit: commits[i] ?? 0,
    context: contexts[i] ?? 0,
    sleep: toKnownFlag(flags[i] ?? 0),
  }));
}

/** An unknown value from a later version is treated as `none`. */
function toKnownFlag(value: number): HeartbeatFlag {
  return value === HeartbeatFlag.hibernate || value === HeartbeatFlag.leaderStopped ? value : HeartbeatFlag.none;
}
