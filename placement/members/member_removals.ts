import { failedPrecondition, type TypedError } from '../../src/base/wire_errors.js';
import type { ClusterView } from '../view/cluster_view.js';
import { storesNamedMax } from '../limits.js';
import type { PlacementCommand } from '../state/commands.js';
import type { MemberRecord } from '../state/member_table.js';
import { TypedFailure } from '../typed_failure.js';

/**
 * Removes placement members at the leader. A member may go only when every store knows a voter that stays.
 *
 * What stores know is not in the log. Two removals at the same time could each rely on the other's member. So
 * a member whose removal was proposed does not count as one that stays.
 */
export class MemberRemovals {
  private readonly view: ClusterView;
  private readonly propose: (command: PlacementCommand) => Promise<number>;
  /** Members whose removal is proposed, once per proposal. */
  private readonly proposed: number[] = [];

  constructor(view: ClusterView, propose: (command: PlacementCommand) => Promise<number>) {
    this.view = view;
    this.propose = propose;
  }

  /** force: even if some stores know no other voter. @throws TypedFailure, STORES_NOT_TOLD among others */
  async remove(memberId: number, { voters, force }: { voters: readonly number[]; force: boolean }): Promise<void> {
    const refusal = force ? null : this.refusal(memberId, voters);
    if (refusal !== null) throw new TypedFailure(refusal);
    this.proposed.push(memberId);
    try {
      await this.propose({ kind: 'removeMember', memberId });
    } finally {
      this.proposed.splice(this.proposed.indexOf(memberId), 1);
    }
  }

  private refusal(memberId: number, voters: readonly number[]): TypedError | null {
    const { members } = this.view.state;
    // The member is already leaving, or the state refuses the removal for a reason of its own.
    if (members.get(memberId)?.leaving !== false || members.checkRemoval(memberId) !== null) return null;
    const stays = (member: MemberRecord): boolean =>
      !member.leaving && member.memberId !== memberId && !this.proposed.includes(member.memberId);
    const uninformed = uninformedStores(
      this.view,
      members.all().filter((member) => stays(member) && voters.includes(member.memberId)),
    );
    return uninformed.length === 0 ? null : storesNotTold(memberId, uninformed);
  }
}

function storesNotTold(memberId: number, storeIds: readonly number[]): TypedError {
  const named = storeIds.slice(0, storesNamedMax).join(', ');
  const more = storeIds.length > storesNamedMax ? ` and ${storeIds.length - storesNamedMax} more` : '';
  const message = `placement member ${memberId} cannot be removed until these stores know the address of a remaining voter: ${named}${more}`;
  return failedPrecondition('STORES_NOT_TOLD', message, storeIds);
}

type View = Pick<ClusterView, 'state' | 'report' | 'isDown'>;

/**
 * The stores that know none of these placement members, as far as this leader has heard. If such a store were
 * cut off now, and knew only removed members, it could find placement only through its configuration.
 *
 * - In its heartbeats a store reports the version of its member list. The last report counts, even while the
 *   store is silent: a store that is cut off or restarts still has its list.
 * - A store that has not reported to this leader yet counts as knowing nothing.
 * - Tombstones, and stores that are silent for `store_down_ms`, are not waited for: their replicas are
 *   rebuilt elsewhere.
 *
 * Clients are not asked. Pure.
 */
export function uninformedStores(view: View, members: readonly MemberRecord[]): number[] {
  const { state } = view;
  const listedFrom = Math.min(...members.map((member) => member.listedFrom));
  const isTold = (storeId: number): boolean => (view.report(storeId)?.membersVersion ?? -1) >= listedFrom;
  const ids = Array.from(state.stores.all(), ({ storeId }) => storeId);
  return ids.filter((storeId) => !view.isDown(storeId) && !isTold(storeId));
}
