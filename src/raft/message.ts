import { entryOverheadBytes } from './limits.js';

/**
 * Message types, named as in etcd's Raft library. The numbers are part of the wire format and must not
 * change. Types that are function calls here (MsgBeat, MsgStorage* and others) are never sent.
 */
export const MsgType = Object.freeze({
  MsgHup: 0,
  MsgBeat: 1,
  MsgProp: 2,
  MsgApp: 3,
  MsgAppResp: 4,
  MsgVote: 5,
  MsgVoteResp: 6,
  MsgSnap: 7,
  MsgHeartbeat: 8,
  MsgHeartbeatResp: 9,
  MsgUnreachable: 10,
  MsgSnapStatus: 11,
  MsgCheckQuorum: 12,
  MsgTransferLeader: 13,
  MsgTimeoutNow: 14,
  MsgReadIndex: 15,
  MsgReadIndexResp: 16,
  MsgPreVote: 17,
  MsgPreVoteResp: 18,
  MsgStorageAppend: 19,
  MsgStorageAppendResp: 20,
  MsgStorageApply: 21,
  MsgStorageApplyResp: 22,
  MsgForgetLeader: 23,
} as const);
export type MsgTypeName = keyof typeof MsgType;
export type MsgType = (typeof MsgType)[MsgTypeName];

const called = ['MsgHup', 'MsgBeat', 'MsgUnreachable', 'MsgSnapStatus', 'MsgCheckQuorum', 'MsgForgetLeader'] as const;
const storageWork = ['MsgStorageAppend', 'MsgStorageAppendResp', 'MsgStorageApply', 'MsgStorageApplyResp'] as const;
export type LocalTypeName = (typeof called | typeof storageWork)[number];
const localTypes: ReadonlySet<MsgType> = new Set([...called, ...storageWork].map((name) => MsgType[name]));

/** Returns true for types that never leave the process: local inputs and storage messages. */
export function isLocal(type: MsgType): boolean {
  return localTypes.has(type);
}

export function isVoteRequest({ type }: Message): boolean {
  return type === MsgType.MsgVote || type === MsgType.MsgPreVote;
}

/** Entry types. The numbers are part of the wire and disk formats. */
export const EntryType = Object.freeze({ EntryNormal: 0, EntryConfChange: 1, EntryConfChangeV2: 2 } as const);
export type EntryType = (typeof EntryType)[keyof typeof EntryType];

/** The replica id that means "no replica". */
export const none = 0;

/** An immutable log entry. The core never copies `data`. */
export interface LogEntry {
  readonly term: number;
  readonly index: number;
  readonly type: EntryType;
  readonly data: Buffer;
}

/** Returns the size of the entries as counted by byte limits, including the per-entry overhead. */
export function entriesBytes(entries: readonly LogEntry[]): number {
  let bytes = 0;
  for (const entry of entries) bytes += entry.data.length + entryOverheadBytes;
  return bytes;
}

/** The durable part of a peer's state (Raft figure 2: currentTerm, votedFor) and its commit index. */
export interface HardState {
  readonly term: number;
  readonly vote: number;
  readonly commit: number;
}

/** The membership of a group. Each list is sorted by id. */
export interface ConfState {
  readonly voters: readonly number[];
  readonly votersOutgoing: readonly number[];
  readonly learners: readonly number[];
  readonly learnersNext: readonly number[];
  readonly autoLeave: boolean;
}

/** The log position and membership of a snapshot. The snapshot's data is sent on a separate stream. */
export interface SnapshotMeta {
  readonly index: number;
  readonly term: number;
  readonly confState: ConfState;
}

/** One message. Every field is always present, so that all messages share one hidden class. */
export interface Message {
  type: MsgType;
  /** Replica ids. */
  to: number;
  from: number;
  term: number;
  logTerm: number;
  index: number;
  entries: readonly LogEntry[];
  commit: number;
  vote: number;
  reject: boolean;
  rejectHint: number;
  /**
   * The read round or read id, the replication session of an append, or `campaignTransfer` in a vote request.
   * 0 if unused.
   */
  context: number;
  snapshot: SnapshotMeta | null;
}

/** The `context` of a vote request whose election was started by a leadership transfer. */
export const campaignTransfer = 1;

export const noEntries: readonly LogEntry[] = [];
export const emptyBuffer: Buffer = Buffer.alloc(0);

/** Creates a message with all other fields set to zero values. */
export function newMessage(type: MsgType, from: number, to: number): Message {
  return {
    type,
    to,
    from,
    term: 0,
    logTerm: 0,
    index: 0,
    entries: noEntries,
    commit: 0,
    vote: 0,
    reject: false,
    rejectHint: 0,
    context: 0,
    snapshot: null,
  };
}
