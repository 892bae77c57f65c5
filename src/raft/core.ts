import { assert, must } from '../base/assert.js';
import { added } from '../base/short_list.js';
import type { RaftSettings, ReplicaStart } from './config.js';
import { isVoter, normalConfState } from './confchange/conf_state.js';
import { CoreLog } from './log/core_log.js';
import { MsgType, newMessage, none, type ConfState, type Message } from './message.js';
import type { ReadRounds } from './reads/read_rounds.js';
import type { ReadState, Role, StepResult } from './ready.js';
import type { RaftStorage } from './storage.js';
import type { PeerTable } from './tracker/peer_table.js';

/** What only a leader knows; made when it is elected, dropped when it steps down. */
export interface Leadership {
  readonly peers: PeerTable;
  readonly reads: ReadRounds;
  /** Entries from here on are this leader's own. */
  readonly firstOwnIndex: number;
  /** An entry of its own term is committed. Only then is the commit index known to be current (Raft §8). */
  ownTermCommitted: boolean;
  /** The replica that leadership is being handed to, or none. */
  transferee: number;
  /** The target was told to campaign, and may do so at any time: no lease any more in this term. */
  timeoutNowSent: boolean;
  /** A membership change may be unapplied while applied is below this index. */
  pendingConfIndex: number;
  /** Payload bytes of the leader's own entries that were not yet handed out as committed. */
  uncommittedBytes: number;
  /** Entries were proposed for which no append was made yet; see RaftSettings.eager. */
  appendsDue: boolean;
}

/** All state of one Raft peer. The functions around it are grouped by what they are about, see index.ts. */
export class Core {
  // The fields that every tick reads come first: a tick of a replica without work then loads one cache line.
  leadership: Leadership | null = null;
  /** Ticks of this replica since its start: the clock of leases and of forwarded reads. */
  ticks = 0;
  /** Ticks since a leader was heard, a vote granted or the role changed; on a leader since CheckQuorum. */
  electionElapsed = 0;
  electionTimeout = 0;
  /** Reads forwarded to the leader, oldest first, each with the tick in which it was asked; null: none. */
  forwardedReads: { readonly context: number; readonly askedAt: number }[] | null = null;
  heartbeatElapsed = 0;

  readonly config: RaftSettings;
  readonly id: number;
  readonly log: CoreLog;
  term: number;
  vote: number;
  role: Role = 'follower';
  leaderId = none;
  conf: ConfState;
  /**
   * Set while a snapshot is being stored: the configuration that the state machine has reached. Entries from
   * before the snapshot may still be applied meanwhile; the snapshot's configuration already has their
   * membership changes.
   */
  supersededConf: ConfState | null = null;
  /** The answers to a candidate or pre-candidate; null in other roles. */
  votes: Map<number, boolean> | null = null;
  electionPriority: number;
  /** When a leader of any term was last heard, in lease time. A lease-based leader relies on it. */
  leaderHeardAt: number;

  readStates: ReadState[] = [];
  /** Messages that may leave at once. */
  outbox: Message[] = [];
  /** Messages that may leave once everything unpersisted so far is durable. */
  deferred: Message[] = [];

  constructor(config: RaftSettings, start: ReplicaStart, storage: RaftStorage) {
    const { hardState, confState } = storage.initialState();
    this.config = config;
    this.id = start.id;
    this.conf = normalConfState(confState);
    this.log = new CoreLog(storage, config.maxCommittedSizePerReady, !config.asyncStorageWrites);
    this.term = hardState?.term ?? 0;
    this.vote = hardState?.vote ?? none;
    // The state machine may be ahead of the last hard state on disk. What is applied was committed.
    this.log.startAt(Math.max(hardState?.commit ?? 0, start.applied), start.applied);
    // Before its restart this replica may have promised a leader not to vote: keep that promise.
    this.leaderHeardAt = this.term > 0 ? 0 : -config.electionTick;
    // Answers to heartbeats do not wait until the term is durable. So a term of 0 does not prove that no
    // leader was heard.
    if (config.leaseClock !== undefined) this.leaderHeardAt = start.promisedAtMs ?? config.leaseClock.stampMs;
    this.electionPriority = start.electionPriority ?? 0;
    this.drawElectionTimeout();
  }

  /** A new one for each role change, so that split votes do not repeat (Raft §5.2; INV-14). */
  drawElectionTimeout(): void {
    const { electionTick, random } = this.config;
    this.electionTimeout = electionTick * (1 + this.electionPriority) + Math.floor(random() * electionTick);
  }

  /** The present for leases: on their clock, or in own ticks. */
  leaseStamp(): number {
    return this.config.leaseClock?.stampMs ?? this.ticks;
  }

  /** A voter that is not about to have its log replaced (INV-4). A learner never campaigns. */
  isPromotable(): boolean {
    return isVoter(this.conf, this.id) && this.log.pendingSnapshot === null;
  }

  /** For code that runs on leaders only. */
  leading(): Leadership {
    return must(this.leadership, 'leadership');
  }

  /** A message of the current term. */
  message(type: MsgType, to: number, context = 0): Message {
    const m = newMessage(type, this.id, to);
    m.term = this.term;
    m.context = context;
    return m;
  }

  send(m: Message): void {
    assert(m.to !== this.id, 'raft: only responses that wait for a sync are self-addressed');
    assert(m.to !== none, 'raft: a message has a receiver');
    this.outbox = added(this.outbox, m);
  }

  /** Sends it once all that is unpersisted now is durable (INV-20, INV-8), perhaps to this replica. */
  sendWhenDurable(m: Message): void {
    this.deferred = added(this.deferred, m);
  }

  /** Acknowledges all entries up to index, once they are durable (INV-20). */
  acknowledge(to: number, index: number, session: number): void {
    if (!this.config.eager && index > 0) {
      const last = this.deferred[this.deferred.length - 1];
      // Both wait for the same sync, and the higher index says all that the lower one does.
      if (last !== undefined && isAck(last) && last.to === to && last.term === this.term && last.context === session) {
        last.index = Math.max(last.index, index);
        return;
      }
    }
    const m = this.message(MsgType.MsgAppResp, to, session);
    m.index = index;
    this.deferred = added(this.deferred, m);
  }
}

function isAck(m: Message): boolean {
  return m.type === MsgType.MsgAppResp && !m.reject && m.index > 0;
}

/** A handler of one message type in one role. */
export type Handler = (core: Core, m: Message) => StepResult;

export const stepOk: StepResult = Object.freeze({ ok: true });
export const stepDropped: StepResult = Object.freeze({ ok: false, reason: 'dropped' });
