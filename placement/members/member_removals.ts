import { failedPrecondition, type TypedError } from '../../src/model/wire_errors.js';
import type { ClusterView } from '../view/cluster_view.js';
import { storesNamedMax } from '../limits.js';
import type { PlacementCommand } from '../state/commands.js';
import type { MemberRecord } from '../state/tables/member_table.js';
import { TypedFailure } from '../typed_failure.js';
import { shortenList } from '../list_text.js';

/**
 * Removes placement members on the leader. A member may be removed only when every store knows a remaining
 * voter.
 *
 * The stores' member lists are not in the log, so two concurrent removals could each rely on the other's
 * member. A member whose removal has been proposed therefore does not count as remaining.
 */
export class MemberRemovals {
  readonly #view: ClusterView;
  readonly #propose: (command: PlacementCommand) => Promise<number>;
  /** Members whose removal is in flight, with one element per proposal. */
  readonly #proposed: number[] = [];

  constructor(view: ClusterView, propose: (command: PlacementCommand) => Promise<number>) {
    this.#view = view;
    this.#propose = propose;
  }

  /**
   * With `force`, removes the member even if some stores know no other voter.
   * @throws TypedFailure, for example STORES_NOT_TOLD
   */
  async remove(memberId: number, { voters, force }: { voters: readonly number[]; force: boolean }): Promise<void> {
    const rejection = force ? null : this.#checkRemoval(memberId, voters);
    if (rejection !== null) throw new TypedFailure(rejection);
    this.#proposed.push(memberId);
    try {
      await this.#propose({ kind: 'removeMember', memberId });
    } finally {
      this.#proposed.splice(this.#proposed.indexOf(memberId), 1);
    }
  }

  #checkRemoval(memberId: number, voters: readonly number[]): TypedError | null {
    const { members } = this.#view.state;
    // Skip the check if the member is already leaving, or if the state will reject the removal anyway.
    if (members.get(memberId)?.leaving !== false || members.checkRemoval(memberId) !== null) return null;
    const isRemaining = (member: MemberRecord): boolean =>
      !member.leaving && member.memberId !== memberId && !this.#proposed.includes(member.memberId);
    const uninformed = uninformedStores(
      this.#view,
      members
        .all()
        .filter((member) => isRemaining(member) && member.address !== '' && voters.includes(member.memberId)),
    );
    return uninformed.length === 0 ? null : storesNotNotified(memberId, uninformed);
  }
}

function storesNotNotified(memberId: number, storeIds: readonly number[]): TypedError {
  const message =
    `placement member ${memberId} cannot be removed until these ` +
    `stores know the address of a remaining voter: ${shortenList(storeIds, storesNamedMax)}`;
  return failedPrecondition('STORES_NOT_TOLD', message, storeIds);
}

type View = Pick<ClusterView, 'state' | 'report' | 'isDown'>;

/**
 * Returns the stores that, according to their reports, know none of these placement members. If such a store
 * were partitioned now and the members it knows were removed, it could find placement only through its
 * configuration.
 *
 * - A store reports the version of its member list in its heartbeats. The last report counts even while the
 *   store is disconnected, because a store keeps its list across partitions and restarts.
 * - A store that has not reported to this leader yet is assumed to know no members.
 * - Tombstones and stores that have not reported for `store_down_ms` are ignored, because their replicas are
 *   rebuilt elsewhere.
 *
 * Clients are not considered. This function is pure.
 */
export function uninformedStores(view: View, members: readonly MemberRecord[]): number[] {
  const { state } = view;
  const listedFrom = Math.min(...members.map((member) => member.listedFrom));
  const isNotified = (storeId: number): boolean => (view.report(storeId)?.membersVersion ?? -1) >= listedFrom;
  const ids = Array.from(state.stores.all(), ({ storeId }) => storeId);
  return ids.filter((storeId) => !view.isDown(storeId) && !isNotified(storeId));
}
