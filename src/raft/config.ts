import { assert } from '../base/assert.js';
import { electionPriorityMax } from './limits.js';
import type { Progress } from './tracker/progress.js';

/**
 * With `safe`, each batch of reads needs a round of heartbeats. With `leaseBased`, no round is needed while
 * the leader holds a lease.
 */
export type ReadOnlyOption = 'safe' | 'leaseBased';

/**
 * The clock for leader leases, in monotonic milliseconds of this process. A lease relies on a promise: a
 * voter that has heard from a leader grants no vote for `promiseMs`.
 */
export interface LeaseClock {
  /**
   * The cached time of the current turn, tick or coalesced heartbeat. It is never later than the real time,
   * and never earlier than the arrival of the message being stepped. It timestamps both the heartbeat rounds
   * that a leader sends and the promises that a follower makes.
   */
  readonly stampMs: number;
  /** How long a voter grants no vote after hearing from a leader, even if that leader fails. */
  readonly promiseMs: number;
  /** When this process last heard from any host whose leaders use leases. Later messages need no promise. */
  readonly promisedAtMs: number;
  /** Returns true while the lease from a round sent at `sentMs` is valid. Uses a fresh clock reading. */
  covers(sentMs: number): boolean;
}

/** The initial state of one replica. It is read only once. */
export interface ReplicaStart {
  /** The replica id, which must be positive. */
  readonly id: number;
  /** The applied index of the state machine. Entries up to this index are not delivered again. */
  readonly applied: number;
  /**
   * The latest time at which this replica may have heard from a leader, in this process or an earlier one.
   * Used only with a lease clock. The default is the current time, which is safe for a restarted replica.
   */
  readonly promisedAtMs?: number;
  /**
   * The number of extra election timeouts to wait before campaigning (default 0). It does not affect safety
   * (INV-14).
   */
  readonly electionPriority?: number;
  /**
   * Consulted once the election timeout has passed. It extends the timeout by the ticks that it returns,
   * up to electionPriorityMax election timeouts (INV-14).
   */
  readonly candidacy?: { delayTicks(): number };
  /**
   * With this, a leader leaves a member's backlog to its host: the committed entries that it has not sent yet. It
   * reports the member whenever it would have sent them, and the host later calls RawNode.sendBacklog().
   */
  readonly catchUp?: { fellBehind(member: Progress): void };
}

/** Raft settings. Replicas with the same settings share one object. */
export interface RaftSettings {
  /** Ticks without a leader before a campaign. The timeout is randomized in [this, 2 * this - 1]. */
  readonly electionTick: number;
  /** Ticks between heartbeats. Must be less than `electionTick`. */
  readonly heartbeatTick: number;
  /** The maximum bytes of entries in one MsgApp. A larger entry is sent alone. */
  readonly maxSizePerMsg: number;
  /** The maximum bytes of committed entries that are delivered but not yet applied. */
  readonly maxCommittedSizePerReady: number;
  /** The maximum number of appends in flight to one follower. */
  readonly maxInflightMsgs: number;
  /** The maximum bytes of entries in flight to one follower. */
  readonly maxInflightBytes: number;
  /** A leader rejects proposals that would raise its uncommitted payload bytes above this limit. */
  readonly maxUncommittedEntriesSize: number;
  /** Enables PreVote: a candidate collects pre-votes before it increments its term (thesis §9.6). */
  readonly preVote: boolean;
  /**
   * Enables CheckQuorum: a leader without an active quorum steps down, and a replica with an active leader
   * ignores vote requests (thesis §6.2, §4.2.3).
   */
  readonly checkQuorum: boolean;
  /** Lets the work of several Readys overlap. A committed entry then waits until it is durable (INV-16). */
  readonly asyncStorageWrites: boolean;
  /** For conformance tests only: requests votes before the term is durable. See mustSyncBeforeVoteRequests(). */
  readonly earlyVoteRequests?: boolean;
  /** Makes a leader step down when a membership change removes or demotes it. */
  readonly stepDownOnRemoval: boolean;
  /** For tests only: appends membership changes even if they are invalid for the current configuration. */
  readonly disableConfChangeValidation: boolean;
  /** Makes a follower reject proposals instead of forwarding them to its leader. */
  readonly disableProposalForwarding: boolean;
  readonly readOnlyOption: ReadOnlyOption;
  /**
   * A leader suspects the loss of an append after this many heartbeat responses without progress. The default is 1.
   * These responses overtake the acknowledgements that wait for a sync.
   */
  readonly heartbeatsBeforeProbe?: number;
  /** The clock for leases. By default leases use ticks, which is safe only if ticks are never delayed. */
  readonly leaseClock?: LeaseClock;
  /** Returns a number in [0, 1). This is the core's only source of randomness. */
  readonly random: () => number;
  /**
   * If true, every message is sent immediately, as the conformance tests expect. If false, messages are
   * batched, which suits a store with many groups. The same entries commit in both modes. With batching:
   *
   * - ready() creates one append for all proposals since the previous call.
   * - The commit index is piggybacked on the next append or heartbeat. Only the commit of a membership change
   *   is sent immediately, because a removed replica receives no later messages.
   * - If several acknowledgements to one leader wait for the same sync, only the highest is sent.
   */
  readonly eager: boolean;
}

/** The modes in which every store and placement member runs the core. Its unit tests default to them. */
export const productionModes = {
  preVote: true,
  checkQuorum: true,
  asyncStorageWrites: true,
  stepDownOnRemoval: true,
  disableConfChangeValidation: false,
  // A proposal's outcome is delivered only where it was proposed, so whole requests are forwarded instead.
  disableProposalForwarding: true,
  eager: false,
} as const satisfies Partial<RaftSettings>;

/** Throws AssertionError when the settings contradict each other. */
export function checkConfig(c: RaftSettings, start: ReplicaStart): void {
  assert(Number.isSafeInteger(start.id) && start.id > 0, 'raft: id is a positive integer');
  assert(c.heartbeatTick > 0, 'raft: heartbeatTick is above 0');
  assert(c.electionTick > c.heartbeatTick, 'raft: electionTick is above heartbeatTick');
  assert(c.maxSizePerMsg >= 0, 'raft: maxSizePerMsg is not negative');
  assert(c.maxCommittedSizePerReady > 0, 'raft: maxCommittedSizePerReady is above 0');
  assert(c.maxInflightMsgs > 0, 'raft: maxInflightMsgs is above 0');
  assert(c.maxInflightBytes >= c.maxSizePerMsg, 'raft: one append fits the window');
  assert(c.maxUncommittedEntriesSize > 0, 'raft: maxUncommittedEntriesSize is above 0');
  const { electionPriority: priority = 0 } = start;
  // The priority is bounded so that every voter eventually campaigns (INV-14).
  const isPriority = Number.isInteger(priority) && priority >= 0 && priority <= electionPriorityMax;
  assert(isPriority, 'raft: the election priority is an integer from 0 to electionPriorityMax');
  assert(start.applied >= 0, 'raft: applied is not negative');
  assert(c.readOnlyOption === 'safe' || c.checkQuorum, 'raft: lease-based reads require CheckQuorum');
}
