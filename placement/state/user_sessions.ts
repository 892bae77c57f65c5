import { chooseStride, sessionIdCounts, type SessionKind } from '../../src/access/session_owner.js';
import type { AccessRules, SessionOwnership } from '../../src/gen/skerry/v1/access.js';
import { recoveryCounterIncrements, sessionClockOriginMs, sessionClockStepMs } from '../limits.js';

/* The part of the access rules that gives each session id one user (src/access/session_owner.ts). */

/** Without access control, any number of names can connect, and every server keeps the expected ones. */
const expectedUsersMax = 1_024;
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

/** Gives a number to a name that has none, unless too many users are expected. */
export function expectUser(rules: AccessRules, name: string): AccessRules {
  const { eras, expectedUsers } = rules.sessions ?? noOwnership;
  if (findUserNumber(rules, name) !== 0 || expectedUsers.length >= expectedUsersMax) return rules;
  const number = rules.lastUserNumber + 1;
  const sessions = { eras, expectedUsers: [...expectedUsers, { name, roles: [], number }] };
  return { ...rules, lastUserNumber: number, sessions };
}

/** Begins an era if the users have outgrown the stride. `firstId` must be above all allocated ids. */
export function widenStride(rules: AccessRules, firstId: number, usersBefore: number): AccessRules {
  const stride = chooseStride(rules.lastUserNumber);
  if (stride <= findStride(rules)) return rules;
  const { eras, expectedUsers } = rules.sessions ?? noOwnership;
  return { ...rules, sessions: { eras: [...eras, { firstId, stride, usersBefore }], expectedUsers } };
}
