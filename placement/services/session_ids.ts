import { sessionIdCounts, sessionIdFor, type SessionKind, sessionKindFor } from '../../src/access/session_owner.js';
import { uniqueIdsVersion } from '../../src/model/cluster_version.js';
import type { PlacementMember } from '../group/placement_member.js';
import { recoveryCounterIncrements, sessionClockOriginMs, sessionClockStepMs } from '../limits.js';
import type { KnownCaller } from './call_guard.js';

/**
 * Allocates the id of a client's session. The stores would drop the writes of a second client with that id as
 * duplicates. A counter alone cannot prevent this, because a client can outlive a restore that no server
 * notices. The counter therefore never stays behind the clock, which a restore does not take back.
 * @throws TypedFailure
 */
export async function allocateSession(
  { state, proposer, options }: PlacementMember,
  { userNumber, author }: KnownCaller,
): Promise<number> {
  const sessionKind = sessionKindFor(userNumber, author.user);
  const id = await proposer.propose(
    state.clusterVersion.active >= uniqueIdsVersion
      ? { kind: 'allocateSession', sessionKind, atLeast: lowestSessionId(sessionKind, options.runtime.wallMs()) }
      : { kind: 'allocateIds', count: 1 },
  );
  return sessionIdFor(id, userNumber, author.user);
}

export function lowestSessionId(kind: SessionKind, wallMs: number): number {
  const id = Math.floor((wallMs - sessionClockOriginMs) / sessionClockStepMs[kind]);
  // A clock that is decades ahead must not use up the ids.
  return id > 0 && id < sessionIdCounts[kind] - recoveryCounterIncrements.ids ? id : 0;
}
