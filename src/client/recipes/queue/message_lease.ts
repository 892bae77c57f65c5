import type { Runtime, TimerHandle } from '../../../base/runtime.js';
import type { KeyspaceClient } from '../../core/keyspace_client.js';
import { SkerryError } from '../../errors.js';
import { renewalShare } from './limits.js';

interface LeaseOptions {
  readonly client: Pick<KeyspaceClient, 'clusterTimeMs'>;
  readonly runtime: Runtime;
  readonly visibilityTimeoutMs: number;
  readonly renew: boolean;
  /** Hides the message until about `dueMs`. Returns the actual time, or null if the message was taken. */
  extend(dueMs: number): Promise<number | null>;
  /** Receives the error of a renewal, which is then retried. */
  report(error: unknown): void;
}

/** Keeps a claimed message invisible to other consumers while its handler runs. */
export class MessageLease {
  readonly #options: LeaseOptions;
  readonly #lost = new AbortController();
  #expiry: TimerHandle | null = null;
  #nextRenewal: TimerHandle | null = null;
  #renewal: Promise<void> = Promise.resolve();
  #isEnded = false;

  /** `dueMs` is the cluster time until which the claim has hidden the message. */
  constructor(dueMs: number, options: LeaseOptions) {
    this.#options = options;
    this.#expireAt(dueMs);
    this.#scheduleRenewal();
  }

  /** Aborted when another consumer may receive the message. */
  get signal(): AbortSignal {
    return this.#lost.signal;
  }

  /** Stops renewing, and waits for a renewal that is in flight. */
  end(): Promise<void> {
    this.#isEnded = true;
    this.#expiry?.cancel();
    this.#nextRenewal?.cancel();
    return this.#renewal;
  }

  /** Stops renewing, and aborts the handler. */
  abort(reason: unknown): void {
    void this.end();
    this.#lost.abort(reason);
  }

  #expireAt(dueMs: number): void {
    const { client, runtime } = this.#options;
    this.#expiry?.cancel();
    if (!this.#isEnded)
      this.#expiry = runtime.after(Math.max(0, dueMs - client.clusterTimeMs()), () => this.abort(expiredError()));
  }

  #scheduleRenewal(): void {
    const { runtime, renew, visibilityTimeoutMs } = this.#options;
    if (!renew || this.#isEnded) return;
    this.#nextRenewal = runtime.after(visibilityTimeoutMs * renewalShare, () => void (this.#renewal = this.#renew()));
  }

  async #renew(): Promise<void> {
    const { client, visibilityTimeoutMs } = this.#options;
    try {
      const dueMs = await this.#options.extend(client.clusterTimeMs() + visibilityTimeoutMs);
      if (dueMs !== null) this.#expireAt(dueMs);
      else this.abort(expiredError());
    } catch (error) {
      this.#options.report(error);
    }
    this.#scheduleRenewal();
  }
}

export function expiredError(): SkerryError {
  return new SkerryError('DEADLINE_EXCEEDED', 'the visibility timeout of the message expired before it was handled');
}
