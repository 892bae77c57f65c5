import type { Ancestry } from '../../src/model/ancestry.js';
import {
  type ClusterVersion,
  initialClusterVersion,
  supportedVersions,
  versionConflict,
} from '../../src/model/cluster_version.js';
import type { Logger } from '../../src/base/logger.js';
import { type Runtime, sleep, type TimerHandle, within } from '../../src/base/runtime.js';
import { errorMessage } from '../../src/base/thrown.js';
import type { AncestryTracker } from '../../src/consensus/log/ancestry/ancestry_tracker.js';
import { clusterMismatch, failedPrecondition, type TypedError } from '../../src/model/wire_errors.js';
import type { RegisterStoreRequest, RegisterStoreResponse } from '../../src/gen/skerry/v1/placement.js';
import { addressTakenRetryMs, directoryCheckMs } from '../limits.js';
import type { PlacementCalls, PlacementConnector } from './placement_calls.js';

/** Transient errors from a member that is slow, busy or not the leader. Every request is safe to retry. */
const transientErrors: ReadonlySet<NonNullable<TypedError['detail']>['$case']> = new Set([
  'placementUnavailable',
  'serverIsBusy',
  'deadlineExceeded',
  'undetermined',
]);

/** A permanent error from placement, which a retry would not fix. */
export class PlacementRejection extends Error {
  override readonly name = 'PlacementRejection';
  readonly typed: TypedError;

  constructor(typed: TypedError) {
    super(typed.message);
    this.typed = typed;
  }

  /** The reason of a failed precondition, or null for any other error. */
  get reason(): string | null {
    const { detail } = this.typed;
    return detail?.$case === 'failedPrecondition' ? detail.value.reason : null;
  }
}

/** The description that a store sends when it registers. */
export type StoreDescription = Omit<RegisterStoreRequest, 'supportedVersions'>;

interface RegistrationOptions {
  readonly runtime: Runtime;
  readonly logger: Logger;
  readonly members: PlacementCalls;
  readonly connector: Pick<PlacementConnector, 'bootstrap' | 'registerStore'>;
  /** Returns the current description. clusterId and storeId are 0 for a new store. */
  readonly store: () => StoreDescription;
  /** Called if placement rejects a registered store, because it was removed or has the wrong directory. */
  readonly onRejected: (rejection: PlacementRejection) => void;
}

/**
 * Keeps this store's record at placement up to date.
 *
 * - On its first start, the store waits for placement to assign its ids.
 * - On every start it presents the ancestry of its data directory, and waits briefly for the response.
 * - It keeps reporting its address in the background, and does so again whenever placement has a different
 *   one. An unresponsive store loses its address if another store registers with it.
 */
export class Registration {
  readonly #options: RegistrationOptions;
  #reporting = false;
  #stopped = false;
  #retry: TimerHandle | null = null;
  #ancestry: AncestryTracker | null = null;
  /** Ends the wait of announce(). */
  #endWait: () => void = () => undefined;

  constructor(options: RegistrationOptions) {
    this.#options = options;
  }

  /** host:port that clients and other stores dial. */
  get address(): string {
    return this.#options.store().address;
  }

