import type { Runtime, TimerHandle } from '../../src/base/runtime.js';
import type { MemberAddress, MemberList } from '../../src/gen/skerry/v1/members.js';
import { PlacementService } from '../../src/gen/skerry/v1/placement.js';
import { removalCheckMs } from '../limits.js';
import { answerTo, type MemberConnections } from './member_connections.js';

export interface RemovalWatchOptions {
  readonly runtime: Runtime;
  readonly lines: MemberConnections;
  readonly ownId: number;
  readonly clusterId: () => number;
  /** Those to ask: all others. */
  readonly members: () => readonly MemberAddress[];
  /** True when this member may have been removed: it hears no leader, or is not in the configuration. */
  readonly isDoubtful: () => boolean;
  /** Called with another member's list of the members. */
  readonly learned: (list: MemberList) => void;
  /** Called once, when this member was removed for good. */
  readonly removed: () => void;
}

/**
 * Finds out whether this member was removed. A group sends nothing to removed members, so a member that hears
 * no leader asks the others. The proof is a list of the same cluster that has already given out this member's
 * id and does not contain it any more.
 *
 * Any other list is useful, too:
 *
 * - to a member without a state that was started with members which are all gone;
 * - to a member whose state is so old that it does not know the present leader.
 */
export class RemovalWatch {
  private readonly options: RemovalWatchOptions;
  private readonly timer: TimerHandle;
  private asking = false;
  private ended = false;

  constructor(options: RemovalWatchOptions) {
    this.options = options;
    this.timer = options.runtime.every(removalCheckMs, () => this.look());
  }

  close(): void {
    this.ended = true;
    this.timer.cancel();
  }

  private look(): void {
    const { members, isDoubtful, clusterId } = this.options;
    if (this.asking || clusterId() === 0 || !isDoubtful()) return;
    this.asking = true;
    void Promise.all(members().map((m) => this.saysRemoved(m.memberId))).then((answers) => {
      this.asking = false;
      if (this.ended || !answers.includes(true)) return;
      this.close();
      this.options.removed();
    });
  }

  private async saysRemoved(memberId: number): Promise<boolean> {
    const { lines, clusterId, ownId } = this.options;
    const answer = await answerTo(lines.unary(memberId, PlacementService.getClusterInfo, {}, removalCheckMs));
    const list = answer?.memberList;
    if (answer?.clusterId !== clusterId() || list === undefined || this.ended) return false;
    this.options.learned(list);
    return list.nextMemberId > ownId && !list.members.some((m) => m.memberId === ownId);
  }
}
