import type { EngineBatch } from '../engine/engine.js';
import type { ConfChange } from '../raft/confchange/conf_change.js';
import type { ConfState, Message, SnapshotMeta } from '../raft/message.js';
import type { PeerStatus, RaftStatus } from '../raft/status.js';
import type { SnapshotHeadInfo } from '../transport/transport.js';
import type { Command, EntryStamp } from '../wire/entry_codec.js';
import type { ClockSample } from '../gen/skerry/v1/raft.js';

export interface GroupSpec {
  readonly groupId: number;
  readonly replicaId: number;
  readonly stateMachine: StateMachine;
  /** What the engine holds: state machine position and the membership at it. */
  readonly applied: { readonly index: number; readonly term: number };
  readonly confState: ConfState;
  /** Given for a new group: its log begins after this index and term, as on all its other first members. */
  readonly bootstrap?: { readonly index: number; readonly term: number };
  /** Campaign at once: placement chose this replica as the first leader. */
  readonly campaign?: boolean;
}

/** A group's running peer on this host. */
export interface Group {
  readonly groupId: number;
  readonly replicaId: number;
  readonly stateMachine: StateMachine;
  isLeader(): boolean;
  /** Replica id of the leader, 0 if none is known. */
  leaderId(): number;
  term(): number;
  /**
   * Proposes a command. All commands of one turn share one entry. `done` is called exactly once, never
   * from within this call. The bytes must stay as they are.
   */
  propose(command: Command, done: (outcome: ProposalOutcome) => void): void;
  /**
   * Proposes commands that are adjacent in one entry, so that all of them are applied or none. The `result`
   * of an applied outcome is the array of their results.
   */
  proposeTogether(commands: readonly Command[], done: (outcome: ProposalOutcome) => void): void;
  proposeConfChange(change: ConfChange, done: (outcome: ProposalOutcome) => void): void;
  /**
   * Asks for a linearizable read point. After `done(null)`, every engine read from within the callback on
   * sees all writes that were acknowledged before readIndex was called. All reads of a turn share one round.
   * Works on followers, too: they ask the leader.
   */
  readIndex(done: (failure: ReadFailure | null) => void): void;
  /**
   * True: the engine, read before anything else happens, answers linearizable reads that came before this
   * call. Nothing has to be waited for: this replica leads under a lease and has applied all that is
   * committed. False: call readIndex().
   */
  readsNow(): boolean;
  /** Hands over leadership. False: this leader does not hear that replica's host, and goes on leading. */
  transferLeader(toReplicaId: number): boolean;
  /**
   * On the leader: true when an entry is committed that was appended after the last membership change was
   * applied. Then a majority of the new configuration knows on disk that the change is committed, so no crash
   * can make the members need the votes of those who left. False also proposes such an entry, unless one is
   * in flight.
   */
  membershipSettled(): boolean;
  campaign(): void;
  /** Rows of the state machine are lost: the replica is stopped, as for damage in its log (dataLost). */
  damaged(): void;
  /** What the group serves has changed: earlier leases are void. */
  voidLease(): void;
  /** The log of another group says that this entry is committed. No effect while it is not here. */
  learnCommit(index: number, term: number): void;
  status(): GroupStatus;
}

export type ProposalOutcome =
  | { readonly status: 'applied'; readonly index: number; readonly result: unknown }
  /** Certainly not proposed, or certainly not committed. */
  | { readonly status: 'dropped'; readonly reason: DropReason; readonly leaderId: number }
  /** Proposed, but it is unknown whether it commits: leadership was lost or the group was stopped. */
  | { readonly status: 'undetermined'; readonly leaderId: number };

export type DropReason = 'notLeader' | 'busy' | 'transferring' | 'confChangePending' | 'rejected' | 'stopped';
export type ReadFailure = { readonly reason: 'notLeader' | 'busy' | 'stopped' | 'timeout'; readonly leaderId: number };

export interface GroupStatus extends Omit<RaftStatus, 'progress'> {
  readonly groupId: number;
  readonly replicaId: number;
  /** The group is idle: this replica does not tick. */
  readonly hibernates: boolean;
  readonly confState: ConfState;
  /** Leader only. `recentActive`: the member was heard lately, and its host is alive. */
  readonly progress: readonly Pick<PeerStatus, 'replicaId' | 'match' | 'state' | 'recentActive' | 'learner'>[];
}