  /**
   * Requests the ids of a new store, and retries indefinitely. `renewDirectoryId` is called if the directory
   * is an image from before another store registered with it. It has no data, so it joins as a new store.
   * @throws PlacementRejection
   */
  async waitForIds(
    renewDirectoryId: () => void,
  ): Promise<{ clusterId: number; storeId: number; clusterVersion: ClusterVersion }> {
    const { logger } = this.#options;
    const { clusterId, clusterVersion } = await this.#findCluster();
    const { storeId } = await this.#register({ clusterId }).catch((error: unknown) => {
      if (!(error instanceof PlacementRejection && error.reason === 'DIRECTORY_DUPLICATED')) throw error;
      logger.warn({ reason: error.message }, 'this data directory is a copy without data; joining as a new store');
      renewDirectoryId();
      return this.#register({ clusterId });
    });
    return { clusterId, storeId, clusterVersion };
  }

  /**
   * Returns the version at which a registered store starts. If it has recorded an unsupported one, it waits for
   * placement, and retries indefinitely. Only placement knows whether the store has missed a raise, or the
   * cluster is still that old and may have running servers that this store must not join.
   * @throws PlacementRejection
   */
  async waitForVersion(recorded: ClusterVersion): Promise<ClusterVersion> {
    if (recorded.active >= supportedVersions.min) return recorded;
    const { store, logger } = this.#options;
    logger.info({ ...recorded }, 'waiting for placement to upgrade the cluster: start a majority of its members');
    const { clusterId, clusterVersion } = await this.#findCluster();
    if (clusterId !== store().clusterId) throw new PlacementRejection(clusterMismatch(store().clusterId, clusterId));
    return clusterVersion;
  }

  /** @throws PlacementRejection if this store does not support the version of the cluster */
  async #findCluster(): Promise<{ clusterId: number; clusterVersion: ClusterVersion }> {
    const { clusterId, clusterVersion = initialClusterVersion } = await this.#callPlacement((member) =>
      this.#options.connector.bootstrap(member),
    );
    const conflict = versionConflict('this store', supportedVersions, clusterVersion);
    if (conflict !== null) throw new PlacementRejection(failedPrecondition('VERSION_UNSUPPORTED', conflict));
    return { clusterId, clusterVersion };
  }

  /**
   * Reports this store's address and ancestry before the store contacts its peers, which may know less about
   * its directory than placement. Resolves when placement has responded, is unreachable or takes too long.
   * @throws the error of the ancestry tracker if the directory is a copy
   */
  async announce(ancestry: AncestryTracker): Promise<void> {
    this.#ancestry = ancestry;
    const responded = new Promise<void>((resolve) => (this.#endWait = resolve));
    this.reportAddress();
    await within(this.#options.runtime, directoryCheckMs, responded);
    await ancestry.throwIfRefused();
  }

  /** Reports this store's address to placement, unless a report is in flight. */
  reportAddress(): void {
    if (this.#reporting || this.#stopped) return;
    this.#reporting = true;
    void this.#register({})
      .then(
        () => (this.#reporting = false),
        (error: unknown) => this.#failed(error),
      )
      .finally(this.#endWait);
  }

  /** Called with the address that placement has on record for this store. */
  recorded(address: string): void {
    if (address !== this.address) this.reportAddress();
  }

  stop(): void {
    this.#stopped = true;
    this.#retry?.cancel();
    this.#endWait();
  }

  #failed(error: unknown): void {
    const { runtime, logger, onRejected } = this.#options;
    if (this.#stopped) return;
    if (!(error instanceof PlacementRejection)) throw error;
    if (error.reason !== 'ADDRESS_TAKEN') {
      onRejected(error);
      return;
    }
    // Keep serving connected clients. The other store with this address may be the misconfigured one.
    logger.error({ address: this.address, reason: error.message }, 'clients and other stores cannot find this store');
    this.#retry = runtime.after(addressTakenRetryMs, () => {
      this.#reporting = false;
      this.reportAddress();
    });
  }

  #register(change: Partial<RegisterStoreRequest>): Promise<RegisterStoreResponse> {
    const { connector, store, members } = this.#options;
    return this.#callPlacement((member) => {
      const ancestry = this.#ancestry;
      const ancestries = ancestry && {
        lineage: ancestry.present(),
        witnessedMembers: { byMemberId: ancestry.members.recallAll(), restoreName: ancestry.restoreName },
      };
      const current = { supportedVersions, generation: members.generation, ...ancestries };
      return connector.registerStore(member, { ...store(), ...change, ...current });
    });
  }

  /** Asks one member after another until one responds. @throws PlacementRejection */
  async #callPlacement<T extends { readonly error: TypedError | undefined; readonly witnessed?: Ancestry | undefined }>(
    call: (address: string) => Promise<T>,
  ): Promise<T> {
    const { runtime, logger, members } = this.#options;
    let next = members.current;
    const unreachable = new Set<string>();
    for (let warned = false; ; warned = true) {
      const address = next;
      let problem: string;
      let leader = '';
      try {
        const response = await call(address);
        if (response.error === undefined) {
          members.recordSuccess();
          return response;
        }
        const { detail, message } = response.error;
        const { witnessed } = response;
        if (witnessed !== undefined && detail?.$case === 'placementUnavailable')
          this.#ancestry?.noteDeferred(witnessed);
        // The tracker ends the process if the directory is a copy. Otherwise placement may yet accept it.
        if (witnessed !== undefined && this.#ancestry?.check(witnessed, 'placement') === false) this.#endWait();
        const isTransient = witnessed !== undefined || (detail !== undefined && transientErrors.has(detail.$case));
        // A new store has no data to keep serving, and starts over with the cluster that it was configured
        // for.
        const maySkip = this.#reporting || !members.isConfigured(address);
        if (!isTransient && !(maySkip && members.isForeign(address, response.error, logger)))
          throw new PlacementRejection(response.error);
        problem = message;
        if (detail?.$case === 'placementUnavailable') leader = detail.value.leaderAddress;
      } catch (error) {
        if (error instanceof PlacementRejection) throw error;
        problem = errorMessage(error);
        if (unreachable.add(address).size >= members.addresses.length) this.#endWait();
      }
      const pauseMs = members.recordFailure(address, leader);
      // Choose now, because other calls may rotate back to the failed member during the pause.
      next = members.current;
      await sleep(runtime, pauseMs);
      if (this.#stopped) throw new Error('the store is stopping');
      const known = { address, problem, members: members.addresses };
      if (!warned) logger.warn(known, 'placement is not responding yet; retrying');
    }
  }
}
