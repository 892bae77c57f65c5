/**
 * Below cluster version 14, a certificate could open a session before its name had a user number. Such a session
 * was **reserved** for a hash of the name, and belonged to the first user with that hash:
 *
 *     oldIdsFrom + (id * nameHashes + hash of the name) * ownerTags
 *
 * From version 13, its tag held ten more bits of the hash, which made it a **hashed** session. Any user could use the
 * session of a caller without credentials. Version 14 allocates only plain ids, and accepts only those of the caller.
 */
import { crc32 } from 'node:zlib';
import { isHashedSession, oldIdsFrom, ownerTag, ownerTags, type OldSessionRules } from '../../access/session_owner.js';
import type { HashedOwners, HashOwners, User } from '../../gen/skerry/v1/access.js';

const nameHashes = 1_024;
const hashTags = ownerTags - 2;
export const reservedIdCount = oldIdsFrom / (nameHashes * ownerTags);

/** Once the reserved ids are used up, sessions have no owner. */
export function toReservedSession(id: number, name: string): number {
  return id < reservedIdCount ? oldIdsFrom + (id * nameHashes + hashName(name)) * ownerTags : id * ownerTags;
}

export function toHashedSession(reservedSessionId: number, name: string): number {
  return reservedSessionId < oldIdsFrom ? reservedSessionId : reservedSessionId + tagForName(name);
}

/** Gives each hash that has no owner to the first of these users whose name has it. */
export function assignHashes(owners: HashOwners, users: readonly User[]): HashOwners {
  const userNumbers = Array.from({ length: nameHashes }, (_, hash) => owners.userNumbers[hash] ?? 0);
  for (const { name, number } of users) userNumbers[hashName(name)] ||= number;
  return { ...owners, userNumbers };
}

/** Gives a new user the hashed sessions of its name, unless an earlier user has had them. */
export function claimHashedIds(owners: HashedOwners, { name, number }: User): HashedOwners {
  const hash = findLongHash(name);
  if (owners.hashes.includes(hash)) return owners;
  return { hashes: [...owners.hashes, hash], userNumbers: [...owners.userNumbers, number] };
}

export const classifyOldSession: OldSessionRules = (sessionId, { name, number }, { sessions, isRequiredWithTls }) => {
  // Only the rules of version 14 have that field.
  if (isRequiredWithTls !== undefined) return 'foreign';
  if (isHashedSession(sessionId)) {
    const hash = findLongHash(name);
    if (sessionId % (nameHashes * ownerTags) !== hash) return 'foreign';
    const owners = sessions?.hashedOwners;
    return owners?.userNumbers[owners.hashes.indexOf(hash)] === number ? 'own' : 'foreign';
  }
  if (ownerTag(sessionId) !== 0) return 'foreign';
  if (sessionId < oldIdsFrom) return 'shared';
  if ((sessionId / ownerTags) % nameHashes !== hashName(name)) return 'foreign';
  const owners = sessions?.hashOwners;
  if (owners === undefined || (number !== 0 && owners.userNumbers[hashName(name)] === number)) return 'shared';
  return sessionId < oldIdsFrom + owners.firstId * nameHashes * ownerTags ? 'shared' : 'foreign';
};

function hashName(name: string): number {
  return crc32(name) % nameHashes;
}

/** Returns the lowest 20 bits of the ids of a name's hashed sessions. */
function findLongHash(name: string): number {
  return hashName(name) * ownerTags + tagForName(name);
}

function tagForName(name: string): number {
  return 1 + (Math.floor(crc32(name) / nameHashes) % hashTags);
}
