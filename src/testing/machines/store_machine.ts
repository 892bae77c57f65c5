import { memoryBytesRecommended } from '../../../store/memory/limits.js';
import { createStoreMemory } from '../../../store/memory/store_memory.js';
import { storeMigration } from '../../migration/shards/index.js';
import { initialClusterVersion } from '../../model/cluster_version.js';
import { silentLogger } from '../../base/logger.js';
import { CachedEngine } from '../../storage/cached_engine.js';
import { cacheBytesMin } from '../../storage/limits.js';
import type { MultiRaftOptions } from '../../consensus/host/options.js';
import type { RaftLog } from '../../consensus/log/raft_log.js';
import { kvGrpcService } from '../../../store/kv/kv_grpc.js';
import { PlacementCalls, RpcPlacementConnector } from '../../../store/placement/placement_calls.js';
import { placementRecoveryService } from '../../../store/placement/placement_recovery_service.js';
import { RecordedVersion } from '../../../store/placement/recorded_version.js';
import { type PlacementRejection, Registration, type StoreDescription } from '../../../store/placement/registration.js';
import { Store } from '../../../store/store.js';
import type { VirtualRuntime } from '../simulated/virtual_runtime.js';
import { diskReserveBytes, Machine } from './machine.js';

/** A machine that runs a store. This object holds what a real store keeps in its identity file. */
export class StoreMachine extends Machine {
  store: Store | null = null;
  raftLog: RaftLog | null = null;
  storeId = 0;
  clusterId = 0;
  clusterVersion = initialClusterVersion;
  labels: StoreDescription['labels'] = [];
  /** The address that the store registers, if it is not that of its machine. */
  advertiseAddress: string | undefined;
  /** Overrides the thresholds of log compaction from the next start on. */
  compaction: Partial<MultiRaftOptions['compaction']> = {};
  /** The setting end_quarantine. */
  endQuarantine: readonly string[] = [];
  #directoryId = this.#newDirectoryId();
  #incarnation = 0;

  /** With an empty disk, the machine registers as a new store. */
  override loseDisk(): void {
    super.loseDisk();
    this.storeId = 0;
    this.clusterVersion = initialClusterVersion;
    this.#directoryId = this.#newDirectoryId();
  }

  /** Takes the identity file of another store, as a clone of its machine does. */
  copyIdentity(original: StoreMachine): void {
    const { storeId, clusterId, clusterVersion, labels } = original;
    Object.assign(this, { storeId, clusterId, clusterVersion, labels });
    this.#directoryId = original.#directoryId;
    this.#incarnation = original.#incarnation;
  }

  /** Returns a function that resets the machine to an image from just before it registered. */
  takeFirstImage(): () => void {
    const directoryId = this.#directoryId;
    return () => {
      this.loseDisk();
      this.#directoryId = directoryId;
    };
  }

  protected async startProcess(runtime: VirtualRuntime): Promise<void> {
    const { net } = this.environment;
    const incarnation = ++this.#incarnation;
    const connector = new RpcPlacementConnector(net.rpc.dial(this.name, runtime));
    const members = new PlacementCalls(this.environment.placementSeeds(), runtime);
    const registration = new Registration({
      runtime,
      logger: silentLogger,
      members,
      connector,
      store: () => this.#asRegistered(),
      onRejected: (rejection) => this.#onRejected(runtime, rejection),
    });
    const wasRegistered = this.storeId !== 0;
    const renewDirectoryId = (): void => void (this.#directoryId = this.#newDirectoryId());
    if (!wasRegistered) Object.assign(this, await registration.waitForIds(renewDirectoryId));
    this.clusterVersion = await registration.waitForVersion(this.clusterVersion);
    const { clusterId, storeId } = this;
    const host = { hostId: storeId, clusterId, incarnation };
    const { log: raftLog, ...parts } = await this.raftParts(runtime, net.storeRaft, host, { wasRegistered });
    const store = await Store.open({
      clusterId,
      storeId,
      incarnation,
      runtime,
      logger: silentLogger,
      ...parts,
      // The cache is small, so that evictions happen.
      engine: new CachedEngine(this.engine, cacheBytesMin),
      memory: createStoreMemory(memoryBytesRecommended),
      raftLog,
      connector,
      members,
      registration,
      endQuarantine: this.endQuarantine,
      migration: storeMigration,
      clusterVersion: new RecordedVersion(this.clusterVersion, (version) => (this.clusterVersion = version)),
      uptimeMs: () => runtime.uptimeMs(),
      dataDirectory: '/',
      reportIntervalMs: 1_000,
      capacityBytes: 0,
      diskReserveBytes,
      // A low threshold lets shards hibernate between two operations.
      raft: { leases: this.usesLeases, hibernateAfterTicks: 4, compaction: this.compaction },
      // No injected fault excuses a contradiction, although the store survives it.
      onContradiction: (error) => this.environment.unexpected(error),
      fatal: this.fatal(runtime),
    });
    const recovery = placementRecoveryService({
      store,
      logger: silentLogger,
      fatal: this.fatal(runtime),
      description: () => this.#asRegistered(),
      serversAreAuthenticated: false,
    });
    net.rpc.listen(this.address, runtime, [kvGrpcService(store.kv, () => runtime.wallMs()), recovery], this.name);
    await registration.announce(parts.ancestry);
    await store.start();
    this.raftLog = raftLog;
    this.store = store;
  }

  protected forgetProcess(): void {
    this.store = null;
    this.raftLog = null;
  }

  /**
   * An administrator would reuse the machine of a removed store with an empty disk. Any other rejection is
   * fatal.
   */
  #onRejected(runtime: VirtualRuntime, error: PlacementRejection): void {
    if (error.typed.detail?.$case !== 'failedPrecondition') {
      this.fatal(runtime)(error);
      return;
    }
    if (this.runtime !== runtime) return;
    this.environment.log(`${this.name} is rejected: ${error.message}`);
    this.retire();
  }

  /** Retires a store whose removal is complete. Its machine comes back as a new store. */
  retire(): void {
    this.loseDisk();
    this.boot();
  }

  #asRegistered(): StoreDescription {
    const { clusterId, storeId, advertiseAddress: address = this.address, labels } = this;
    const directoryId = this.#directoryId;
    return { clusterId, storeId, address, labels, version: 'sim', engine: 'memory', directoryId };
  }

  #newDirectoryId(): string {
    return `${this.name}-${this.prng.nextU32()}`;
  }
}
