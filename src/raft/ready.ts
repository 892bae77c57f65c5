import type { LogEntry, HardState, Message, SnapshotMeta } from './message.js';

export type Role = 'follower' | 'preCandidate' | 'candidate' | 'leader';

/** The result of one readIndex(context) call. */
export interface ReadState {
  /** The index that the state machine must apply before the read, or -1 if the read failed and can be retried. */
  readonly index: number;
  readonly context: number;
}

/** `index` of a read that could not be served. */
export const readFailedIndex = -1;

/** Identifies what a write makes durable. The host passes it to RawNode.storedTo(). */
export interface StoredPosition {
  readonly term: number;
  /** The index of the last entry in the write, or 0 if there is none. `logTerm` is that entry's term. */
  readonly index: number;
  readonly logTerm: number;
  readonly snapshot: SnapshotMeta | null;
}

/**
 * A batch of work for the host:
 *
 * - Send `messages`, before or during the write.
 * - Write `hardState`, `entries` and `snapshot`, in Ready order. Once they are durable, send or step
 *   `messagesAfterSync` and call storedTo(mark).
 * - Apply `committedEntries`, in Ready order, and call appliedTo().
 *
 * The host may call ready() again before this work is done. Writing and applying proceed independently.
 */
export interface Ready {
  /** Null if unchanged since the last Ready. */
  readonly hardState: HardState | null;
  readonly entries: readonly LogEntry[];
  readonly snapshot: SnapshotMeta | null;
  /** Null if there is nothing to report to storedTo(). */
  readonly mark: StoredPosition | null;
  readonly committedEntries: readonly LogEntry[];
  readonly readStates: readonly ReadState[];
  /** Messages that can be sent immediately. */
  readonly messages: readonly Message[];
  /** Messages that wait for this write and all earlier ones (INV-20). The host steps self-addressed ones. */
  readonly messagesAfterSync: readonly Message[];
}

/**
 * Why a proposal was rejected:
 *
 * - `notLeader`: no leader is known, or forwarding is disabled.
 * - `notMember`: the leader was removed from the group.
 * - `transferring`: a leadership transfer is in progress.
 * - `busy`: too many bytes are uncommitted.
 */
export type ProposalRejection = 'notLeader' | 'notMember' | 'transferring' | 'busy';

/** On success, the entry's index and term. Both are 0 if the proposal was forwarded to the leader. */
export type ProposeResult =
  | { readonly ok: true; readonly index: number; readonly term: number }
  | { readonly ok: false; readonly reason: ProposalRejection };

/**
 * `peerNotFound` is a response from a non-member, `localMessage` is a type that is never sent over the
 * network, and `dropped` is a rejected message such as a proposal.
 */
export type StepResult =
  { readonly ok: true } | { readonly ok: false; readonly reason: 'peerNotFound' | 'localMessage' | 'dropped' };
