import { sessionIdFor } from '../../src/access/session_owner.js';
import { permissionDenied, requirements } from '../../src/model/wire_errors.js';
import type { PlacementMember } from '../group/placement_member.js';
import { lowestSessionId } from '../state/user_sessions.js';
import { TypedFailure } from '../typed_failure.js';
import type { KnownCaller } from '../calls/call_guard.js';

/**
 * Allocates the id of a client's session. The stores would drop the writes of a second client with that id as
 * duplicates. A counter alone cannot prevent this, because a client can outlive a restore that no server
 * notices. The counter therefore never stays behind the clock, which a restore does not take back.
 * @throws TypedFailure
 */
export async function allocateSession(
  { proposer, options }: PlacementMember,
  { userNumber, author, admission }: KnownCaller,
): Promise<number> {
  // A certificate without a user can do nothing, and must not fill the list of expected users.
  if (admission.permissions?.userNumber === 0)
    throw new TypedFailure(permissionDenied(author.user, requirements.user, 0));
  const wallMs = options.runtime.wallMs();
  if (author.user !== '') return proposer.propose({ kind: 'allocateUserSession', user: author.user, wallMs });
  const id = await proposer.propose({
    kind: 'allocateSession',
    sessionKind: 'plain',
    atLeast: lowestSessionId(wallMs),
  });
  return sessionIdFor(id, userNumber);
}