/** The voter that can take the leadership over soonest, among those that were heard lately; null: none. */
export function chooseTransferTarget(
  status: GroupStatus,
  isUnfit: (replicaId: number) => boolean = () => false,
): number | null {
  let best: { readonly replicaId: number; readonly match: number } | null = null;
  for (const member of status.progress) {
    const { replicaId, match, learner, recentActive } = member;
    if (learner || !recentActive || replicaId === status.replicaId || isUnfit(replicaId)) continue;
    if (best === null || match > best.match) best = member;
  }
  return best?.replicaId ?? null;
}

/**
 * When the next entry of a group may be applied:
 *
 * - any: in one batch with others;
 * - alone: in a batch of its own;
 * - later: not before MultiRaft.retryHeld(); until then nothing of the group is applied;
 * - never: the replica can only be replaced.
 */
export type Readiness = 'any' | 'alone' | 'later' | 'never';

/**
 * What a group's log is applied to. Deterministic: the same entries give the same results on every replica.
 * All calls for one group come one after the other, in log order.
 */
export interface StateMachine {
  /**
   * Asked for entries with administrative commands, once everything before the entry is applied. Entries of
   * other groups may have to come first. Absent: 'any'.
   */
  readiness?(commands: readonly Command[]): Readiness;
  /**
   * The engine keys that apply() will read for these commands (compare-and-swap); null: none. `isWhole`: only
   * those of whose values it needs more than the first valueHeadBytes.
   */
  keysToRead(commands: readonly Command[], isWhole?: boolean): readonly Buffer[] | null;
  /**
   * Applies one entry's commands: adds engine operations (data, sessions, and the replica record with
   * index and term as the new applied position) to ctx.batch and returns one result per command.
   * Called with no commands for empty entries, which still move the applied position.
   */
  apply(index: number, term: number, commands: readonly Command[], ctx: ApplyContext): readonly unknown[];
  /** False refuses a committed membership change, perhaps for its epoch. Every replica skips it alike. */
  acceptConfChange(change: ConfChange): boolean;
  /** The change took effect: record `confState`, the new configuration, with the applied position. */
  applyConfChange(
    index: number,
    term: number,
    change: ConfChange | null,
    confState: ConfState,
    ctx: ApplyContext,
  ): unknown;
  /**
   * Called once per batch, when the host closes it, after the last entry of this group in it. For records
   * that need one write per batch and not one per entry: sessions and the applied position.
   */
  finishBatch(ctx: ApplyContext): void;
  /** Returns the stamp for an entry that this replica proposes now. Absent: the host's wall clock. */
  stamp?(): EntryStamp;
  /** Host id of a replica; 0 if not known. */
  hostOf(replicaId: number): number;
  /** The group hibernates: frees memory that is quickly filled again. Ten thousand groups do this. */
  trim?(): void;
  /** The version of snapshots that installSnapshot() reads. The host accepts no others. */
  readonly snapshotFormatVersion: number;
  /** Opens a consistent copy of everything that is applied. Its memory is bounded, whatever its size. */
  openSnapshot(): Promise<StateSnapshot>;
  /**
   * Replaces everything by a snapshot that is completely staged on disk. A crash at any point leaves one of
   * three: the old state, the new state, or a record that makes the store install the same staged file again
   * at its next start. Resolves when it is synced.
   */
  installSnapshot(meta: SnapshotMeta, descriptor: Buffer, staged: StagedSnapshot): Promise<void>;
  /** Leadership changed; leaderId 0: none. For reports. */
  leaderChanged(leaderId: number, term: number, isLeader: boolean): void;
}

export interface ApplyContext {
  readonly batch: EngineBatch;
  /** What the leader stamped on the entry. */
  readonly stamp: EntryStamp;
  /** The value of a key from keysToRead, with all that is in `batch` so far. Null: there is none. */
  read(key: Buffer): Buffer | null;
  /** Runs effects in order, once the engine was given the batch. For instance: make the peer of a split. */
  after(effect: () => void): void;
}

