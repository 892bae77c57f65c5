import { PeriodicTask } from '../../src/base/periodic_task.js';
import type { Runtime } from '../../src/base/runtime.js';
import type { MemberAddress, MemberList } from '../../src/gen/skerry/v1/members.js';
import { PlacementService } from '../../src/gen/skerry/v1/placement.js';
import { removalCheckMs } from '../limits.js';
import { responseOrNull, type MemberConnections } from './member_connections.js';

export interface RemovalWatchOptions {
  readonly runtime: Runtime;
  readonly connections: MemberConnections;
  readonly ownId: number;
  readonly transportId: number;
  readonly clusterId: () => number;
  /** The members to poll, which are all other members. */
  readonly members: () => readonly MemberAddress[];
  /** True if this member may have been removed: it knows no leader, or is not in the configuration. */
  readonly mayBeRemoved: () => boolean;
  /** Called with the member list of another member. */
  readonly learned: (list: MemberList) => void;
  /** Called instead if that member belongs to another generation of this cluster's group. */
  readonly otherGroup: (list: MemberList) => void;
  /** Called once, when this member has been permanently removed. */
  readonly removed: () => void;
}

/**
 * Detects that this member has been removed. A Raft group sends nothing to removed members, so a member
 * without a leader polls the others. It has been removed if a member list of the same cluster has already
 * allocated its id but no longer contains it.
 *
 * Any other list is also useful in two cases:
 *
 * - This member has no state, and all members with which it was started have been replaced.
 * - This member's state is so old that it does not contain the current leader.
 */
export class RemovalWatch {
  readonly #options: RemovalWatchOptions;
  readonly #checks: PeriodicTask;
  #isStopped = false;

  constructor(options: RemovalWatchOptions) {
    this.#options = options;
    this.#checks = new PeriodicTask(options.runtime, removalCheckMs, () => this.#check());
  }

  close(): void {
    this.#isStopped = true;
    void this.#checks.stop();
  }

  async #check(): Promise<void> {
    const { members, mayBeRemoved } = this.#options;
    if (!mayBeRemoved()) return;
    const responses = await Promise.all(members().map((m) => this.#reportsRemoval(m.memberId)));
    if (this.#isStopped || !responses.includes(true)) return;
    this.close();
    this.#options.removed();
  }

  async #reportsRemoval(memberId: number): Promise<boolean> {
    const { connections, clusterId, ownId } = this.#options;
    const response = await responseOrNull(
      connections.unary(memberId, PlacementService.getClusterInfo, {}, removalCheckMs),
    );
    const list = response?.memberList;
    if (response === null || response.clusterId === 0 || list === undefined || this.#isStopped) return false;
    const isOwnGroup = list.transportId === this.#options.transportId;
    // A founding member that has not stored the cluster id yet can recognize only its own group.
    if (clusterId() === 0 ? !isOwnGroup : response.clusterId !== clusterId()) return false;
    if (!isOwnGroup) {
      this.#options.otherGroup(list);
      return false;
    }
    this.#options.learned(list);
    return list.nextMemberId > ownId && !list.members.some((m) => m.memberId === ownId);
  }
}
