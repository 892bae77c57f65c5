import type { Runtime, TimerHandle } from '../../src/base/runtime.js';
import { toError } from '../../src/base/thrown.js';
import type { AncestryTracker } from '../../src/consensus/log/ancestry/ancestry_tracker.js';
import { type Ancestry, currentRunId } from '../../src/model/ancestry.js';
import type { WitnessedMembers } from '../../src/gen/skerry/v1/meta.js';
import { type DescribeStoreResponse, PlacementRecoveryService } from '../../src/gen/skerry/v1/placement_recovery.js';
import type { Dial } from '../../src/net/rpc/channel.js';
import {
  generationCheckDelayMs,
  generationCheckMs,
  generationCheckStoresMax,
  generationConfirmedMs,
} from '../limits.js';
import { inOneStep, type PacedWork } from '../paced_work.js';
import type { ClusterState } from '../state/cluster_state.js';
import type { StoreRecord } from '../state/state_records.js';
import type { ClusterView } from '../view/cluster_view.js';
import { callOnce } from './member_connections.js';

/** The cost of opening a connection, in visits to a shard. */
const workPerDial = 128;

/** The stores that a check asks: those that do not report to this member, or have not anchored its run. */
type Scope = 'silent' | 'unanchored';

export interface GenerationCheckOptions {
  readonly runtime: Runtime;
  readonly paced: PacedWork;
  readonly memberId: number;
  readonly ancestry: Pick<
    AncestryTracker,
    | 'check'
    | 'ownRestore'
    | 'restoreName'
    | 'isCopyDespiteRestore'
    | 'refuse'
    | 'present'
    | 'anchor'
    | 'isAnchored'
    | 'stores'
  >;
  readonly dialStore: Dial;
  readonly state: () => ClusterState;
  /** The view of this member while it leads, and otherwise null. */
  readonly view: () => Pick<ClusterView, 'hasRecentReport'> | null;
  /** Called when a store reports a later generation, except during start(). */
  readonly superseded: () => void;
  readonly fatal: (error: Error) => void;
}

/**
 * Asks the stores whether a recovery has replaced this member's group (INV-58). A majority of old members
 * would otherwise keep a leader and serve clients until the new leader's next notice. The responses also
 * expose a member that runs on an old copy of its directory (INV-73).
 *
 * A store confirms the member's generation by reporting in a session, or by responding to a check.
 *
 * - A member asks when it starts. It serves even if the stores do not respond, since placement may start
 *   before them, but keeps asking until most of them have confirmed.
 * - A leader keeps asking the stores that do not report to it, since a partition may be hiding a recovery.
 * - Every member keeps asking a store until that has anchored its current run (src/model/ancestry.ts). A follower
 *   has no other contact with the stores, which learn of its runs from the leader.
 * - A member is in doubt while at most half of the stores confirm. A minority is not enough, because the
 *   stores at the site of the old members may have missed the recovery too.
 */
export class GenerationCheck {
  readonly #options: GenerationCheckOptions;
  readonly #timer: TimerHandle;
  /** When each store last responded without a later generation, on the monotonic clock. */
  readonly #confirmedAtMs = new Map<number, number>();
  /** The stores in the state that have failed checkRestore(). */
  readonly #intactStores = new Set<number>();
  /** The stores that have saved an anchored position of this run, or for whose anchor there is no space. */
  readonly #anchoredStores = new Set<number>();
  /** The position at which the next check continues, if there are too many stores for one. */
  readonly #cursors: Record<Scope, number> = { silent: 0, unanchored: 0 };
  /** True from a first check that left the member in doubt until most stores have confirmed. */
  #isStarting = false;
  readonly #repeating = new Set<Scope>();
  #nextCheck: Promise<void> | null = null;
  #isClosed = false;

