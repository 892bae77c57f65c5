import { assert, must } from '../../src/base/assert.js';
import { type ClusterVersion, versionConflict, versionHoldKey } from '../../src/model/cluster_version.js';
import { findOwnId, sessionIdFor } from '../../src/access/session_owner.js';
import type { AccessRules } from '../../src/gen/skerry/v1/access.js';
import { membersMax, reportedIdMax, inconsistenciesMax } from '../limits.js';
import type { ScrubVerdict } from '../scrub/verdict.js';
import { keyspaceExists } from '../../src/model/wire_errors.js';
import { ReplicaRole, type Shard } from '../../src/gen/skerry/v1/meta.js';
import { restoreMarkerPrefix } from '../../src/model/backup_report.js';
import { AccessTable } from './tables/access_table.js';
import type { CommandOutcome, PlacementCommand, ScrubResult, ShardPlan } from './commands.js';
import { GapTable } from './tables/gap_table.js';
import { wholeKeyspace } from './hex_spans.js';
import { containsId, excludeId } from './id_ranges.js';
import { KeyspaceTable, withRules } from './tables/keyspace_table.js';
import { type MemberCommand, MemberTable } from './tables/member_table.js';
import { MetadataTable } from './tables/metadata_table.js';
import { OperatorRecords } from './operator_records.js';
import { OverrideCommands } from './override_commands.js';
import { OverrideTable } from './tables/override_table.js';
import type {
  KeyspaceRecord,
  MetaRecord,
  RecoveryRecord,
  ShardRecord,
  ShardTarget,
  StoreRecord,
} from './state_records.js';
import {
  defaultKeyspaceName,
  firstMeta,
  isCompletedBy,
  mayChooseAgain,
  toShardRecord,
  updatesRecord,
} from './state_records.js';
import { ShardRecords } from './tables/record_table.js';
import { type RequestClaim, RequestTable } from './tables/request_table.js';
import { RestorePhase } from './restore_phase.js';
import { checkRowFits } from './row_sizes.js';
import { ShardTable } from './tables/shard_table.js';
import { skipAccessCounters, skipCounters } from './skipped_ids.js';
import { StateChanges } from './state_changes.js';
import { storeRemoved, StoreTable } from './tables/store_table.js';
import { rejectPrecondition, TypedFailure } from '../typed_failure.js';
import { findStride, findUserNumber, lowestSessionId } from './user_sessions.js';
import {
  type CommandRules,
  presentRules,
  type StateEditor,
  type StateMigration,
  withoutMigration,
} from './apply_rules.js';

type CommandKind = PlacementCommand['kind'];
type StateCommand<K extends CommandKind> = { [P in K]: Extract<PlacementCommand, { kind: P }> }[K];

/**
 * The replicated state of the placement group. It is deterministic: the same commands in the same order
 * produce the same state on every member. Shard leaders and store health are not part of it, because each
 * placement leader observes them itself (view/cluster_view.ts).
 */
