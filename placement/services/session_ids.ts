import { sessionIdFor, sessionKindFor } from '../../src/access/session_owner.js';
import type { PlacementMember } from '../group/placement_member.js';
import { lowestSessionId } from '../state/user_sessions.js';
import type { KnownCaller } from './call_guard.js';

/**
 * Allocates the id of a client's session. The stores would drop the writes of a second client with that id as
 * duplicates. A counter alone cannot prevent this, because a client can outlive a restore that no server
 * notices. The counter therefore never stays behind the clock, which a restore does not take back.
 * @throws TypedFailure
 */
export async function allocateSession(
  { proposer, options }: PlacementMember,
  { userNumber, author }: KnownCaller,
): Promise<number> {
  const wallMs = options.runtime.wallMs();
  if (author.user !== '') return proposer.propose({ kind: 'allocateUserSession', user: author.user, wallMs });
  const sessionKind = sessionKindFor(userNumber, author.user);
  const atLeast = lowestSessionId(sessionKind, wallMs);
  const id = await proposer.propose({ kind: 'allocateSession', sessionKind, atLeast });
  return sessionIdFor(id, userNumber, author.user);
}
