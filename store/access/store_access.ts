import {
  type AuthResult,
  Authenticator,
  type AuthenticatorOptions,
  unrestricted,
} from '../../src/access/authenticator.js';
import type { Identity } from '../../src/model/identity.js';
import type { Runtime, TimerHandle } from '../../src/base/runtime.js';
import type { Engine } from '../../src/storage/engine.js';
import { storeKey } from '../../src/storage/keys.js';
import { serverIsBusy } from '../../src/model/wire_errors.js';
import { AccessRules, type SessionEra } from '../../src/gen/skerry/v1/access.js';
import { busyRetryAfterMs, tokenCheckMs } from '../limits.js';

export const accessRulesKey = storeKey('access_rules');

/** The sender of the operations on a connection. */
export interface Requester {
  readonly identity: Identity;
  /** The SHA-256 hash of its token, if it has one. */
  readonly tokenHash?: Buffer | null;
  /** Its cached permissions and the state of the rules for which they hold. Only StoreAccess uses this. */
  admitted?: { readonly state: number; readonly admission: AuthResult } | null;
}

/**
 * The access rules that placement last sent. The store persists them and enforces them locally, so an outage
 * of placement does not change who has access.
 *
 * The permissions of a connection are cached until the rules change. A change therefore applies immediately,
 * even to open connections.
 */
export class StoreAccess {
  /** The version of the rules that have been persisted, or 0 if there are none. */
  version = 0;
  readonly authenticator: Authenticator;
  /** Incremented whenever permissions may have changed, which invalidates the cached ones. */
  #state = 0;
  /** True until the store has received the rules from placement. All requests are rejected meanwhile. */
  #isUnknown = false;
  readonly #engine: Engine;
  readonly #runtime: Runtime;
  readonly #changed: () => void;
  #expiry: TimerHandle | null = null;

  /** The `changed` callback must end the open operations, such as watches, that are no longer authorized. */
  constructor(engine: Engine, runtime: Runtime, changed: () => void, options?: AuthenticatorOptions) {
    this.authenticator = new Authenticator(options);
    this.#engine = engine;
    this.#runtime = runtime;
    this.#changed = changed;
  }

  /** They tell which user a session id names (src/access/session_owner.ts). */
  get sessionEras(): readonly SessionEra[] {
    return this.authenticator.rules.sessions?.eras ?? [];
  }

  /**
   * Loads the rules. `mayHaveNone` is true if the store is new or has lost rows. Otherwise, missing rules
   * mean that authentication has never been enabled.
   */
  async load(mayHaveNone: boolean): Promise<void> {
    const [row] = await this.#engine.getMany([accessRulesKey]);
    if (row === null || row === undefined) {
      this.#isUnknown = mayHaveNone;
      return;
    }
    const rules = AccessRules.decode(row);
    this.authenticator.setRules(rules);
    this.#reauthorize();
    this.version = rules.version;
  }

  /**
   * Adopts rules from placement. Resolves with true once they are durable, or false if they are not new.
   * Rejects if they cannot be written.
   */
  async update(rules: AccessRules): Promise<boolean> {
    // A deposed placement leader may still send older rules.
    if (rules.version < this.authenticator.rules.version) return false;
    const isNew = rules.version > this.authenticator.rules.version;
    if (isNew || this.#isUnknown) {
      this.#isUnknown = false;
      this.authenticator.setRules(rules);
      this.#reauthorize();
    }
    if (!isNew) return false;
    const batch = this.#engine.newBatch();
    batch.put(accessRulesKey, Buffer.from(AccessRules.encode(rules).finish()));
    await this.#engine.write(batch);
    await this.#engine.sync();
    this.version = Math.max(this.version, rules.version);
    return true;
  }

  admit(requester: Requester): AuthResult {
    if (this.authenticator.isOpen && !this.#isUnknown) return unrestricted;
    const { admitted, identity, tokenHash = null } = requester;
    if (admitted?.state === this.#state) return admitted.admission;
    const authResult = this.#isUnknown
      ? { error: serverIsBusy('access_rules', busyRetryAfterMs) }
      : this.authenticator.authenticate({ identity, tokenHash }, this.#runtime.wallMs());
    requester.admitted = { state: this.#state, admission: authResult };
    return authResult;
  }

  /** Names the sender of an operation for the audit log. The user is empty if it is unknown. */
  identify({ identity, tokenHash = null }: Requester): { user: string; tokenId: number } {
    const token = tokenHash === null ? undefined : this.authenticator.findToken(tokenHash);
    if (token !== undefined) return { user: token.user, tokenId: token.tokenId };
    return {
      user: identity.kind === 'user' ? identity.name : identity.kind === 'server' ? 'a server' : '',
      tokenId: 0,
    };
  }

  stop(): void {
    this.#expiry?.cancel();
  }

  /**
   * Invalidates cached permissions now, and again when the next token expires, since its connections stay
   * open.
   */
  #reauthorize(): void {
    this.#state++;
    this.#changed();
    this.#expiry?.cancel();
    const nowMs = this.#runtime.wallMs();
    const next = this.authenticator.nextExpiryMs(nowMs);
    if (next === Infinity) return;
    this.#expiry = this.#runtime.after(Math.min(next - nowMs, tokenCheckMs), () => this.#reauthorize());
  }
}