export interface StateSnapshot {
  readonly meta: SnapshotMeta;
  readonly descriptor: Buffer;
  readonly formatVersion: number;
  next(): Promise<Buffer | null>;
  close(): Promise<void>;
}

/**
 * A staged file. After a crash during the installation the store opens it again with openStagedSnapshot() of
 * staging.ts. The host unlinks the file once installSnapshot() has resolved. At its start the store clears
 * the directory.
 */
export interface StagedSnapshot {
  readonly path: string;
  read(): AsyncIterable<Buffer>;
}

/** A completely staged snapshot, with the message by which the core decides whether it wants it. */
export interface StagedForInstall {
  readonly head: SnapshotHeadInfo;
  readonly staged: StagedSnapshot;
}

/** Exchanges clock samples with the other hosts. The samples travel in the heartbeats. */
export interface ClockExchange {
  sample(toHost: number): ClockSample;
  /** `sample` is undefined if the other host sends none. */
  receive(fromHost: number, sample: ClockSample | undefined): void;
}

/** What the host asks of the server around it. */
export interface HostCallbacks {
  readonly clock?: ClockExchange;
  /**
   * A MsgApp, MsgHeartbeat or MsgSnap came for a group that is not here, or for a newer replica than the one
   * here, which then was removed from the group while this host was away. The store may remove that one and
   * add an uninitialized group. One that is added in this call gets the message; otherwise it comes again.
   */
  unknownGroup(fromHost: number, groupId: number, message: Message): void;
  /**
   * Asked when a snapshot is offered, with each of its chunks, and again right before the group gets it.
   * `stagedBytes`: what has come of it, and of earlier ones that are not installed yet; 0: an offer. False
   * refuses it, because its range overlaps another replica here or the disk has no room. It must come again
   * later. Absent: accepted.
   */
  acceptSnapshot?(groupId: number, head: SnapshotHeadInfo, stagedBytes: number): boolean;
  /**
   * A message asks for a vote for a replica that is not in the group's configuration here, or whose group is
   * not here. The returned epoch goes back to its host in a gone notice. Null: no notice is sent.
   */
  stranger?(groupId: number, message: Message): { readonly confVer: number; readonly version: number } | null;
  /** Another host says that our replica is no longer a member. */
  gone(groupId: number, replicaId: number, confVer: number, version: number): void;
  /** A replica lost data and was stopped: replace it, never start it again. Its log stays until dropped. */
  dataLost?(groupId: number, replicaId: number): void;
  /** A request that another host passed on. */
  forwarded(fromHost: number, payload: Buffer): Promise<Buffer>;
  /** The disk or the engine failed: acknowledge nothing more, and end the process. */
  fatal(error: Error): void;
}

/** The counters that stats() reports. They start when the host is made. */
export const noCounts = {
  turns: 0,
  proposals: 0,
  entriesProposed: 0,
  /** Committed entries that were handed over to be applied here. */
  entriesCommitted: 0,
  entriesApplied: 0,
  applyBatches: 0,
  readRounds: 0,
  reads: 0,
  /** Reads whose index a lease confirmed, without a message. */
  readsByLease: 0,
  /** Reads whose index a round of heartbeats confirmed, also those of followers, which ask their leader. */
  readsByRound: 0,
  electionsStarted: 0,
  snapshotsSent: 0,
  snapshotsReceived: 0,
  beatsSent: 0,
  /** Compact records written. */
  compactions: 0,
  /** Messages dropped because there was no host, no connection, or no room on the disk. */
  messagesDropped: 0,
  /** How often the disk stalled. */
  diskStalls: 0,
  /** Leaderships offered to other hosts because the disk stalled or was full. */
  handovers: 0,
  /** How often a replica here went to sleep, and how often one woke. */
  hibernations: 0,
  wakes: 0,
};

export type Counters = typeof noCounts;

export interface MultiRaftStats extends Counters {
  readonly groups: number;
  /** Groups whose replica here does not tick. */
  readonly hibernating: number;
  /** How often a stall of the event loop or a step of a clock ended the leases of this host. */
  readonly leaseStalls: number;
  /** The age of the oldest write that is not on disk yet, milliseconds; 0: there is none. */
  readonly syncAgeMs: number;
  /** The disk has not synced for so long that this host gives its leaderships away and accepts none. */
  readonly diskStalled: boolean;
}