  constructor(options: GenerationCheckOptions) {
    this.#options = options;
    this.#timer = options.runtime.every(generationCheckMs, () => {
      if (this.#needsConfirmation) this.repeat();
      this.#repeat('unanchored');
    });
  }

  get #needsConfirmation(): boolean {
    return this.#isStarting || this.#options.view() !== null;
  }

  get isInDoubt(): boolean {
    return this.#needsConfirmation && !this.#doMostConfirm();
  }

  /**
   * Returns false if this member runs on an accepted copy, and a store that has seen a later state has not
   * accepted the same restore. The member must not serve that store, because it would overwrite the store's
   * newer keyspaces and users. Both names are durable, so no flag or order of starts changes the result.
   *
   * The member exits once half of the stores have failed, because most can then never confirm it. One store
   * is not enough, or a machine that missed the restore could stop placement at any later time.
   */
  checkRestore(storeId: number, records: WitnessedMembers | undefined): boolean {
    const { memberId, ancestry, state } = this.#options;
    const witnessed = records?.byMemberId[memberId];
    this.#intactStores.delete(storeId);
    if (witnessed === undefined || witnessed.restoredAtMs >= ancestry.ownRestore.restoredAtMs) return true;
    if (records?.restoreName === ancestry.restoreName || !ancestry.isCopyDespiteRestore(witnessed)) return true;
    const record = state().stores.get(storeId);
    // A removed store gets no session anyway, and must learn of its removal.
    if (record?.state === 'tombstone') return true;
    if (record !== undefined) this.#intactStores.add(storeId);
    const stores = state().stores.withoutTombstones();
    if (2 * stores.filter((store) => this.#intactStores.has(store.storeId)).length >= stores.length)
      ancestry.refuse(`store ${storeId} has not accepted a restore of the same name, and has seen a later state`);
    return false;
  }

  /** Makes the first check. Returns false if the member has been superseded. */
  async start(): Promise<boolean> {
    if ((await Promise.all(this.#askStores('silent'))).includes(true)) return false;
    this.#isStarting = !this.#doMostConfirm();
    return true;
  }

  /** Asks the stores again, unless the previous repetition is still in progress. */
  repeat(): void {
    this.#repeat('silent');
  }

  #repeat(scope: Scope): void {
    if (this.#repeating.has(scope)) return;
    this.#repeating.add(scope);
    void this.#check(scope).then(() => this.#repeating.delete(scope));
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
        resolve(this.#isClosed ? undefined : this.#check('silent'));
      });
    }));
  }

  close(): void {
    this.#isClosed = true;
    this.#timer.cancel();
  }

  async #check(scope: Scope): Promise<void> {
    const { superseded, fatal } = this.#options;
    try {
      // One store's report is proof, so it does not wait for the stores that cannot be reached.
      await Promise.all(this.#askStores(scope).map(async (reply) => (await reply) && superseded()));
      this.#isStarting &&= !this.#doMostConfirm();
    } catch (error) {
      fatal(toError(error));
    }
  }

  #stores(): StoreRecord[] {
    const { stores } = this.#options.state();
    return stores.withoutTombstones().filter(({ address }) => address !== '');
  }

  #isReporting(storeId: number): boolean {
    return this.#options.view()?.hasRecentReport(storeId) ?? false;
  }

  #doMostConfirm(): boolean {
    const sinceMs = this.#options.runtime.nowMs() - generationConfirmedMs;
    const stores = this.#stores();
    const confirming = stores.filter(
      ({ storeId }) => this.#isReporting(storeId) || (this.#confirmedAtMs.get(storeId) ?? -Infinity) >= sinceMs,
    );
    return stores.length === 0 || 2 * confirming.length > stores.length;
  }

  #listStores(scope: Scope): StoreRecord[] {
    const isSilent = (storeId: number): boolean => !this.#isReporting(storeId);
    if (scope === 'silent') return this.#stores().filter(({ storeId }) => isSilent(storeId));
    return this.#stores().filter(({ storeId }) => {
      if (this.#anchoredStores.has(storeId)) return false;
      // The other scope anchors the run too. A store that reports without an ancestry is too old for anchors.
      return isSilent(storeId) ? !this.#needsConfirmation : this.#options.ancestry.stores.recall(storeId) !== undefined;
    });
  }

  /** Takes the next step to anchor this run at a store whose record has passed the check. */
  #anchor(storeId: number, witnessed: Ancestry | undefined): void {
    const { ancestry } = this.#options;
    const runId = currentRunId(ancestry.present());
    if (witnessed === undefined || currentRunId(witnessed) !== runId) return;
    if (!ancestry.anchor('other', storeId) || witnessed.anchored?.runId === runId) this.#anchoredStores.add(storeId);
  }

  /** Asks some stores, in rotation. A result is true for a later generation. */
  #askStores(scope: Scope): Promise<boolean>[] {
    const { runtime, paced, dialStore, state, memberId, ancestry } = this.#options;
    const stores = this.#listStores(scope);
    const from = this.#cursors[scope] < stores.length ? this.#cursors[scope] : 0;
    this.#cursors[scope] = from + generationCheckStoresMax;
    const chosen = [...stores.slice(from), ...stores.slice(0, from)].slice(0, generationCheckStoresMax);
    const runId = currentRunId(ancestry.present());
    return chosen.map(async ({ storeId, address }) => {
      const method = PlacementRecoveryService.describeStore;
      const anchored = ancestry.isAnchored('other', storeId) ? { memberId, runId, storeId } : undefined;
      const call = (): Promise<DescribeStoreResponse | null> | null =>
        this.#isClosed
          ? null
          : callOnce(dialStore(address), method, { withCatalog: false, anchored }, generationCheckMs);
      const reply = await paced.run(inOneStep(call, workPerDial), 'commands');
      if (reply?.store?.clusterId !== state().clusterId) return false;
      if ((reply.memberList?.generation ?? 0) > state().generation) return true;
      // Another store may have taken over the address.
      const { storeId: responderId, witnessedMembers } = reply.store;
      const witnessed = witnessedMembers?.byMemberId[memberId];
      if (!this.checkRestore(responderId, witnessedMembers)) return false;
      if (!ancestry.check(witnessed, `store ${responderId}`)) return false;
      this.#confirmedAtMs.set(responderId, runtime.nowMs());
      if (responderId === storeId) this.#anchor(storeId, witnessed);
      return false;
    });
  }
}
