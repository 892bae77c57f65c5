import { crc32 } from 'node:zlib';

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
/** The tag of sessions whose caller was not a known user. */
const unownedTag = 0;
/** The tag of server sessions, which carry the writes of Redis and Deno KV clients. No user has this tag. */
const serverTag = ownerTags - 1;
/** The user number that represents a server. */
export const serverNumber = -1;

/**
 * A client can connect with a certificate before its user is created, and keeps its session when access
 * control is enabled. That user has no number yet, so the session is reserved for a hash of the certificate's
 * name:
 *
 *     reservedFrom + (id * nameHashes + hash of the name) * ownerTags + unownedTag
 *
 * Stores of earlier releases see an ordinary session without an owner.
 */
const reservedFrom = 2 ** 52;
const nameHashes = 1_024;

export type SessionKind = 'plain' | 'reserved';

/** The number of ids of each kind. Once the reserved ones are used up, sessions are no longer reserved. */
export const sessionIdCounts: Readonly<Record<SessionKind, number>> = {
  plain: reservedFrom / ownerTags,
  reserved: reservedFrom / (nameHashes * ownerTags),
};

/** Returns the kind of session that a caller gets. */
export function sessionKindFor(userNumber: number, userName: string): SessionKind {
  return userNumber === 0 && userName !== '' ? 'reserved' : 'plain';
}

/** `userName` is the name in the caller's credentials, or empty if it has none. */
export function sessionIdFor(id: number, userNumber: number, userName = ''): number {
  if (sessionKindFor(userNumber, userName) === 'reserved' && id < sessionIdCounts.reserved) {
    return reservedFrom + (id * nameHashes + hashName(userName)) * ownerTags + unownedTag;
  }
  // From an id of 2^42, an unowned session looks reserved, which only restricts who may use it.
  return id * ownerTags + tagForUser(userNumber);
}

/** Any user may use a session that has no owner and is not reserved. */
export function mayUseSession(
  sessionId: number,
  { user, userNumber }: { readonly user: string; readonly userNumber: number },
): boolean {
  if (ownerTag(sessionId) !== unownedTag) return isSessionOwner(sessionId, userNumber);
  return sessionId < reservedFrom || (sessionId / ownerTags) % nameHashes === hashName(user);
}

function hashName(name: string): number {
  return crc32(name) % nameHashes;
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
