import type { Identity } from '../base/identity.js';
import { type TypedError, unauthenticated } from '../base/wire_errors.js';
import { AccessRules, type Token } from '../gen/skerry/v1/access.js';
import { Rights } from './rights.js';

/** The role that may do everything. It is always there and cannot be changed. */
export const adminRole = 'admin';

/** How a caller says who it is. */
export interface Credentials {
  /** Of the connection. */
  readonly identity: Identity;
  /** SHA-256 of the token; null: none was given. A token counts more than the connection. */
  readonly tokenHash: Buffer | null;
}

/** rights null: the caller may do everything, because nobody is asked, or because it is a server. */
export type Admission =
  { readonly rights: Rights | null; readonly error?: never } | { readonly rights?: never; readonly error: TypedError };

export const everybody: Admission = Object.freeze({ rights: null });

interface KnownUser {
  readonly asOf: AccessRules;
  /** What its rights were made from. */
  readonly text: string;
  readonly rights: Rights;
}

/** Finds out what a caller may do. Each placement member and store has one, and judges by itself. */
export class Authenticator {
  private present = AccessRules.create();
  private tokens = new Map<string, Token>();
  private readonly users = new Map<string, KnownUser>();

  get rules(): AccessRules {
    return this.present;
  }

  take(rules: AccessRules): void {
    this.present = rules;
    this.tokens = new Map(rules.tokens.map((token) => [nameOf(token.hash), token]));
    for (const name of this.users.keys()) if (!rules.users.some((user) => user.name === name)) this.users.delete(name);
  }

  admit({ identity, tokenHash }: Credentials, wallMs: number): Admission {
    if (!this.present.required) return everybody;
    if (tokenHash !== null) {
      const token = this.tokenOf(tokenHash);
      if (token === undefined) return { error: unauthenticated('TOKEN_UNKNOWN') };
      if (hasExpired(token, wallMs)) return { error: unauthenticated('TOKEN_EXPIRED') };
      return { rights: this.rightsOf(token.user) };
    }
    switch (identity.kind) {
      case 'server':
        return everybody;
      case 'user':
        return { rights: this.rightsOf(identity.name) };
      case 'anonymous':
        return { error: unauthenticated('MISSING') };
    }
  }

  tokenOf(hash: Buffer): Token | undefined {
    return this.tokens.get(nameOf(hash));
  }

  /** When the next token expires, milliseconds since the Unix epoch; Infinity: none will. */
  nextExpiryMs(wallMs: number): number {
    const times = this.present.tokens.filter((token) => token.expiresAtMs > 0 && !hasExpired(token, wallMs));
    return times.reduce((first, { expiresAtMs }) => Math.min(first, expiresAtMs), Infinity);
  }

  /** The same object for as long as the user may do the same. */
  private rightsOf(name: string): Rights {
    const known = this.users.get(name);
    if (known?.asOf === this.present) return known.rights;
    const { users, roles } = this.present;
    const user = users.find((one) => one.name === name) ?? { name, roles: [], number: 0 };
    const names = user.roles;
    const own = roles.filter((role) => names.includes(role.name));
    const text = JSON.stringify([user.number, names.includes(adminRole), own]);
    const isSame = known?.text === text;
    const grants = own.flatMap((role) => role.grants);
    const rights = isSame ? known.rights : new Rights(user, grants, names.includes(adminRole));
    this.users.set(name, { asOf: this.present, text, rights });
    return rights;
  }
}

export function hasExpired({ expiresAtMs }: Token, wallMs: number): boolean {
  return expiresAtMs > 0 && wallMs >= expiresAtMs;
}

function nameOf(hash: Uint8Array): string {
  return Buffer.from(hash).toString('latin1');
}