export class ClusterState {
  readonly stores = new StoreTable();
  readonly keyspaces = new KeyspaceTable();
  readonly shards = new ShardTable();
  readonly gaps = new GapTable();
  readonly overrides = new OverrideTable();
  /** Only src/migration adds targets, and its conversion removes them all. */
  readonly targets = new ShardRecords<ShardTarget>();
  readonly recoveries = new ShardRecords<RecoveryRecord>();
  /** Shards whose replicas were found to differ. */
  readonly scrubResults = new ShardRecords<ScrubVerdict>();
  readonly metadata = new MetadataTable();
  readonly members = new MemberTable();
  readonly operators = new OperatorRecords();
  readonly access = new AccessTable();
  readonly requests = new RequestTable();
  readonly restores: RestorePhase = new RestorePhase(this, {
    nextId: () => this.#nextKeyspaceId(),
    changed: (keyspaceId) => this.#changes.keyspaces.add(keyspaceId),
  });
  readonly migration: StateMigration;
  readonly #editor: StateEditor = {
    state: this,
    changes: () => this.#changes,
    putShard: (shard) => this.#putShard(shard),
    dropShard: (shard) => this.#dropShard(shard),
    putByVersion: (shard) => this.#putByVersion(shard),
    putOverrides: (span, parts) => this.#overrideCommands.putOverrides(span, parts),
    allocateIds: (count) => this.#allocate(count),
    allocateSession: (sessionKind, atLeast) => this.#allocateSession({ kind: 'allocateSession', sessionKind, atLeast }),
    allocateOwnSession: (user, wallMs) => this.#allocateOwnSession(user, wallMs),
  };
  readonly #overrideCommands: OverrideCommands = new OverrideCommands(this.#editor, () => this.#nextOverrideId());
  #meta = firstMeta;
  #changes = new StateChanges();
  /** The rules of the command that is being applied. */
  #rules: CommandRules = presentRules;

  constructor(migration: StateMigration = withoutMigration) {
    this.migration = migration;
  }

  get clusterId(): number {
    return this.#meta.clusterId;
  }

  get clusterVersion(): ClusterVersion {
    return this.#meta.clusterVersion;
  }

  get generation(): number {
    return this.#meta.generation ?? 0;
  }

  get isVersionHeld(): boolean {
    return this.metadata.get(versionHoldKey) !== undefined;
  }

  get metaRecord(): MetaRecord {
    return this.#meta;
  }

  /** Whether the keyspace existed and was dropped. A lagging member may wrongly return false. */
  wasDropped(keyspaceId: number): boolean {
    const { nextKeyspaceId, skippedKeyspaceIds } = this.#meta;
    if (keyspaceId <= 0 || keyspaceId >= nextKeyspaceId || this.keyspaces.get(keyspaceId) !== undefined) return false;
    return !containsId(skippedKeyspaceIds, keyspaceId);
  }

  /** Whether only the members that a recovery replaced can have created this keyspace. */
  isLostKeyspace(keyspaceId: number): boolean {
    return this.keyspaces.get(keyspaceId) === undefined && containsId(this.#meta.skippedKeyspaceIds, keyspaceId);
  }

  /** Whether the store belonged to this cluster and was removed. */
  wasRemoved(storeId: number): boolean {
    const store = this.stores.get(storeId);
    if (store !== undefined) return store.state === 'tombstone';
    return storeId > 0 && storeId < this.#meta.nextStoreId && !containsId(this.#meta.skippedStoreIds, storeId);
  }

  /** Returns the rows that changed since the last call. */
  takeChanges(): StateChanges {
    const taken = this.#changes;
    this.#changes = new StateChanges();
    return taken;
  }

  apply(command: PlacementCommand): CommandOutcome {
    this.#rules = this.migration.selectRules(this);
    try {
      const { claim, earlierClaims = [] } = command;
      const claims = claim === undefined ? earlierClaims : [...earlierClaims, claim];
      return { ok: true, value: claims.length === 0 ? this.#execute(command) : this.#executeOnce(command, claims) };
    } catch (error) {
      if (!(error instanceof TypedFailure)) throw error;
      return { ok: false, error: error.typed };
    }
  }

  #executeOnce(command: PlacementCommand, claims: readonly RequestClaim[]): number {
    const { requests } = this;
    const changed = this.#changes.requests;
    const result = requests.applyOnce(claims, this.generation, changed, () => this.#execute(command));
    // The keyspace may have been dropped while the request was being served.
    const records = claims.flatMap(({ key }) => requests.withKey(key) ?? []);
    requests.erase(records, (id) => this.wasDropped(id), changed);
    this.#rules.limitRequests(requests, changed);
    return result;
  }

  /**
   * The handler of each command, which returns its result. A handler that rejects a command throws
   * TypedFailure before it changes anything.
   */
  readonly #commands: { readonly [K in CommandKind]: (command: StateCommand<K>) => number } = {
    recordRequest: () => 0,
    expireRequests: ({ throughSequence, wallMs }) => {
      this.requests.expire(throughSequence, wallMs, this.#changes.requests);
      return 0;
    },
    createCluster: (command) => this.#createCluster(command),
    bootstrap: ({ clusterId }) => this.#bootstrap(clusterId),
    registerStore: (command) => this.#registerStore(command),
    requireVersion: (command) => this.#requireVersion(command),
    activateVersion: (command) => this.#activateVersion(command),
    skipToVersion: (command) => this.#skipToVersion(command),
    setStoreState: (command) => this.#setStoreState(command),
    removeStore: ({ storeId }) => this.#removeStore(storeId),
    createKeyspace: (command) => this.#createKeyspace(command),
    addShards: (command) => this.#addShards(command),
    abandonKeyspace: ({ keyspaceId }) => this.#dropKeyspace(this.keyspaces.findInPlanning(keyspaceId)),
    dropKeyspace: ({ keyspaceId }) => this.#dropKeyspace(this.keyspaces.find(keyspaceId)),
    shrinkKeyspace: (command) => this.#shrinkKeyspace(command),
    setKeyspaceRules: (command) => this.#setKeyspaceRules(command),
    removeOverrides: ({ keyspaceId, start, end }) => this.#overrideCommands.removeOverrides({ keyspaceId, start, end }),
    setKeyspaceLimits: (command) => this.#setKeyspaceLimits(command),
    markKeyspaceReady: ({ keyspaceId }) => this.#markKeyspaceReady(keyspaceId),
    updateShards: ({ shards }) => shards.filter((shard) => this.#updateShard(shard)).length,
    allocateIds: ({ count }) => this.#allocate(count),
    allocateSession: (command) => this.#allocateSession(command),
    allocateUserSession: (command) => this.#allocateUserSession(command),
    skipIds: ({ restoredAtMs }) => this.#skipIds(restoredAtMs),
    startOperator: (command) => this.#overrideCommands.startOperator(command),
    recordOperators: ({ operators }) =>
      operators.filter((record) => this.#overrideCommands.recordOperator(record)).length,
    recordFindings: ({ findings: scrubResults }) =>
      scrubResults.filter((result) => this.#recordScrubResult(result)).length,
    buryStores: ({ storeIds }) => this.#tombstoneStores(storeIds),
    recoverShards: ({ shards }) => this.#recoverShards(shards),
    endRecovery: ({ shardId, version }) => {
      if (this.recoveries.get(shardId)?.epoch.version === version) this.#endRecovery(shardId);
      return 0;
    },
    setMetadata: (command) => this.#setMetadata(command),
    deleteMetadata: (command) => this.#deleteMetadata(command),
    changeAccess: (command) => this.#changeAccess(command),
    putMember: (command) => this.#changeMembers(command),
    moveMember: (command) => this.#moveMember(command),
    removeMember: (command) => this.#changeMembers(command),
    forgetMember: (command) => this.#forgetMember(command),
  };

  #execute<K extends CommandKind>(command: StateCommand<K>): number {
    return must(
      this.#commands[command.kind],
      `a known placement command, not ${command.kind}: upgrade this member`,
    )(command);
  }

  #createCluster({ clusterId, version, hasAdmin }: StateCommand<'createCluster'>): number {
    // The commands of earlier releases lack the field.
    if (this.#meta.clusterId === 0 && hasAdmin !== undefined) {
      this.access.initialize(hasAdmin);
      this.#changes.access = true;
    }
    return this.#bootstrap(clusterId, version);
  }

  #skipToVersion({ version, awaitsUsers }: StateCommand<'skipToVersion'>): number {
    if (awaitsUsers === true && version > this.clusterVersion.active)
      this.access.restore({ ...this.access.rules, isRequiredWithTls: false });
    return this.#activate(version);
  }

  #bootstrap(clusterId: number, version?: number): number {
    if (this.#meta.clusterId === 0 && version) this.#setClusterVersion({ active: version, required: version });
    if (this.#meta.clusterId === 0) this.#setMeta({ clusterId });
    return this.#meta.clusterId;
  }

  #registerStore(command: StateCommand<'registerStore'>): number {
    if (this.wasRemoved(command.storeId)) throw new TypedFailure(storeRemoved(command.storeId));
    // The leader checked this before proposing, but the version may have been raised since.
    const { supportedVersions } = command;
    const conflict = supportedVersions && versionConflict('this store', supportedVersions, this.clusterVersion);
    if (typeof conflict === 'string') rejectPrecondition('VERSION_UNSUPPORTED', conflict);
    const { skippedStoreIds = [] } = this.#meta;
    const wasSkipped = containsId(skippedStoreIds, command.storeId);
    const before = wasSkipped ? undefined : this.stores.registrant(command.storeId, command.directoryId);
    const other = this.stores.atAddress(command.address);
    if (other !== undefined && other.storeId !== before?.storeId) {
      // The previous owner may have moved to another port without registering again yet, so the address is
      // reassigned.
      this.#putStore({ ...other, address: '' });
    }
    const storeId = wasSkipped ? command.storeId : (before?.storeId ?? this.#meta.nextStoreId);
    if (wasSkipped) this.#setMeta({ skippedStoreIds: excludeId(skippedStoreIds, storeId) });
    else if (before === undefined) this.#setMeta({ nextStoreId: storeId + 1 });
    this.#putStore({
      storeId,
      address: command.address,
      labels: command.labels,
      state: before?.state ?? 'up',
      ...(before?.isDrainForced && { isDrainForced: true }),
      version: command.version,
      engine: command.engine,
      directoryId: command.directoryId,
    });
    return storeId;
  }

  #requireVersion({ version, nextStoreId, membersVersion }: StateCommand<'requireVersion'>): number {
    const sameServers = nextStoreId === this.#meta.nextStoreId && membersVersion === this.#meta.membersVersion;
    if (sameServers && !this.isVersionHeld && version > this.clusterVersion.required) {
      this.#setClusterVersion({ ...this.clusterVersion, required: version });
    }
    return this.clusterVersion.required;
  }

  #activateVersion({ version, nextStoreId }: StateCommand<'activateVersion'>): number {
    const isDue = nextStoreId === this.#meta.nextStoreId && version === this.clusterVersion.required;
    return isDue ? this.#activate(version) : this.clusterVersion.active;
  }

  #activate(version: number): number {
    const { active } = this.clusterVersion;
    if (version <= active) return active;
    this.#setClusterVersion({ active: version, required: version });
    this.convertFrom(active);
    return version;
  }

  #setClusterVersion(clusterVersion: ClusterVersion): void {
    this.#setMeta({ clusterVersion });
    this.#changes.clusterVersion = true;
  }

  #setStoreState(command: StateCommand<'setStoreState'>): number {
    const { storeId, otherStoreIds = [] } = command;
    const changed = [storeId, ...otherStoreIds].flatMap((id) => this.#prepareStoreState(id, command) ?? []);
    for (const store of changed) this.#putStore(store);
    return storeId;
  }

  /** Returns the store's new record, or null if it has that state already. */
  #prepareStoreState(storeId: number, { state, isDrainForced }: StateCommand<'setStoreState'>): StoreRecord | null {
    const { isDrainForced: wasForced, ...store } = this.stores.find(storeId);
    if (store.state === state && wasForced === isDrainForced) return null;
    if (store.state === 'tombstone') throw new TypedFailure(storeRemoved(storeId));
    if (state === 'tombstone' && (store.state !== 'draining' || this.shards.idsOn(storeId).size > 0)) {
      const message = `store ${storeId} must be drained before it is removed`;
      rejectPrecondition('STORE_NOT_EMPTY', message);
    }
    return { ...store, state, ...(isDrainForced && { isDrainForced }) };
  }

  #removeStore(storeId: number): number {
    const store = this.stores.find(storeId);
    const replicas = this.shards.idsOn(storeId).size;
    if (replicas > 0) {
      const message = `store ${storeId} has ${replicas} replicas: drain it first (skerry store drain ${storeId})`;
      rejectPrecondition('STORE_NOT_EMPTY', message);
    }
    this.stores.delete(store);
    this.#changes.stores.add(storeId);
    this.#overrideCommands.forgetLearnersOn(storeId);
    return storeId;
  }

  #createKeyspace(command: StateCommand<'createKeyspace'>): number {
    const { name, partitioning, replicaCount, initialShards, rules, ranges, overrides, placedAtMs } = command;
    if (this.keyspaces.named(name) !== undefined) {
      throw new TypedFailure(keyspaceExists(name));
    }
    const isRestoring = this.#rules.admitCreation(this, name, command.isRestore === true);
    const requested = {
      ...(isRestoring && { isRestoring }),
      ...(rules && { rules }),
      ...(ranges && { ranges }),
      ...(placedAtMs !== undefined && { placedAtMs }),
    };
    const keyspace = { name, partitioning, replicaCount, initialShards, phase: 'planning', ...requested } as const;
    checkRowFits({ keyspaceId: this.#meta.nextKeyspaceId, ...keyspace });
    this.restores.release(name);
    const keyspaceId = this.#nextKeyspaceId();
    this.#putKeyspace({ keyspaceId, ...keyspace });
    if (overrides !== undefined) this.#overrideCommands.putOverrides({ keyspaceId, ...wholeKeyspace }, overrides);
    return keyspaceId;
  }

  #addShards(command: StateCommand<'addShards'>): number {
    const keyspace = this.keyspaces.findInPlanning(command.keyspaceId);
    for (const plan of command.shards) this.#putShard(this.#createShardRecord(keyspace, plan));
    const count = this.shards.countShards(keyspace.keyspaceId);
    assert(count <= keyspace.initialShards, 'a keyspace gets as many shards as were announced');
    if (count === keyspace.initialShards) {
      this.#putKeyspace({ ...keyspace, phase: 'creating' });
      if (keyspace.name === defaultKeyspaceName) this.#setMeta({ hadDefaultKeyspace: true });
    }
    return count;
  }

  #createShardRecord(keyspace: KeyspaceRecord, plan: ShardPlan): ShardRecord {
    const shardId = this.#allocate(1 + plan.storeIds.length);
    return {
      shardId,
      keyspaceId: keyspace.keyspaceId,
      partitioning: keyspace.partitioning,
      startKey: plan.startKey,
      endKey: plan.endKey,
      epoch: { confVer: 1, version: 1 },
      replicas: plan.storeIds.map((storeId, i) => ({ replicaId: shardId + 1 + i, storeId, role: ReplicaRole.VOTER })),
      merge: undefined,
    };
  }

  #dropKeyspace(keyspace: KeyspaceRecord): number {
    const { keyspaceId } = keyspace;
    this.#dropShards(keyspaceId, Infinity);
    this.shards.forgetKeyspace(keyspaceId);
    if (this.gaps.delete(keyspaceId)) this.#changes.gaps.add(keyspaceId);
    this.#overrideCommands.putOverrides({ keyspaceId, ...wholeKeyspace }, []);
    this.keyspaces.delete(keyspace);
    if (this.access.forgetKeyspace(keyspaceId)) this.#changes.access = true;
    this.#changes.keyspaces.add(keyspaceId);
    this.requests.erase(this.requests.all(), (id) => id === keyspaceId, this.#changes.requests);
    // The drop of a reserved name gives its restore up.
    if (keyspace.phase === 'reserved')
      this.#deleteMetadata({ key: restoreMarkerPrefix + keyspace.name, ifVersion: undefined });
    else this.#rules.keyspaceRemoved(this, keyspace.name);
    return keyspaceId;
  }

  #shrinkKeyspace({ keyspaceId, count }: StateCommand<'shrinkKeyspace'>): number {
    const keyspace = this.keyspaces.get(keyspaceId);
    // A repeated request to drop the keyspace has removed the rest.
    if (keyspace === undefined) return 0;
    if (keyspace.isDropped !== true)
      this.#putKeyspace({ ...keyspace, phase: 'planning', isDropped: true, ranges: undefined });
    this.#dropShards(keyspaceId, count);
    const left = this.shards.countShards(keyspaceId);
    if (left === 0) this.#dropKeyspace(keyspace);
    return left;
  }

  #dropShards(keyspaceId: number, count: number): void {
    const shards: ShardRecord[] = [];
    for (const shard of this.shards.in(keyspaceId)) if (shards.push(shard) === count) break;
    for (const shard of shards) {
      this.#dropShard(shard);
      this.#endRecovery(shard.shardId);
      this.#changes.droppedShards.push(shard);
    }
  }

  #setKeyspaceRules(command: StateCommand<'setKeyspaceRules'>): number {
    const { keyspaceId } = command;
    this.#putKeyspace(withRules(this.keyspaces.find(keyspaceId), command));
    this.#changes.ruleSpans.push({ keyspaceId, ...wholeKeyspace });
    return keyspaceId;
  }

  #setKeyspaceLimits(command: StateCommand<'setKeyspaceLimits'>): number {
    const keyspace = this.keyspaces.find(command.keyspaceId);
    const storageBytes = command.storageBytes ?? keyspace.limits?.storageBytes ?? 0;
    const requestsPerSecond = command.requestsPerSecond ?? keyspace.limits?.requestsPerSecond ?? 0;
    const limits = storageBytes === 0 && requestsPerSecond === 0 ? undefined : { storageBytes, requestsPerSecond };
    this.#putKeyspace({ ...keyspace, limits });
    return keyspace.keyspaceId;
  }

  #markKeyspaceReady(keyspaceId: number): number {
    const keyspace = this.keyspaces.find(keyspaceId);
    if (keyspace.phase === 'creating') this.#putKeyspace({ ...keyspace, phase: 'ready' });
    return keyspaceId;
  }

  /**
   * Accepts a descriptor if it is newer (INV-40, INV-42) or confirms the record, and returns whether it did.
   * Reports may be reordered.
   */
  #updateShard(provided: Shard): boolean {
    const shard = toShardRecord(provided);
    const keyspace = this.keyspaces.get(provided.keyspaceId);
    if (shard === null || keyspace === undefined || keyspace.isDropped === true) return false;
    const before = this.shards.get(shard.shardId);
    if (before !== undefined && !updatesRecord(shard.epoch, before)) return false;
    if (before !== undefined && before.keyspaceId !== shard.keyspaceId) return false;
    if (this.wasMergedOrDropped(shard)) return false;
    const highest = Math.max(shard.shardId, ...shard.replicas.map((r) => r.replicaId));
    if (highest > reportedIdMax) return false;
    if (!this.#rules.storeShard(this.#editor, shard)) return false;
    const recovery = this.recoveries.get(shard.shardId);
    if (recovery !== undefined && isCompletedBy(recovery, shard)) this.#endRecovery(shard.shardId);
    // Keep the counter above all reported ids, so that no id is allocated twice (INV-43).
    if (highest >= this.#meta.nextId) this.#setMeta({ nextId: highest + 1 });
    return true;
  }

  /** Stores a descriptor so that no key's version goes back (rule 2 of shard_lifecycle.ts). */
  #putByVersion(shard: ShardRecord): boolean {
    const { shardId, keyspaceId, startKey, epoch } = shard;
    if (this.#versionAt(keyspaceId, startKey) > epoch.version) return false;
    const superseded = this.shards.findSuperseded(shard);
    const holder = this.shards.startingAt(keyspaceId, startKey);
    if (holder !== undefined && holder.shardId !== shardId && !superseded.includes(holder)) return false;
    // These records lose keys, or the new one hides a part of them from lookups.
    const affected = new Set([this.shards.get(shardId), this.shards.at(keyspaceId, startKey), ...superseded, shard]);
    for (const record of superseded) this.#dropShard(record);
    this.#putShard(shard);
    for (const record of affected) {
      if (record !== undefined && this.gaps.raiseVersions(this.shards, record)) this.#changes.gaps.add(keyspaceId);
    }
    return true;
  }

  #versionAt(keyspaceId: number, encodedKey: Uint8Array): number {
    const recorded = this.shards.at(keyspaceId, encodedKey)?.epoch.version ?? 0;
    return Math.max(recorded, this.gaps.versionAt(keyspaceId, encodedKey));
  }

  /** Detects a delayed report of a shard that was dropped, or whose keys have had a later version. */
  wasMergedOrDropped({ shardId, keyspaceId, startKey, epoch }: Shard): boolean {
    if (this.shards.get(shardId) !== undefined) return false;
    if (this.wasDropped(keyspaceId) || this.keyspaces.get(keyspaceId)?.isDropped === true) return true;
    return this.#versionAt(keyspaceId, startKey) > (epoch?.version ?? 0);
  }

  #tombstoneStores(storeIds: readonly number[]): number {
    for (const store of storeIds.map((storeId) => this.stores.find(storeId))) {
      if (store.state !== 'tombstone') this.#putStore({ ...store, state: 'tombstone' });
    }
    return storeIds.length;
  }

  #endRecovery(shardId: number): void {
    if (this.recoveries.delete(shardId)) this.#changes.recoveries.add(shardId);
  }

  /** An earlier choice is kept as long as its store is in the cluster (INV-47). */
  #recoverShards(records: readonly RecoveryRecord[]): number {
    const requested = records.filter(({ shardId, replicaId, epoch, range }) => {
      const before = this.recoveries.get(shardId);
      // A renewal chooses no replica, so anything may replace it.
      if (range !== undefined && before?.range?.action.kind !== 'restart') return true;
      const isChosen =
        before !== undefined &&
        this.stores.get(before.storeId)?.state !== 'tombstone' &&
        !mayChooseAgain(before, replicaId, epoch.version);
      return !isChosen && (this.shards.get(shardId)?.epoch.confVer ?? 0) < epoch.confVer;
    });
    for (const record of requested) {
      this.recoveries.put(record);
      this.#changes.recoveries.add(record.shardId);
    }
    return requested.length;
  }

  /** Converts the records of an older cluster version to the active one. */
  convertFrom(version: number): void {
    this.migration.convert(this.#editor, version);
  }

  #recordScrubResult({ shardId, verdict }: ScrubResult): boolean {
    if (this.shards.get(shardId) === undefined) return false;
    const isKnown = this.scrubResults.get(shardId) !== undefined;
    // Above the limit, further inconsistencies are known only to the current leader.
    if (!isKnown && (verdict === null || this.scrubResults.size >= inconsistenciesMax)) return false;
    if (verdict === null) this.scrubResults.delete(shardId);
    else this.scrubResults.put(verdict);
    this.#changes.scrubResults.add(shardId);
    return true;
  }

  #setMetadata({ key, value, ifVersion }: StateCommand<'setMetadata'>): number {
    this.metadata.checkSet(key, value, ifVersion);
    this.#rules.followMarker(this, key, value);
    const version = this.#nextMetadataVersion();
    this.metadata.set({ key, value, version });
    this.#changes.metadata.add(key);
    return version;
  }

  #deleteMetadata({ key, ifVersion }: Omit<StateCommand<'deleteMetadata'>, 'kind'>): number {
    const existed = this.metadata.delete(key, ifVersion);
    const endsRestore = this.#rules.followMarker(this, key, null);
    if (!existed) return Number(endsRestore);
    this.#nextMetadataVersion();
    this.#changes.metadata.add(key);
    return 1;
  }

  #changeAccess({ change, author, wallMs }: StateCommand<'changeAccess'>): number {
    const { lastUserNumber } = this.access.rules;
    const isKeyspace = (id: number): boolean => this.keyspaces.get(id) !== undefined;
    const tokenId = this.access.apply(change, author, wallMs, isKeyspace, this.#rules.admitUser);
    this.#separateUsers(this.access.rules, lastUserNumber, wallMs);
    this.#changes.access = true;
    return tokenId;
  }

  #changeMembers(command: MemberCommand): number {
    const { memberId, isChanged } = this.members.apply(command, this.#meta);
    if (!isChanged) return memberId;
    const nextMemberId = Math.max(this.#meta.nextMemberId, memberId + 1);
    this.#setMeta({ nextMemberId, membersVersion: this.#meta.membersVersion + 1 });
    this.#changes.members.add(memberId);
    return memberId;
  }

  #moveMember({ memberId, address }: StateCommand<'moveMember'>): number {
    const holder = this.members.atAddress(address);
    // Otherwise the command is rejected below.
    const mayMove = this.members.get(memberId) !== undefined || memberId >= this.#meta.nextMemberId;
    if (holder !== undefined && holder.memberId !== memberId && mayMove) {
      this.members.put({ ...holder, address: '' });
      this.#changes.members.add(holder.memberId);
    }
    return this.#changeMembers({ kind: 'putMember', memberId, address });
  }

  #forgetMember(command: StateCommand<'forgetMember'>): number {
    const member = this.members.get(command.memberId);
    if (member?.leaving === true) {
      const former = { address: member.address, removedAtMs: command.wallMs };
      this.#setMeta({ formerMembers: [...this.#meta.formerMembers, former].slice(-membersMax) });
    }
    return this.#changeMembers(command);
  }

  #nextKeyspaceId(): number {
    const { nextKeyspaceId } = this.#meta;
    this.#setMeta({ nextKeyspaceId: nextKeyspaceId + 1 });
    return nextKeyspaceId;
  }

  #nextOverrideId(): number {
    const { nextOverrideId = 1 } = this.#meta;
    this.#setMeta({ nextOverrideId: nextOverrideId + 1 });
    return nextOverrideId;
  }

  #nextMetadataVersion(): number {
    this.#setMeta({ metadataVersion: this.#meta.metadataVersion + 1 });
    return this.#meta.metadataVersion;
  }

  #allocate(count: number): number {
    const first = this.#meta.nextId;
    this.#setMeta({ nextId: first + count });
    assert(this.#meta.nextId < Number.MAX_SAFE_INTEGER, 'ids stay below 2^53');
    return first;
  }

  #allocateSession({ sessionKind, atLeast }: StateCommand<'allocateSession'>): number {
    const { nextId, nextSessionIds = { plain: nextId, reserved: nextId } } = this.#meta;
    const id = Math.max(nextSessionIds[sessionKind], atLeast);
    this.#setMeta({ nextSessionIds: { ...nextSessionIds, [sessionKind]: id + 1 } });
    return id;
  }

  #allocateUserSession({ user, wallMs }: StateCommand<'allocateUserSession'>): number {
    const nextReservedId = this.#meta.nextSessionIds?.reserved ?? this.#meta.nextId;
    const expected = this.#rules.expectUser(this.access.rules, user, nextReservedId);
    this.#separateUsers(expected, this.access.rules.lastUserNumber, wallMs);
    return this.#rules.allocateUserSession(this.#editor, user, wallMs);
  }

  #allocateOwnSession(user: string, wallMs: number): number {
    const { rules } = this.access;
    const number = findUserNumber(rules, user);
    const atLeast = findOwnId(this.#findFreeSessionId(wallMs), number, findStride(rules));
    return sessionIdFor(this.#editor.allocateSession('plain', atLeast), number);
  }

  /** Adopts rules that may have new users, with the era that they need. */
  #separateUsers(rules: AccessRules, usersBefore: number, wallMs: number): void {
    const widened = this.#rules.widenStride(rules, this.#findFreeSessionId(wallMs), usersBefore);
    if (widened === this.access.rules) return;
    this.access.restore({ ...widened, version: widened.version + 1 });
    this.#changes.access = true;
  }

  #findFreeSessionId(wallMs: number): number {
    const { nextId, nextSessionIds } = this.#meta;
    const eraStart = this.access.rules.sessions?.eras.at(-1)?.firstId ?? 0;
    return Math.max(nextSessionIds?.plain ?? nextId, eraStart, lowestSessionId(wallMs));
  }

  #skipIds(restoredAtMs: number): number {
    if (restoredAtMs <= (this.#meta.restoredAtMs ?? 0)) return 0;
    this.#setMeta({ ...skipCounters(this.#meta, this.access.rules, 1), restoredAtMs });
    this.access.restore(skipAccessCounters(this.access.rules, 1));
    this.#changes.access = true;
    // The version of the member list has changed.
    for (const { memberId } of this.members.all()) this.#changes.members.add(memberId);
    return 0;
  }

  #setMeta(changed: Partial<MetaRecord>): void {
    this.#meta = { ...this.#meta, ...changed };
    this.#changes.meta = true;
  }

  #putStore(store: StoreRecord): void {
    this.stores.put(store);
    this.#changes.stores.add(store.storeId);
    if (store.state === 'tombstone') this.#overrideCommands.forgetLearnersOn(store.storeId);
  }

  /** It rejects a record that is too large, so a command that enlarges one calls it before any other change. */
  #putKeyspace(keyspace: KeyspaceRecord): void {
    checkRowFits(keyspace);
    this.keyspaces.put(keyspace);
    this.#changes.keyspaces.add(keyspace.keyspaceId);
  }

  #putShard(shard: ShardRecord): void {
    this.shards.put(shard);
    this.#changes.shards.add(shard.shardId);
  }

  #dropShard(shard: ShardRecord): void {
    this.shards.drop(shard);
    if (this.targets.delete(shard.shardId)) this.#changes.targets.add(shard.shardId);
    if (this.scrubResults.delete(shard.shardId)) this.#changes.scrubResults.add(shard.shardId);
    this.#changes.shards.add(shard.shardId);
  }

  /** Loads a row. As in all tables, loading does not count as a change. */
  restoreMeta(meta: MetaRecord): void {
    // A stored record can lack the newer fields, so fill in their defaults.
    this.#meta = { ...firstMeta, ...meta };
  }
}
