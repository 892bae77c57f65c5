import { retainBytes } from '../../../src/base/retain_bytes.js';
import { adminRole, firstAdmin, hasExpired } from '../../../src/access/authenticator.js';
import { userNamePattern } from '../../../src/model/identity.js';
import { alreadyExists, failedPrecondition, keyspaceNotFound } from '../../../src/model/wire_errors.js';
import {
  AccessRules,
  Permission,
  type AccessChange,
  type Role,
  type Token,
} from '../../../src/gen/skerry/v1/access.js';
import { accessBytesMax } from '../../limits.js';
import { rejectArgument, TypedFailure } from '../../typed_failure.js';
import type { AccessAuthor } from '../state_records.js';
import { admitUser, type AdmitUser, findUserNumber } from '../user_sessions.js';

type Change = NonNullable<AccessChange['change']>;
/** The rules after a change. `value` is the id of a new token, and otherwise 0. */
interface Changed {
  readonly rules: AccessRules;
  readonly value: number;
}

const hashBytes = 32;
const keyspacePermissions: ReadonlySet<Permission> = new Set<Permission>([
  Permission.READ,
  Permission.WRITE,
  Permission.ADMIN,
]);

/**
 * The access rules: roles, users and tokens. They are small, so every change creates a new copy, and every
 * server receives all of them.
 *
 * While the rules are enforced, only an administrator may change the rules, and must still be an
 * administrator afterwards with the same token or certificate (INV-56). No change can therefore cause a
 * lockout, including the change that turns authentication on.
 */
export class AccessTable {
  #present = AccessRules.create();

  get rules(): AccessRules {
    return this.#present;
  }

  restore(rules: AccessRules): void {
    this.#present = rules;
  }

  /** Sets the rules of a new cluster. */
  initialize(hasAdmin: boolean): void {
    const users = hasAdmin ? [{ name: firstAdmin, roles: [adminRole], number: 1 }] : [];
    this.#present = AccessRules.create({ version: 1, isRequiredWithTls: true, users, lastUserNumber: users.length });
  }

