import { assert } from '../base/assert.js';

/**
 * The number of distinct owner tags. A session id contains a tag that identifies the user who owns the
 * session. Stores deduplicate writes by session id, and transaction ids include it. A user who could use
 * another user's session id could therefore have that user's writes dropped as duplicates, or commit that
 * user's transactions.
 *
 * With more users than tags, some users share a tag and are not protected from each other. More tags would
 * make the ids larger and therefore more expensive.
 */
const ownerTags = 1_024;
/** The tag of sessions without an owner. Any caller may use these sessions. */
const unownedTag = 0;
/** The tag of server sessions, which carry the writes of Redis and Deno KV clients. No user has this tag. */
const serverTag = ownerTags - 1;
/** The user number that represents a server. */
export const serverNumber = -1;

export function sessionIdFor(id: number, userNumber: number): number {
  const sessionId = id * ownerTags + tagForUser(userNumber);
  assert(Number.isSafeInteger(sessionId), 'ids of sessions stay below 2^53');
  return sessionId;
}

export function mayUseSession(sessionId: number, userNumber: number): boolean {
  return ownerTag(sessionId) === unownedTag || isSessionOwner(sessionId, userNumber);
}

/**
 * Returns whether the user owns the session. It is false for unowned sessions and unknown or deleted users.
 */
export function isSessionOwner(sessionId: number, userNumber: number): boolean {
  return userNumber !== 0 && ownerTag(sessionId) === tagForUser(userNumber);
}

/** Returns the owner tag of a session. All sessions of one user have the same tag. */
export function ownerTag(sessionId: number): number {
  return sessionId % ownerTags;
}

/** Maps a user number to its tag. User numbers start at 1, and 0 means no user. */
function tagForUser(userNumber: number): number {
  if (userNumber === serverNumber) return serverTag;
  return userNumber === 0 ? unownedTag : 1 + (userNumber % (serverTag - 1));
}
