import type { AncestryTracker } from '../../src/consensus/log/ancestry/ancestry_tracker.js';
import type { MemberAddress } from '../../src/gen/skerry/v1/members.js';
import type { MemberPosition } from '../../src/gen/skerry/v1/meta.js';
import { currentRunId } from '../../src/model/ancestry.js';

interface Leader {
  readonly memberId: number;
  readonly ancestry: Pick<AncestryTracker, 'peers' | 'present' | 'reportPosition'>;
}

/**
 * Tells one store how far the logs of the placement members have come, so that the store can expose old
 * copies of their directories (src/model/ancestry.ts). The leader also passes on what it has witnessed of the
 * followers. They have no session with the store, and their copies could otherwise form a majority.
 */
export class MemberPositions {
  readonly #leader: Leader;
  readonly #members: () => readonly MemberAddress[];
  #sent = new Map<number, MemberPosition>();

  constructor(leader: Leader, members: () => readonly MemberAddress[]) {
    this.#leader = leader;
    this.#members = members;
  }

  hasChanged(): boolean {
    return this.#listChanges(this.#readAll()).length > 0;
  }

  /** Returns the positions that have changed since the last call. */
  take(): MemberPosition[] {
    const positions = this.#readAll();
    const changes = this.#listChanges(positions);
    this.#sent = new Map(positions.map((position) => [position.memberId, position]));
    return changes;
  }

  #readAll(): MemberPosition[] {
    const { memberId: ownId, ancestry: tracker } = this.#leader;
    tracker.reportPosition();
    return this.#members().flatMap(({ memberId }) => {
      const ancestry = memberId === ownId ? tracker.present() : tracker.peers.recall(memberId);
      if (ancestry === undefined) return [];
      // Each member checks its own anchors against the store's record (generation_check.ts).
      const lineage = { ...ancestry, anchors: undefined, anchored: undefined, copied: undefined };
      return { memberId, runId: currentRunId(ancestry), sequence: ancestry.sequence, lineage };
    });
  }

  #listChanges(positions: readonly MemberPosition[]): MemberPosition[] {
    return positions.flatMap((position) => {
      const sent = this.#sent.get(position.memberId);
      if (sent?.runId !== position.runId) return position;
      return sent.sequence === position.sequence ? [] : { ...position, lineage: undefined };
    });
  }
}
