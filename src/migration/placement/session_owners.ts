import { recoveryCounterIncrements, sessionClockOriginMs } from '../../../placement/limits.js';
import type { CommandRules, StateEditor } from '../../../placement/state/apply_rules.js';
import { admitUser, expectedUsersMax, expectUser, findUserNumber } from '../../../placement/state/user_sessions.js';
import { sessionIdFor } from '../../access/session_owner.js';
import type { AccessRules } from '../../gen/skerry/v1/access.js';
import {
  assignHashes,
  claimHashedIds,
  reservedIdCount,
  toHashedSession,
  toReservedSession,
} from '../access/name_sessions.js';

/** The users, including deleted ones, that own the hashed sessions of their name. Each adds 6 bytes to the rules. */
export const hashedOwnersMax = 32_768;
/** The milliseconds per reserved id, with which they last until the year 2057. */
const reservedIdStepMs = 250;

/** Below version 14, a name that found no space among the expected users got a reserved or a hashed session. */
export const withNameSessions: Partial<CommandRules> = {
  expectUser(rules, name) {
    const { sessions } = rules;
    if (sessions === undefined || sessions.expectedUsers.length < expectedUsersMax) return expectUser(rules, name);
    if (findUserNumber(rules, name) !== 0 || sessions.hasHashedIds === true) return rules;
    return { ...rules, sessions: { ...sessions, hasHashedIds: true } };
  },
  admitUser(sessions, user, isNew) {
    const { hashOwners, hasHashedIds, hashedOwners = { hashes: [], userNumbers: [] } } = sessions;
    // An older user has no hashed session, and would only keep another name from its own.
    const mayClaim = isNew && hasHashedIds === true && hashedOwners.hashes.length < hashedOwnersMax;
    return {
      ...admitUser(sessions, user),
      hashOwners: hashOwners && assignHashes(hashOwners, [user]),
      ...(mayClaim && { hashedOwners: claimHashedIds(hashedOwners, user) }),
    };
  },
  allocateUserSession(editor, user, wallMs) {
    const { rules } = editor.state.access;
    if (findUserNumber(rules, user) !== 0) return editor.allocateOwnSession(user, wallMs);
    const byClock = Math.floor((wallMs - sessionClockOriginMs) / reservedIdStepMs);
    const atLeast = byClock > 0 && byClock < reservedIdCount - recoveryCounterIncrements.ids ? byClock : 0;
    const id = toReservedSession(editor.allocateSession('reserved', atLeast), user);
    return rules.sessions?.hasHashedIds === true ? toHashedSession(id, user) : id;
  },
};

/** Below version 9, sessions shared the counter of shards and replicas. */
export function allocateFromIds({ state, allocateIds }: StateEditor, user: string): number {
  const [id, number] = [allocateIds(1), findUserNumber(state.access.rules, user)];
  return number === 0 ? toReservedSession(id, user) : sessionIdFor(id, number);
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

/** From version 14, TLS implies access control, and no hash owns a session. */
export function convertAccessRules({ state: { access }, changes }: StateEditor): void {
  const { sessions, version, isRequiredWithTls = true } = access.rules;
  const owned = sessions && { eras: sessions.eras, expectedUsers: sessions.expectedUsers };
  access.restore({ ...access.rules, version: version + 1, isRequiredWithTls, sessions: owned });
  changes().access = true;
}
