import type { AuthResult, Credentials } from '../../access/authenticator.js';
import type { KeyspacePermissions, Permissions } from '../../access/permissions.js';
import { toSkerryError } from '../../client/core/router/retry_table.js';
import { SkerryError } from '../../client/errors.js';
import { permissionDenied } from '../../model/wire_errors.js';

/** Authenticates a caller by the store's current rules. */
export type Admit = (caller: Credentials) => AuthResult;

/** Begins an entry of the audit log, and returns the function that completes it. */
export type AuditDeletion = (caller: Credentials, call: string, keyspaceId: number) => (outcome: string) => void;

/** What a request needs in its keyspace. The rules are those of store/access/key_authorization.ts. */
export type AccessNeed =
  /** With `either`, each key needs the read or the write grant. */
  | { readonly of: 'keys'; readonly grant: 'read' | 'write' | 'either'; readonly keys: readonly Buffer[] }
  /** The keys that have the prefix and are in [start, end). An empty part is no restriction. */
  | {
      readonly of: 'range';
      readonly grant: 'read' | 'write';
      readonly prefix?: Buffer;
      readonly start: Buffer;
      readonly end: Buffer;
    }
  | { readonly of: 'keyspace'; readonly grant: 'read' | 'write' | 'admin' }
  /**
   * Any grant in the keyspace, or with `write` one to write some key. Without any, a user must not even learn
   * that the keyspace exists.
   */
  | { readonly of: 'anything'; readonly grant: 'read' | 'write' };

/** The caller of a frontend. Every method uses the current rules, so a revocation applies immediately. */
export class FrontendCaller {
  readonly #admit: Admit;
  readonly #credentials: Credentials;

  constructor(admit: Admit, credentials: Credentials) {
    this.#admit = admit;
    this.#credentials = credentials;
  }

  get isAuthenticated(): boolean {
    return this.#admit(this.#credentials).error === undefined;
  }

  /** The name of the user, or null if the caller is unrestricted or not authenticated. */
  get user(): string | null {
    return this.#admit(this.#credentials).permissions?.user ?? null;
  }

  /** The same connection, after it has presented a token. */
  withToken(tokenHash: Buffer | null): FrontendCaller {
    return new FrontendCaller(this.#admit, { identity: this.#credentials.identity, tokenHash });
  }

  /**
   * Returns the permissions, or null if the caller is unrestricted. They are the same object until they
   * change.
   * @throws SkerryError UNAUTHENTICATED, or SERVER_BUSY while the store does not know the rules
   */
  authenticate(): Permissions | null {
    const { permissions, error } = this.#admit(this.#credentials);
    if (error !== undefined) throw toSkerryError(error);
    return permissions;
  }

  /** @throws SkerryError if the caller is not authenticated */
  may(keyspaceId: number, need: AccessNeed): boolean {
    const permissions = this.authenticate();
    return permissions === null || isMet(need, permissions.forKeyspace(keyspaceId));
  }

  /** Whether the caller may have a retry hold, which delays the key's other writers. It never throws. */
  mayHold(keyspaceId: number, key: Buffer): boolean {
    return this.isAuthenticated && this.may(keyspaceId, { of: 'keys', grant: 'write', keys: [key] });
  }

  /** Runs a range deletion and records its caller, because the shards see only the store. */
  async auditDeletion(
    audit: AuditDeletion | undefined,
    call: string,
    keyspaceId: number,
    run: () => Promise<void>,
  ): Promise<void> {
    const finish = audit?.(this.#credentials, call, keyspaceId);
    try {
      await run();
    } catch (error) {
      // The audit log spells the kinds of errors in camel case.
      const code = error instanceof SkerryError ? error.code : 'INTERNAL';
      finish?.(code.toLowerCase().replace(/_(.)/g, (_, letter: string) => letter.toUpperCase()));
      throw error;
    }
    finish?.('ok');
  }

  /** @throws SkerryError PERMISSION_DENIED, which does not reveal whether the keyspace exists */
  require(keyspace: { readonly id: number; readonly name: string }, need: AccessNeed): void {
    if (this.may(keyspace.id, need)) return;
    const [user, grant] = [this.user ?? '', need.grant === 'either' ? 'read' : need.grant];
    const { message } = permissionDenied(user, grant, -1, `keyspace ${keyspace.name}`);
    throw new SkerryError('PERMISSION_DENIED', message, { details: { user, grant } });
  }
}

function isMet(need: AccessNeed, permissions: KeyspacePermissions): boolean {
  const { read, write } = permissions;
  switch (need.of) {
    case 'keys': {
      if (need.grant === 'either') return need.keys.every((key) => read.has(key) || write.has(key));
      const coverage = permissions[need.grant];
      return coverage.isAll || need.keys.every((key) => coverage.has(key));
    }
    case 'range': {
      const { prefix, start, end } = need;
      const coverage = permissions[need.grant];
      return (prefix !== undefined && prefix.length > 0 && coverage.has(prefix)) || coverage.hasRange(start, end);
    }
    case 'keyspace':
      return need.grant === 'admin' ? permissions.admin : permissions[need.grant].isAll;
    case 'anything':
      return need.grant === 'write' ? !write.isEmpty : permissions.hasAnyAccess;
  }
}
