import { deadlineExceeded, placementUnavailable } from '../../src/model/wire_errors.js';
import type { Proposer } from '../group/proposer.js';
import type { PacedWork } from '../paced_work.js';
import type { ClusterState } from '../state/cluster_state.js';
import { TypedFailure } from '../typed_failure.js';
import type { LeaderWork } from './leader_work.js';

/** The parts of a PlacementMember that work on the leader needs, whether or not a request has started it. */
export interface LeadingMember {
  readonly state: ClusterState;
  readonly proposer: Proposer;
  readonly paced: PacedWork;
  readonly leading: LeaderWork | null;
  leaderAddress(): string;
}

export interface LeaderCall {
  readonly member: LeadingMember;
  readonly work: LeaderWork;
  /** Waits until the condition holds, a deadline passes, or leadership is lost. */
  readonly until: (holds: () => boolean) => Promise<void>;
}

/** The error for a wait that ended early: a deadline, or a change of leader. The work itself continues. */
export function timeoutError({ member, work }: Pick<LeaderCall, 'member' | 'work'>): TypedFailure {
  return new TypedFailure(member.leading === work ? deadlineExceeded() : placementUnavailable(member.leaderAddress()));
}
