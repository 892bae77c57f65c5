import { placementRecoveryVersion } from '../../src/model/cluster_version.js';
import type { Runtime, TimerHandle } from '../../src/base/runtime.js';
import { toError } from '../../src/base/thrown.js';
import { PlacementRecoveryService } from '../../src/net/gen/skerry/v1/placement_recovery.js';
import type { Dial } from '../../src/net/rpc/channel.js';
import { generationCheckDelayMs, generationCheckMs, generationCheckStoresMax } from '../limits.js';
import type { ClusterState } from '../state/cluster_state.js';
import { callOnce } from './member_connections.js';

export interface GenerationCheckOptions {
  readonly runtime: Runtime;
  readonly dialStore: Dial;
  readonly state: () => ClusterState;
  /** Called when a store reports a later generation, except during start(). */
  readonly superseded: () => void;
  readonly fatal: (error: Error) => void;
}

/**
 * Asks some stores whether a recovery has replaced this member's group (INV-58). A majority of old members
 * would otherwise elect a leader and serve clients until the new leader's next notice.
 *
 * A member asks before it serves. It serves even if the stores do not respond, since placement may start
 * before them, but it is then in doubt and keeps asking until most of them have responded. A minority is not
 * enough, because the stores at the site of the old members may have missed the recovery too.
 */
export class GenerationCheck {
  readonly #options: GenerationCheckOptions;
  /** The addresses of the stores that have responded without a later generation. */
  readonly #responded = new Set<string>();
  /** Runs while the member is in doubt. */
  #timer: TimerHandle | null = null;
  #isRepeating = false;
  #nextCheck: Promise<void> | null = null;
  #isClosed = false;

  constructor(options: GenerationCheckOptions) {
    this.#options = options;
  }

  get isInDoubt(): boolean {
    return this.#timer !== null;
  }

  /** Makes the first check. Returns false if the member has been superseded. */
  async start(): Promise<boolean> {
    if ((await Promise.all(this.#askStores())).includes(true)) return false;
    if (!this.#isClosed && !this.#haveMostResponded())
      this.#timer = this.#options.runtime.every(generationCheckMs, () => this.repeat());
    return true;
  }

  /** Asks the stores again, unless the previous repetition is still in progress. */
  repeat(): void {
    if (this.#isRepeating) return;
    this.#isRepeating = true;
    void this.#check().then(() => (this.#isRepeating = false));
  }

  /**
   * Resolves after a check that begins after this call, because one in progress may be waiting on a link that
   * was still down. Calls in close succession share a check. It never rejects.
   */
  nextCheck(): Promise<void> {
    const { runtime } = this.#options;
    return (this.#nextCheck ??= new Promise((resolve) => {
      runtime.after(generationCheckDelayMs, () => {
        this.#nextCheck = null;
        resolve(this.#isClosed ? undefined : this.#check());
      });
    }));
  }

  close(): void {
    this.#isClosed = true;
    this.#endDoubt();
  }

  async #check(): Promise<void> {
    const { superseded, fatal } = this.#options;
    try {
      // One store's report is proof, so it does not wait for the stores that cannot be reached.
      await Promise.all(this.#askStores().map(async (reply) => (await reply) && superseded()));
      if (this.#haveMostResponded()) this.#endDoubt();
    } catch (error) {
      fatal(toError(error));
    }
  }

  #endDoubt(): void {
    this.#timer?.cancel();
    this.#timer = null;
  }

  #addresses(): string[] {
    const { clusterVersion, stores } = this.#options.state();
    if (clusterVersion.required < placementRecoveryVersion) return [];
    return stores.addresses().slice(-generationCheckStoresMax);
  }

  #haveMostResponded(): boolean {
    const addresses = this.#addresses();
    const responded = addresses.filter((address) => this.#responded.has(address));
    return addresses.length === 0 || 2 * responded.length > addresses.length;
  }

  /** Each result is true if its store reports a later generation. */
  #askStores(): Promise<boolean>[] {
    const { dialStore, state } = this.#options;
    return this.#addresses().map(async (address) => {
      const method = PlacementRecoveryService.describeStore;
      const reply = await callOnce(dialStore(address), method, { withCatalog: false }, generationCheckMs);
      if (reply?.store?.clusterId !== state().clusterId) return false;
      if ((reply.memberList?.generation ?? 0) > state().generation) return true;
      this.#responded.add(address);
      return false;
    });
  }
}
