import type { CommandRules, StateEditor } from '../../../placement/state/apply_rules.js';
import { expectedUsersMax, expectUser, findUserNumber } from '../../../placement/state/user_sessions.js';
import { assignHashes, sessionIdFor } from '../../access/session_owner.js';
import type { AccessRules } from '../../gen/skerry/v1/access.js';

/** Below version 9, sessions shared the counter of shards and replicas. */
export function allocateFromIds({ state, allocateIds }: StateEditor, user: string): number {
  return sessionIdFor(allocateIds(1), findUserNumber(state.access.rules, user), user);
}

/** Below version 12, the access rules said nothing about sessions. */
export const withoutSessionOwners: Partial<CommandRules> = {
  expectUser: (rules) => rules,
  widenStride: (rules) => rules,
};

/** At version 12, the names beyond the expected ones got reserved ids, whose short hashes have owners. */
export function expectWithHashOwners(rules: AccessRules, name: string, nextReservedId: number): AccessRules {
  const { sessions } = rules;
  if (sessions === undefined || sessions.expectedUsers.length < expectedUsersMax) return expectUser(rules, name);
  if (findUserNumber(rules, name) !== 0 || sessions.hashOwners !== undefined) return rules;
  const hashOwners = assignHashes({ firstId: nextReservedId, userNumbers: [] }, rules.users);
  return { ...rules, sessions: { ...sessions, hashOwners } };
}
