import { hasCertificate, type Identity } from '../model/identity.js';
import { type TypedError, unauthenticated } from '../model/wire_errors.js';
import { AccessRules, type Token } from '../gen/skerry/v1/access.js';
import { Permissions } from './permissions.js';
import type { OldSessionRules } from './session_owner.js';

/** The built-in role that has all permissions. It always exists and cannot be changed. */
export const adminRole = 'admin';
/** The administrator that a cluster with TLS has from its start. */
export const firstAdmin = 'admin';

/** The credentials that a caller presents. */
export interface Credentials {
  /** The identity from the connection's client certificate. */
  readonly identity: Identity;
  /** The SHA-256 hash of the token, or null without a token. A token takes precedence over `identity`. */
  readonly tokenHash: Buffer | null;
}

/**
 * The result of authentication. `permissions` is null if the caller is unrestricted, either because
 * authentication is disabled or because the caller is a server.
 */
export type AuthResult =
  | { readonly permissions: Permissions | null; readonly error?: never }
  | { readonly permissions?: never; readonly error: TypedError };

export const unrestricted: AuthResult = Object.freeze({ permissions: null });

interface CachedUser {
  readonly resolvedFrom: AccessRules;
  /** The serialized inputs of `permissions`, used to detect whether a rule change affects this user. */
  readonly fingerprint: string;
  readonly permissions: Permissions;
}

export interface AuthenticatorOptions {
  /** TLS implies access control. */
  readonly hasTls?: boolean | undefined;
  readonly classifyOldSession?: OldSessionRules | undefined;
}

/**
 * Authenticates callers and resolves their permissions. Each placement member and each store has an instance,
 * which decides from its local copy of the access rules.
 */
export class Authenticator {
  #rules = AccessRules.create();
  #tokens = new Map<string, Token>();
  readonly #users = new Map<string, CachedUser>();
  readonly hasTls: boolean;
  readonly #classifyOldSession: OldSessionRules;

  constructor({ hasTls = false, classifyOldSession = () => 'foreign' }: AuthenticatorOptions = {}) {
    this.hasTls = hasTls;
    this.#classifyOldSession = classifyOldSession;
  }

  /** Whether callers have only their grants. With TLS, it is false only until an upgrade has finished. */
  get isEnforced(): boolean {
    return this.#rules.required || (this.hasTls && this.#rules.isRequiredWithTls === true);
  }

  /** Whether callers need no credentials at all. */
  get isOpen(): boolean {
    return !this.#rules.required && !this.hasTls;
  }

  get rules(): AccessRules {
    return this.#rules;
  }

  setRules(rules: AccessRules): void {
    this.#rules = rules;
    this.#tokens = new Map(rules.tokens.map((token) => [toMapKey(token.hash), token]));
    for (const name of this.#users.keys())
      if (!rules.users.some((user) => user.name === name)) this.#users.delete(name);
  }

  authenticate(credentials: Credentials, wallMs: number): AuthResult {
    if (this.isOpen) return unrestricted;
    const result = this.#identify(credentials, wallMs);
    if (this.isEnforced) return result;
    // Applications keep their full access during an upgrade, but only with a certificate or a valid token.
    return result.error === undefined || hasCertificate(credentials.identity) ? unrestricted : result;
  }

  #identify({ identity, tokenHash }: Credentials, wallMs: number): AuthResult {
    if (tokenHash !== null) {
      const token = this.findToken(tokenHash);
      if (token === undefined) return { error: unauthenticated('TOKEN_UNKNOWN') };
      if (hasExpired(token, wallMs)) return { error: unauthenticated('TOKEN_EXPIRED') };
      return { permissions: this.#resolvePermissions(token.user) };
    }
    switch (identity.kind) {
      case 'server':
        return unrestricted;
      case 'user':
        return { permissions: this.#resolvePermissions(identity.name) };
      case 'anonymous':
        return { error: unauthenticated('MISSING') };
    }
  }

  findToken(hash: Buffer): Token | undefined {
    return this.#tokens.get(toMapKey(hash));
  }

  /** Returns the Unix time in milliseconds at which the next token expires, or Infinity if none will. */
  nextExpiryMs(wallMs: number): number {
    const times = this.#rules.tokens.filter((token) => token.expiresAtMs > 0 && !hasExpired(token, wallMs));
    return times.reduce((first, { expiresAtMs }) => Math.min(first, expiresAtMs), Infinity);
  }

  /** Returns a user's permissions. The object stays identical until those permissions change. */
  #resolvePermissions(name: string): Permissions {
    const cached = this.#users.get(name);
    if (cached?.resolvedFrom === this.#rules) return cached.permissions;
    const { users, roles, sessions } = this.#rules;
    const user = users.find((one) => one.name === name) ?? { name, roles: [], number: 0 };
    const names = user.roles;
    const userRoles = roles.filter((role) => names.includes(role.name));
    const sessionEras = sessions?.eras ?? [];
    const fingerprint = JSON.stringify([user.number, names.includes(adminRole), userRoles, sessionEras]);
    const isSame = cached?.fingerprint === fingerprint;
    const grants = userRoles.flatMap((role) => role.grants);
    const classifyOldSession = (sessionId: number) => this.#classifyOldSession(sessionId, user, this.#rules);
    const permissions = isSame
      ? cached.permissions
      : new Permissions(user, grants, names.includes(adminRole), { sessionEras, classifyOldSession });
    this.#users.set(name, { resolvedFrom: this.#rules, fingerprint, permissions });
    return permissions;
  }
}

export function hasExpired({ expiresAtMs }: Token, wallMs: number): boolean {
  return expiresAtMs > 0 && wallMs >= expiresAtMs;
}

function toMapKey(hash: Uint8Array): string {
  return Buffer.from(hash).toString('latin1');
}
