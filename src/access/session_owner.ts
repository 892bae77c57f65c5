import type { AccessRules, SessionEra, User } from '../gen/skerry/v1/access.js';

/**
 * The number of distinct owner tags. A session id contains a tag that identifies the user who owns the
 * session. Stores deduplicate writes by session id, and transaction ids include it. A user who could use
 * another user's session id could therefore have that user's writes dropped as duplicates, or commit that
 * user's transactions.
 *
 *     id * ownerTags + tag
 *
 * More tags do not fit into 53 bits. The users that share a tag take turns instead:
 * each gets only the ids with its own remainder modulo a stride. The stride doubles as users are created, and
 * the access rules list the id from which each stride applies (an era). A session id thus names its whole
 * user, and neither commands nor session tables need another field.
 */
export const ownerTags = 1_024;
/** The tag of sessions whose caller has no credentials. No user may use them. */
const unownedTag = 0;
/** The tag of server sessions, which carry the writes of Redis and Deno KV clients. No user has this tag. */
const serverTag = ownerTags - 1;
const userTags = serverTag - 1;
/** It separates over a million users, and leaves 2^32 sessions. */
const strideMax = 1_024;
/** The user number that represents a server. */
export const serverNumber = -1;

/**
 * Shards still hold sessions from below cluster version 14 whose ids begin here, and end in a hash of a name
 * (src/migration/access). They must not count as the latest ids of the user with the same tag.
 */
export const oldIdsFrom = 2 ** 52;
export const sessionIdCount = oldIdsFrom / ownerTags;

export function sessionIdFor(id: number, userNumber: number): number {
  return id * ownerTags + tagForUser(userNumber);
}

/** Whether an id has the form of a hashed session. Placement has allocated no other id of that form. */
export function isHashedSession(sessionId: number): boolean {
  return sessionId >= oldIdsFrom && ownerTag(sessionId) !== unownedTag && ownerTag(sessionId) !== serverTag;
}

/** Returns a number for the series of an id. Within a series, placement allocates increasing ids. */
export function findIdSeries(sessionId: number): number {
  return ownerTag(sessionId) + (sessionId >= oldIdsFrom ? ownerTags : 0);
}

/** Returns a number that all sessions of one user have in common. The sessions without an owner have 0. */
export function findSessionOwner(sessionId: number, eras: readonly Omit<SessionEra, 'usersBefore'>[]): number {
  const tag = ownerTag(sessionId);
  if (tag === serverTag) return tag;
  if (sessionId >= oldIdsFrom) return -1 - (sessionId % 2 ** 20);
  if (tag === unownedTag) return tag;
  const id = Math.floor(sessionId / ownerTags);
  return (id % (eras.findLast(({ firstId }) => id >= firstId)?.stride ?? 1)) * ownerTags + tag;
}

/**
 * Returns a stride with space for twice as many users. Otherwise a user could write in future sessions just
 * before they become those of a new user.
 */
export function chooseStride(lastUserNumber: number): number {
  let stride = 1;
  while (stride < strideMax && stride * userTags < 2 * lastUserNumber) stride *= 2;
  return stride;
}

/** Returns the first id from `id` on that is the user's. It is also the user's with any smaller stride. */
export function findOwnId(id: number, userNumber: number, stride: number): number {
  const lap = Math.floor((userNumber - 1) / userTags);
  return id + ((lap + stride - (id % stride)) % stride);
}

/** Whether a user owns a session of an older cluster version, or may at least use it. */
export type OldSessionClaim = 'own' | 'shared' | 'foreign';
export type OldSessionRules = (sessionId: number, user: User, rules: AccessRules) => OldSessionClaim;

export interface SessionUser {
  readonly userNumber: number;
  readonly sessionEras: readonly SessionEra[];
  readonly classifyOldSession: (sessionId: number) => OldSessionClaim;
}

/** The id 0 stands for no session. */
export function mayUseSession(sessionId: number, caller: SessionUser): boolean {
  return sessionId === 0 || isSessionOwner(sessionId, caller) || caller.classifyOldSession(sessionId) === 'shared';
}

/** Returns whether the user owns the session. It is false for unknown and deleted users. */
export function isSessionOwner(sessionId: number, caller: SessionUser): boolean {
  const { userNumber, sessionEras } = caller;
  if (sessionId >= oldIdsFrom) return caller.classifyOldSession(sessionId) === 'own';
  if (userNumber === 0 || ownerTag(sessionId) !== tagForUser(userNumber)) return false;
  if (sessionEras.length === 0) return true;
  const id = Math.floor(sessionId / ownerTags);
  let stride = 1;
  for (const era of sessionEras) {
    if (id >= era.firstId) stride = era.stride;
    else if (userNumber > era.usersBefore) return false;
  }
  return findOwnId(id, userNumber, stride) === id;
}

/** Returns the owner tag of a session. All sessions of one user have the same tag. */
export function ownerTag(sessionId: number): number {
  return sessionId % ownerTags;
}

/** Maps a user number to its tag. User numbers start at 1, and 0 means no user. */
function tagForUser(userNumber: number): number {
  if (userNumber === serverNumber) return serverTag;
  return userNumber === 0 ? unownedTag : 1 + (userNumber % userTags);
}
