import { type Admission, Authenticator, everybody } from '../../src/access/authenticator.js';
import type { Identity } from '../../src/base/identity.js';
import type { Runtime, TimerHandle } from '../../src/base/runtime.js';
import type { Engine } from '../../src/engine/engine.js';
import { storeKey } from '../../src/engine/keys.js';
import { serverIsBusy } from '../../src/base/wire_errors.js';
import { AccessRules } from '../../src/gen/skerry/v1/access.js';
import { busyRetryAfterMs, tokenCheckMs } from '../limits.js';

const rowKey = storeKey('access_rules');

/** Who sends operations over a connection. */
export interface Requester {
  readonly identity: Identity;
  /** SHA-256 of its token; null or absent: it has none. */
  readonly tokenHash?: Buffer | null;
  /** What it may do, as of a state of the rules. Only StoreAccess looks at it. */
  admitted?: { readonly state: number; readonly admission: Admission } | null;
}

/**
 * Who may do what, as placement said last. The store keeps it on its disk and judges by itself: while
 * placement is away, nobody is locked out and nobody let in.
 *
 * What a connection may do is found out once for each state of the rules, not for each operation. So a change
 * counts at once, also for connections that are open.
 */
export class StoreAccess {
  /** Version of the rules that are on disk, too; 0: none. */
  version = 0;
  private readonly authenticator = new Authenticator();
  /** Grows when somebody may do more or less than before. */
  private state = 0;
  /** True while the store has yet to hear the rules from placement: nobody is let in before. */
  private isUnknown = false;
  private readonly engine: Engine;
  private readonly runtime: Runtime;
  private readonly changed: () => void;
  private expiry: TimerHandle | null = null;

  /** `changed`: ends what open connections may no longer do. */
  constructor(engine: Engine, runtime: Runtime, changed: () => void) {
    this.engine = engine;
    this.runtime = runtime;
    this.changed = changed;
  }

  /** `mayHaveNone`: the store is new, or lost rows. Otherwise it is of a time when everybody was let in. */
  async load(mayHaveNone: boolean): Promise<void> {
    const [row] = await this.engine.getMany([rowKey]);
    if (row === null || row === undefined) {
      this.isUnknown = mayHaveNone;
      return;
    }
    const rules = AccessRules.decode(row);
    this.authenticator.take(rules);
    this.judgeAnew();
    this.version = rules.version;
  }

  /** Takes placement's rules. Resolves once they are on disk (false: not new). Rejects if that fails. */
  async update(rules: AccessRules): Promise<boolean> {
    // An earlier leader may not know yet that it is none.
    if (rules.version < this.authenticator.rules.version) return false;
    const isNew = rules.version > this.authenticator.rules.version;
    if (isNew || this.isUnknown) {
      this.isUnknown = false;
      this.authenticator.take(rules);
      this.judgeAnew();
    }
    if (!isNew) return false;
    const batch = this.engine.newBatch();
    batch.put(rowKey, Buffer.from(AccessRules.encode(rules).finish()));
    await this.engine.write(batch);
    await this.engine.sync();
    this.version = Math.max(this.version, rules.version);
    return true;
  }

  admit(visitor: Requester): Admission {
    if (!this.authenticator.rules.required && !this.isUnknown) return everybody;
    const { admitted, identity, tokenHash = null } = visitor;
    if (admitted?.state === this.state) return admitted.admission;
    const admission = this.isUnknown
      ? { error: serverIsBusy('access_rules', busyRetryAfterMs) }
      : this.authenticator.admit({ identity, tokenHash }, this.runtime.wallMs());
    visitor.admitted = { state: this.state, admission };
    return admission;
  }

  stop(): void {
    this.expiry?.cancel();
  }

  /** Now, and when a token expires: its connections stay open, so somebody has to look. */
  private judgeAnew(): void {
    this.state++;
    this.changed();
    this.expiry?.cancel();
    const nowMs = this.runtime.wallMs();
    const next = this.authenticator.nextExpiryMs(nowMs);
    if (next === Infinity) return;
    this.expiry = this.runtime.after(Math.min(next - nowMs, tokenCheckMs), () => this.judgeAnew());
  }
}
