import { chooseStride, sessionIdCount } from '../../src/access/session_owner.js';
import type { AccessRules, SessionOwnership, User } from '../../src/gen/skerry/v1/access.js';
import { recoveryCounterIncrements, sessionClockOriginMs } from '../limits.js';
import { rejectPrecondition } from '../typed_failure.js';

/* The part of the access rules that gives each session id one user (src/access/session_owner.ts). */

/** Until an upgrade has finished, certificates can connect without users. Every server keeps these names. */
export const expectedUsersMax = 1_024;
const noOwnership: SessionOwnership = { eras: [], expectedUsers: [] };

export function lowestSessionId(wallMs: number): number {
  const id = Math.floor(wallMs - sessionClockOriginMs);
  // A clock that is decades ahead must not use up the ids.
  return id > 0 && id < sessionIdCount - recoveryCounterIncrements.ids ? id : 0;
}

/** Returns the number of an existing or expected user, or 0. */
export function findUserNumber({ users, sessions = noOwnership }: AccessRules, name: string): number {
  const hasName = (user: { readonly name: string }): boolean => user.name === name;
  return (users.find(hasName) ?? sessions.expectedUsers.find(hasName))?.number ?? 0;
}

export function findStride({ sessions }: AccessRules): number {
  return sessions?.eras.at(-1)?.stride ?? 1;
}

/** Gives a number to a name that has none. @throws TypedFailure if too many users are expected */
export function expectUser(rules: AccessRules, name: string): AccessRules {
  if (findUserNumber(rules, name) !== 0) return rules;
  const { sessions = noOwnership } = rules;
  if (sessions.expectedUsers.length >= expectedUsersMax)
    rejectPrecondition('USER_NOT_FOUND', `there is no user ${name}: create it with skerry user set`);
  const number = rules.lastUserNumber + 1;
  const expectedUsers = [...sessions.expectedUsers, { name, roles: [], number }];
  return { ...rules, lastUserNumber: number, sessions: { ...sessions, expectedUsers } };
}

export type AdmitUser = (sessions: SessionOwnership, user: User, isNew: boolean) => SessionOwnership;

/** Returns the ownership once a user exists. */
export function admitUser(sessions: SessionOwnership, user: User): SessionOwnership {
  return { ...sessions, expectedUsers: sessions.expectedUsers.filter(({ name }) => name !== user.name) };
}

/** Begins an era if the users have outgrown the stride. `firstId` must be above all allocated ids. */
export function widenStride(rules: AccessRules, firstId: number, usersBefore: number): AccessRules {
  const stride = chooseStride(rules.lastUserNumber);
  if (stride <= findStride(rules)) return rules;
  const { sessions = noOwnership } = rules;
  return { ...rules, sessions: { ...sessions, eras: [...sessions.eras, { firstId, stride, usersBefore }] } };
}
