import { crc32 } from 'node:zlib';
import type { HashedOwners, HashOwners, SessionEra, User } from '../gen/skerry/v1/access.js';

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
const ownerTags = 1_024;
/** The tag of sessions whose caller was not a known user. */
const unownedTag = 0;
/** The tag of server sessions, which carry the writes of Redis and Deno KV clients. No user has this tag. */
const serverTag = ownerTags - 1;
const userTags = serverTag - 1;
/** It separates over a million users, and leaves 2^32 sessions. */
const strideMax = 1_024;
/** The user number that represents a server. */
export const serverNumber = -1;

/**
 * A client can connect with a certificate before its user is created, and keeps its session when access
 * control is enabled. Placement gives such a name its user number in advance. Where it cannot
 * (placement/state/user_sessions.ts), the session is reserved for a hash of the name:
 *
 *     reservedFrom + (id * nameHashes + hash of the name) * ownerTags + unownedTag
 *
 * Only the first user with that hash may use such a session. The client of a later one is rejected until it
 * reconnects, because the first user could have its writes dropped as duplicates.
 *
 * The tag of a newly reserved session holds ten more bits of the hash. Such a **hashed**
 * session likewise belongs to the first new user with that hash, but two given names share one with a probability
 * of only one in a million. Placement keeps nothing for a name until it becomes a user.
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

/** Turns the id of a reserved session into that of a hashed one. */
export function toHashedSession(sessionId: number, userName: string): number {
  return sessionId < reservedFrom ? sessionId : sessionId + tagForName(userName);
}

/** Whether an id has the form of a hashed session. Placement has allocated no other id of that form. */
export function isHashedSession(sessionId: number): boolean {
  return sessionId >= reservedFrom && ownerTag(sessionId) !== unownedTag && ownerTag(sessionId) !== serverTag;
}

/** Returns a number for the series of an id. Within a series, placement allocates increasing ids. */
export function findIdSeries(sessionId: number): number {
  return ownerTag(sessionId) + (sessionId >= reservedFrom ? ownerTags : 0);
}

/** Returns a number that all sessions of one user have in common. The sessions without an owner have 0. */
export function findSessionOwner(sessionId: number, eras: readonly Omit<SessionEra, 'usersBefore'>[]): number {
  const tag = ownerTag(sessionId);
  if (tag === serverTag) return tag;
  if (sessionId >= reservedFrom) return -1 - (sessionId % (nameHashes * ownerTags));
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

interface SessionUser {
  readonly user: string;
  readonly userNumber: number;
  readonly sessionEras: readonly SessionEra[];
  readonly reservedIdEnd: number;
  readonly ownsHashedIds: boolean;
}

/** Gives each hash that has no owner to the first of these users whose name has it. */
export function assignHashes(owners: HashOwners, users: readonly User[]): HashOwners {
  const userNumbers = Array.from({ length: nameHashes }, (_, hash) => owners.userNumbers[hash] ?? 0);
  for (const { name, number } of users) userNumbers[hashName(name)] ||= number;
  return { ...owners, userNumbers };
}

/** Returns the session id from which the reserved sessions with the hash of a user's name are not its own. */
export function findReservedIdEnd({ name, number }: Pick<User, 'name' | 'number'>, owners?: HashOwners): number {
  if (owners === undefined || (number !== 0 && owners.userNumbers[hashName(name)] === number)) return Infinity;
  return reservedFrom + owners.firstId * nameHashes * ownerTags;
}

/** Gives a new user the hashed sessions of its name, unless an earlier user has had them. */
export function claimHashedIds(owners: HashedOwners, { name, number }: User): HashedOwners {
  const hash = findLongHash(name);
  if (owners.hashes.includes(hash)) return owners;
  return { hashes: [...owners.hashes, hash], userNumbers: [...owners.userNumbers, number] };
}

export function ownsHashedIds({ name, number }: Pick<User, 'name' | 'number'>, owners?: HashedOwners): boolean {
  return owners?.userNumbers[owners.hashes.indexOf(findLongHash(name))] === number;
}

/** Any user may use a session that has no owner and is not reserved. */
export function mayUseSession(sessionId: number, caller: SessionUser): boolean {
  if (ownerTag(sessionId) !== unownedTag) return isSessionOwner(sessionId, caller);
  if (sessionId < reservedFrom) return true;
  return sessionId < caller.reservedIdEnd && (sessionId / ownerTags) % nameHashes === hashName(caller.user);
}

function hashName(name: string): number {
  return crc32(name) % nameHashes;
}

/** Returns the lowest 20 bits of the ids of a name's hashed sessions. */
function findLongHash(name: string): number {
  return hashName(name) * ownerTags + tagForName(name);
}

function tagForName(name: string): number {
  return 1 + (Math.floor(crc32(name) / nameHashes) % userTags);
}

/** Returns whether the user owns the session. It is false for unowned sessions and unknown or deleted users. */
export function isSessionOwner(sessionId: number, caller: SessionUser): boolean {
  const { user, userNumber, sessionEras } = caller;
  if (isHashedSession(sessionId)) {
    // The tag of such an id never stands for a user number, because placement may begin to allocate them later.
    return caller.ownsHashedIds && sessionId % (nameHashes * ownerTags) === findLongHash(user);
  }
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
