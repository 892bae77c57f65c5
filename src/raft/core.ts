import { assert, must } from '../base/assert.js';
import { appendCompact } from '../base/short_list.js';
import type { RaftSettings, ReplicaStart } from './config.js';
import { isVoter, normalConfState } from './confchange/conf_state.js';
import { CoreLog } from './log/core_log.js';
import { MsgType, newMessage, none, type ConfState, type Message } from './message.js';
import type { ReadRounds } from './reads/read_rounds.js';
import type { ReadState, Role, StepResult } from './ready.js';
import type { RaftStorage } from './storage.js';
import type { PeerTable } from './tracker/peer_table.js';

/** Leader-only state. It is created on election and dropped when the leader steps down. */
export interface Leadership {
  readonly peers: PeerTable;
  readonly reads: ReadRounds;
  /** The index of the first entry that this leader appended. */
  readonly firstOwnIndex: number;
  /** Whether an entry of this term is committed. Until then, the commit index may be stale (Raft §8). */
  ownTermCommitted: boolean;
  /** The target of the leadership transfer in progress, or `none`. */
  transferee: number;
  /**
   * Whether MsgTimeoutNow was sent. Its target may campaign at any time, so leases are disabled for the rest
   * of the term.
   */
  timeoutNowSent: boolean;
  /** A membership change may be pending while the applied index is below this index. */
  pendingConfIndex: number;
  /** Payload bytes of this leader's entries that have not yet been delivered as committed. */
  uncommittedBytes: number;
  /** Whether proposed entries are waiting to be sent. See RaftSettings.eager. */
  appendsDue: boolean;
}

/** The complete state of one Raft peer. The functions that operate on it are listed in index.ts. */
export class Core {
  // The fields that every tick reads come first, so that ticking an idle replica loads one cache line.
  leadership: Leadership | null = null;
  /** Ticks since this replica started. Used to time leases and forwarded reads. */
  ticks = 0;
  /**
   * Ticks since the last message from the leader, granted vote or role change. On a leader, ticks since the
   * last CheckQuorum.
   */
  electionElapsed = 0;
  electionTimeout = 0;
  /** The reads forwarded to the leader, oldest first, with the tick of each request. Null if empty. */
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
   * While a snapshot is being stored, the configuration that the state machine has reached. Entries that
   * precede the snapshot may still be applied during that time, and the snapshot's configuration already
   * includes their membership changes.
   */
  supersededConf: ConfState | null = null;
  /** True while the host installs a snapshot that leaves the log as it is (roles/lost_state.ts). */
  isRegainingState = false;
  /** The votes that a candidate or pre-candidate has received. Null in other roles. */
  votes: Map<number, boolean> | null = null;
  electionPriority: number;
  readonly candidacy: ReplicaStart['candidacy'];
  readonly catchUp: ReplicaStart['catchUp'];
  /** When this replica last heard from a leader of any term, in lease time. Leader leases depend on it. */
  leaderContactAt: number;

  readStates: ReadState[] = [];
  /** Messages that can be sent immediately. */
  outbox: Message[] = [];
  /** Messages that can be sent only after all pending writes are durable. */
  deferred: Message[] = [];

  constructor(config: RaftSettings, start: ReplicaStart, storage: RaftStorage) {
    const { hardState, confState } = storage.initialState();
    this.config = config;
    this.id = start.id;
    this.conf = normalConfState(confState);
    this.log = new CoreLog(storage, config.maxCommittedSizePerReady, !config.asyncStorageWrites);
    this.term = hardState?.term ?? 0;
    this.vote = hardState?.vote ?? none;
    // The state machine may be ahead of the last hard state on disk. Applied entries are always committed.
    this.log.startAt(Math.max(hardState?.commit ?? 0, start.applied), start.applied);
    // This replica may have promised a leader not to vote before it restarted, and must keep that promise.
    this.leaderContactAt = this.term > 0 ? 0 : -config.electionTick;
    // Heartbeat responses do not wait for the term to be durable, so term 0 does not prove that this replica
    // never heard from a leader.
    if (config.leaseClock !== undefined) this.leaderContactAt = start.promisedAtMs ?? config.leaseClock.stampMs;
    this.electionPriority = start.electionPriority ?? 0;
    this.candidacy = start.candidacy;
    this.catchUp = start.catchUp;
    this.drawElectionTimeout();
  }

  /** Randomizes the timeout. Called on each role change, so split votes do not repeat (Raft §5.2; INV-14). */
  drawElectionTimeout(): void {
    const { electionTick, random } = this.config;
    this.electionTimeout = electionTick * (1 + this.electionPriority) + Math.floor(random() * electionTick);
  }

  /** Returns the current lease time: the lease clock's time if there is one, otherwise the tick count. */
  leaseStamp(): number {
    return this.config.leaseClock?.stampMs ?? this.ticks;
  }

  /** Returns true if this replica may campaign: it is a voter and has no pending snapshot (INV-4). */
  isPromotable(): boolean {
    return isVoter(this.conf, this.id) && this.log.pendingSnapshot === null && !this.isRegainingState;
  }

  /** Returns the leader state. Must be called only on a leader. */
  leading(): Leadership {
    return must(this.leadership, 'leadership');
  }

  /** Creates a message with the current term. */
  message(type: MsgType, to: number, context = 0): Message {
    const m = newMessage(type, this.id, to);
    m.term = this.term;
    m.context = context;
    return m;
  }

  send(m: Message): void {
    assert(m.to !== this.id, 'raft: only responses that wait for a sync are self-addressed');
    assert(m.to !== none, 'raft: a message has a receiver');
    this.outbox = appendCompact(this.outbox, m);
  }

  /** Sends `m` after all pending writes are durable (INV-20, INV-8). It may be addressed to this replica. */
  sendWhenDurable(m: Message): void {
    this.deferred = appendCompact(this.deferred, m);
  }

  /** Acknowledges all entries up to index, once they are durable (INV-20). */
  acknowledge(to: number, index: number, session: number, commit = 0): void {
    if (!this.config.eager && index > 0) {
      const last = this.deferred[this.deferred.length - 1];
      // Both acknowledgements wait for the same sync, and the higher index implies the lower one.
      if (last !== undefined && isAck(last) && last.to === to && last.term === this.term && last.context === session) {
        last.index = Math.max(last.index, index);
        last.commit = Math.max(last.commit, commit);
        return;
      }
    }
    const m = this.message(MsgType.MsgAppResp, to, session);
    m.commit = commit;
    m.index = index;
    this.deferred = appendCompact(this.deferred, m);
  }
}

function isAck(m: Message): boolean {
  return m.type === MsgType.MsgAppResp && !m.reject && m.index > 0;
}

/** A handler of one message type in one role. */
export type Handler = (core: Core, m: Message) => StepResult;

export const stepOk: StepResult = Object.freeze({ ok: true });
export const stepDropped: StepResult = Object.freeze({ ok: false, reason: 'dropped' });
