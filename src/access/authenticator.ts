import type { Identity } from '../base/identity.js';
import { type TypedError, unauthenticated } from '../base/wire_errors.js';
import { AccessRules, type Token } from '../gen/skerry/v1/access.js';
import { Rights } from './rights.js';

/** The built-in role that has all permissions. It always exists and cannot be changed. */
export const adminRole = 'admin';

/** The credentials that a caller presents. */
export interface Credentials {
  /** The identity from the connection's client certificate. */
  readonly identity: Identity;
  /** The SHA-256 hash of the token, or null without a token. A token takes precedence over `identity`. */
  readonly tokenHash: Buffer | null;
}

/**
 * The result of authentication. `rights` is null if the caller is unrestricted, either because authentication
 * is disabled or because the caller is a server.
 */
export type Admission =
  { readonly rights: Rights | null; readonly error?: never } | { readonly rights?: never; readonly error: TypedError };

export const everybody: Admission = Object.freeze({ rights: null });

interface KnownUser {
  readonly asOf: AccessRules;
  /** The serialized inputs of `rights`, used to detect whether a rule change affects this user. */
  readonly text: string;
  readonly rights: Rights;
}

/**
 * Authenticates callers and resolves their permissions. Each placement member and each store has an instance,
 * which decides from its local copy of the access rules.
 */
export class Authenticator {
  #present = AccessRules.create();
  #tokens = new Map<string, Token>();
  readonly #users = new Map<string, KnownUser>();

  get rules(): AccessRules {
    return this.#present;
  }

  take(rules: AccessRules): void {
    this.#present = rules;
    this.#tokens = new Map(rules.tokens.map((token) => [nameOf(token.hash), token]));
    for (const name of this.#users.keys())
      if (!rules.users.some((user) => user.name === name)) this.#users.delete(name);
  }

  admit({ identity, tokenHash }: Credentials, wallMs: number): Admission {
    if (!this.#present.required) return everybody;
    if (tokenHash !== null) {
      const token = this.tokenOf(tokenHash);
      if (token === undefined) return { error: unauthenticated('TOKEN_UNKNOWN') };
      if (hasExpired(token, wallMs)) return { error: unauthenticated('TOKEN_EXPIRED') };
      return { rights: this.#resolveRights(token.user) };
    }
    switch (identity.kind) {
      case 'server':
        return everybody;
      case 'user':
        return { rights: this.#resolveRights(identity.name) };
      case 'anonymous':
        return { error: unauthenticated('MISSING') };
    }
  }

  tokenOf(hash: Buffer): Token | undefined {
    return this.#tokens.get(nameOf(hash));
  }

  /** Returns the Unix time in milliseconds at which the next token expires, or Infinity if none will. */
  nextExpiryMs(wallMs: number): number {
    const times = this.#present.tokens.filter((token) => token.expiresAtMs > 0 && !hasExpired(token, wallMs));
    return times.reduce((first, { expiresAtMs }) => Math.min(first, expiresAtMs), Infinity);
  }

  /** Returns a user's permissions. The object stays identical until those permissions change. */
  #resolveRights(name: string): Rights {
    const known = this.#users.get(name);
    if (known?.asOf === this.#present) return known.rights;
    const { users, roles } = this.#present;
    const user = users.find((one) => one.name === name) ?? { name, roles: [], number: 0 };
    const names = user.roles;
    const own = roles.filter((role) => names.includes(role.name));
    const text = JSON.stringify([user.number, names.includes(adminRole), own]);
    const isSame = known?.text === text;
    const grants = own.flatMap((role) => role.grants);
    const rights = isSame ? known.rights : new Rights(user, grants, names.includes(adminRole));
    this.#users.set(name, { asOf: this.#present, text, rights });
    return rights;
  }
}

export function hasExpired({ expiresAtMs }: Token, wallMs: number): boolean {
  return expiresAtMs > 0 && wallMs >= expiresAtMs;
}

function nameOf(hash: Uint8Array): string {
  return Buffer.from(hash).toString('latin1');
}