  /**
   * Applies a change. Returns the id of a new token, and otherwise 0.
   * @throws TypedFailure
   */
  apply(
    { change }: AccessChange,
    author: AccessAuthor,
    nowMs: number,
    isKeyspace: (id: number) => boolean,
    admit: AdmitUser = admitUser,
  ): number {
    if (change === undefined) return rejectArgument('change', 'MISSING');
    const { rules, value } = this.#changed(change, nowMs, isKeyspace, admit);
    if (rules === this.#present) return value;
    checkRules(rules, author, nowMs);
    // A leader with TLS would give the role to the user admin, whose certificate may have leaked.
    if (isEnforcedByTls(rules, author) && hasAdministrator(this.#present) && !hasAdministrator(rules))
      throw preconditionFailure('NEEDS_ADMIN', `a cluster with TLS must keep a user who has the role ${adminRole}`);
    this.#present = { ...rules, version: this.#present.version + 1 };
    return value;
  }

  /**
   * Removes a dropped keyspace's grants, and returns true if it had any. This is only cleanup, because
   * keyspace ids are never reused.
   */
  forgetKeyspace(keyspaceId: number): boolean {
    const { roles, version } = this.#present;
    if (!roles.some(({ grants }) => grants.some((grant) => grant.keyspaceId === keyspaceId))) return false;
    const left = roles.map(({ name, grants }) => ({
      name,
      grants: grants.filter((grant) => grant.keyspaceId !== keyspaceId),
    }));
    this.#present = { ...this.#present, roles: left, version: version + 1 };
    return true;
  }

  #changed(change: Change, nowMs: number, isKeyspace: (id: number) => boolean, admit: AdmitUser): Changed {
    const rules = this.#present;
    const { roles, users, tokens } = rules;
    const done = (part: Partial<AccessRules>, value = 0): Changed => ({ rules: { ...rules, ...part }, value });
    switch (change.$case) {
      case 'putRole': {
        const role = change.value;
        checkName(role.name);
        checkRole(role, isKeyspace);
        return done({ roles: [...without(roles, role.name), role] });
      }
      case 'deleteRole': {
        const name = change.value;
        const holder = users.find((user) => user.roles.includes(name));
        if (holder === undefined) return done({ roles: without(roles, name) });
        throw preconditionFailure('ROLE_IN_USE', `user ${holder.name} has the role ${name}`);
      }
      case 'putUser': {
        const user = change.value;
        checkName(user.name);
        const unknown = user.roles.find((name) => name !== adminRole && !roles.some((role) => role.name === name));
        if (unknown !== undefined) throw notFound('ROLE', unknown);
        const number = findUserNumber(rules, user.name) || rules.lastUserNumber + 1;
        const lastUserNumber = Math.max(rules.lastUserNumber, number);
        const isNew = users.every(({ name }) => name !== user.name);
        const sessions = rules.sessions && admit(rules.sessions, { ...user, number }, isNew);
        return done({ users: [...without(users, user.name), { ...user, number }], lastUserNumber, sessions });
      }
      case 'deleteUser': {
        const name = change.value;
        return done({ users: without(users, name), tokens: tokens.filter((token) => token.user !== name) });
      }
      case 'putToken':
        return this.#addToken(change.value, nowMs);
      case 'deleteToken': {
        const left = tokens.filter(({ tokenId }) => tokenId !== change.value);
        if (left.length === tokens.length) throw notFound('TOKEN', `${change.value}`);
        return done({ tokens: left });
      }
      case 'require':
        if (change.value && rules.isRequiredWithTls === false) return done({ required: true, isRequiredWithTls: true });
        return change.value === rules.required ? { rules, value: 0 } : done({ required: change.value });
    }
  }

  /** Idempotent: a retry returns the token that the first request created. */
  #addToken({ user, hash, expiresAtMs }: Token, nowMs: number): Changed {
    const rules = this.#present;
    if (hash.length !== hashBytes) rejectArgument('hash', 'NOT_SHA256');
    if (!rules.users.some(({ name }) => name === user)) throw notFound('USER', user);
    const known = rules.tokens.find((token) => Buffer.compare(token.hash, hash) === 0);
    if (known !== undefined && known.user !== user) throw new TypedFailure(alreadyExists('this token'));
    if (known !== undefined) return { rules, value: known.tokenId };
    const tokenId = rules.lastTokenId + 1;
    const token = { tokenId, user, hash: retainBytes(hash), expiresAtMs, createdAtMs: nowMs };
    // Expired tokens are purged whenever a token is added.
    const tokens = rules.tokens.filter((one) => !hasExpired(one, nowMs));
    return { rules: { ...rules, tokens: [...tokens, token], lastTokenId: tokenId }, value: tokenId };
  }
}

export function hasAdministrator({ users }: AccessRules): boolean {
  return users.some(({ roles }) => roles.includes(adminRole));
}

function isEnforcedByTls(rules: AccessRules, author: AccessAuthor): boolean {
  return author.hasTls === true && rules.isRequiredWithTls === true;
}

function without<T extends { readonly name: string }>(all: readonly T[], name: string): T[] {
  return all.filter((one) => one.name !== name);
}

function preconditionFailure(reason: string, message: string): TypedFailure {
  return new TypedFailure(failedPrecondition(reason, message));
}

function notFound(what: 'ROLE' | 'TOKEN' | 'USER', name: string): TypedFailure {
  const noun = what.toLowerCase();
  return preconditionFailure(
    `${what}_NOT_FOUND`,
    `there is no ${noun} ${name}; run skerry ${noun} list to see the existing ones`,
  );
}

function checkName(name: string): void {
  if (userNamePattern.test(name)) return;
  rejectArgument('name', 'NAME', 'a name must consist of at most 128 letters, digits and the characters . _ @ -');
}

function checkRole({ name, grants }: Role, isKeyspace: (id: number) => boolean): void {
  if (name === adminRole)
    throw preconditionFailure('ROLE_FIXED', `the role ${adminRole} has all permissions and cannot be changed`);
  for (const { permission, keyspaceId, prefix } of grants) {
    const isKeyspacePermission = keyspacePermissions.has(permission);
    if (permission === Permission.UNSPECIFIED || (!isKeyspacePermission && (keyspaceId !== 0 || prefix.length > 0))) {
      rejectArgument(
        'grants',
        'GRANT',
        'a grant needs a permission, and only read, write and admin can be limited to a keyspace or a prefix',
      );
    }
    if (keyspaceId !== 0 && !isKeyspace(keyspaceId)) throw new TypedFailure(keyspaceNotFound('', keyspaceId));
  }
}

/** @throws TypedFailure FailedPrecondition */
export function checkAccessBytes(bytes: number): void {
  if (bytes <= accessBytesMax) return;
  throw preconditionFailure('ACCESS_FULL', `roles, users and tokens must not exceed ${accessBytesMax} bytes in total`);
}

/** @throws TypedFailure if the new rules are too large or would lock their author out */
function checkRules(rules: AccessRules, author: AccessAuthor, nowMs: number): void {
  // Connecting clients must not be able to fill the rules. Their part has its own limit.
  checkAccessBytes(AccessRules.encode({ ...rules, sessions: undefined }).finish().length);
  if (!(rules.required || isEnforcedByTls(rules, author)) || author.isServer) return;
  const isAdmin = rules.users.some(({ name, roles }) => name === author.user && roles.includes(adminRole));
  const token = rules.tokens.find(({ tokenId }) => tokenId === author.tokenId);
  const hasProof = author.tokenId === 0 || (token !== undefined && !hasExpired(token, nowMs));
  if (isAdmin && hasProof) return;
  const who = author.user === '' ? 'you' : author.user;
  throw preconditionFailure(
    'NEEDS_ADMIN',
    `${who} would be locked out: while authentication is required, changes must be made by a user who has the role ` +
      `${adminRole} and keeps it, with a token or certificate that remains valid`,
  );
}
