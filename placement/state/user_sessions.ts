import {
  assignHashes,
  chooseStride,
  claimHashedIds,
  sessionIdCounts,
  type SessionKind,
} from '../../src/access/session_owner.js';
import type { AccessRules, SessionOwnership, User } from '../../src/gen/skerry/v1/access.js';
import { hashedOwnersMax, recoveryCounterIncrements, sessionClockOriginMs, sessionClockStepMs } from '../limits.js';

/* The part of the access rules that gives each session id one user (src/access/session_owner.ts). */

/** Without access control, any number of names can connect, and every server keeps the expected ones. */
export const expectedUsersMax = 1_024;
const noOwnership: SessionOwnership = { eras: [], expectedUsers: [] };

export function lowestSessionId(kind: SessionKind, wallMs: number): number {
  const id = Math.floor((wallMs - sessionClockOriginMs) / sessionClockStepMs[kind]);
  // A clock that is decades ahead must not use up the ids.
  return id > 0 && id < sessionIdCounts[kind] - recoveryCounterIncrements.ids ? id : 0;
}

/** Returns the number of an existing or expected user, or 0. */
export function findUserNumber({ users, sessions = noOwnership }: AccessRules, name: string): number {
  const hasName = (user: { readonly name: string }): boolean => user.name === name;
  return (users.find(hasName) ?? sessions.expectedUsers.find(hasName))?.number ?? 0;
}

export function findStride({ sessions }: AccessRules): number {
  return sessions?.eras.at(-1)?.stride ?? 1;
}

/** Gives a number to a name that has none. If too many users are expected, its hash stands for it instead. */
export function expectUser(rules: AccessRules, name: string): AccessRules {
  if (findUserNumber(rules, name) !== 0) return rules;
  const { sessions = noOwnership } = rules;
  if (sessions.expectedUsers.length >= expectedUsersMax)
    return sessions.hasHashedIds === true ? rules : { ...rules, sessions: { ...sessions, hasHashedIds: true } };
  const number = rules.lastUserNumber + 1;
  const expectedUsers = [...sessions.expectedUsers, { name, roles: [], number }];
  return { ...rules, lastUserNumber: number, sessions: { ...sessions, expectedUsers } };
}

/** Returns the ownership once a user exists. */
export function admitUser(sessions: SessionOwnership, user: User, isNew: boolean): SessionOwnership {
  const { expectedUsers, hashOwners, hasHashedIds, hashedOwners = { hashes: [], userNumbers: [] } } = sessions;
  // An older user has no hashed session, and would only keep another name from its own.
  const mayClaim = isNew && hasHashedIds === true && hashedOwners.hashes.length < hashedOwnersMax;
  return {
    ...sessions,
    expectedUsers: expectedUsers.filter(({ name }) => name !== user.name),
    hashOwners: hashOwners && assignHashes(hashOwners, [user]),
    ...(mayClaim && { hashedOwners: claimHashedIds(hashedOwners, user) }),
  };
}

/** Begins an era if the users have outgrown the stride. `firstId` must be above all allocated ids. */
export function widenStride(rules: AccessRules, firstId: number, usersBefore: number): AccessRules {
  const stride = chooseStride(rules.lastUserNumber);
  if (stride <= findStride(rules)) return rules;
  const { sessions = noOwnership } = rules;
  return { ...rules, sessions: { ...sessions, eras: [...sessions.eras, { firstId, stride, usersBefore }] } };
}
