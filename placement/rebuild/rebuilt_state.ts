import { must } from '../../src/base/assert.js';
import { readableVersions, supportedVersions, versionConflict } from '../../src/model/cluster_version.js';
import { ReplicaRole } from '../../src/gen/skerry/v1/meta.js';
import type { KeySpan } from '../../src/model/encoded_key.js';
import { restoreMarkerPrefix } from '../../src/model/backup_report.js';
import { membersMax, replicaCountDefault } from '../limits.js';
import { highestId } from '../operators/step.js';
import { ClusterState } from '../state/cluster_state.js';
import { excludeId, type IdRange } from '../state/id_ranges.js';
import { skipAccessCounters, skipCounters } from '../state/skipped_ids.js';
import { type MetaRecord, type ShardRecord, toShardRecord } from '../state/state_records.js';
import type { Survivor } from './member_storage.js';
import { findGaps, reconcileShards, type ShardEvidence } from './reconcile_shards.js';
import { PlacementRecoveryError } from './recovery_error.js';
import { comparePositions, type StoreSurvey, type SurveyedStore } from './store_survey.js';
import type { StateMigration } from '../state/apply_rules.js';

export interface RebuildInput {
  readonly migration: StateMigration;
  readonly survivor: Survivor | null;
  readonly survey: StoreSurvey;
  /** The only member of the new group. With the id 0, it gets a new id. */
  readonly member: { readonly memberId: number; readonly address: string };
  readonly generation: number;
  readonly wallMs: number;
}

export interface RebuiltState {
  readonly state: ClusterState;
  readonly memberId: number;
  /** True if the stores know of changes that the survivor has missed. */
  readonly isSurvivorBehind: boolean;
  /** The keyspaces that have replicas but no record, and were given a name. */
  readonly renamedKeyspaceIds: readonly number[];
  /** The dropped keyspaces whose replicas the stores have yet to delete. */
  readonly droppedKeyspaceIds: readonly number[];
  /** The registered stores that did not respond. */
  readonly absentStoreIds: readonly number[];
}

/**
 * Builds the state of a new generation of the placement group. This function is pure.
 *
 * - The records come from the survivor or from the stores' catalog, whichever is newer.
 * - The shards come from the replicas and the survivor (reconcile_shards.ts).
 * - The metadata table and the scrub results come from the survivor. Operators are not resumed: the checkers
 *   finish or undo what they left behind.
 * - Every counter skips the ids that the lost members may have allocated without any store learning of it
 *   (INV-43).
 *
 * @throws PlacementRecoveryError
 */
export function rebuildState(input: RebuildInput): RebuiltState {
  const { survivor, survey } = input;
  const source = newestRecords(input);
  const isSurvivorBehind = survivor !== null && source !== survivor.state;
  const state = new ClusterState(input.migration);
  const stores = survey.stores.filter(({ storeId }) => !source.wasRemoved(storeId));
  copyStores(state, source, stores);
  const isAbsent = (storeId: number): boolean => !stores.some((store) => store.storeId === storeId);
  const absentStoreIds = state.stores
    .withoutTombstones()
    .map(({ storeId }) => storeId)
    .filter(isAbsent);

  const surviving = stores.flatMap(({ storeId, replicas }) =>
    replicas.map((shard): ShardEvidence => ({ storeId, shard: must(toShardRecord(shard), 'the epoch of a replica') })),
  );
  const keyspaces = copyKeyspaces(state, source, surviving);
  // The log of a survivor that is behind may end with entries that a later leader has replaced.
  const recorded = isSurvivorBehind ? survivor.committedShards : [...(survivor?.state.shards.all() ?? [])];
  const evidence = [...surviving, ...recorded.map((shard) => ({ storeId: 0, shard }))];
  const shards = reconcileShards(evidence.filter(({ shard }) => state.keyspaces.get(shard.keyspaceId) !== undefined));
  for (const shard of shards.all()) state.shards.put(shard);

  const meta = nextMeta(input, source, evidence, state);
  const memberId = input.member.memberId === 0 ? meta.nextMemberId : input.member.memberId;
  state.members.put({ memberId, address: input.member.address, leaving: false, listedFrom: meta.membersVersion });
  state.restoreMeta({ ...meta, nextMemberId: Math.max(meta.nextMemberId, memberId + 1) });
  if (absentStoreIds.length === 0) planMissingShards(state);
  copyShardRecords(state, source, survivor?.state ?? null);
  copyMetadata(state, source, survivor?.state ?? null);
  state.access.restore(skipAccessCounters(source.access.rules, generationsSince(input, source)));
  // A store may know of a later cluster version than the records.
  state.convertFrom(source.clusterVersion.active);
  return { state, memberId, isSurvivorBehind, absentStoreIds, ...keyspaces };
}

/** @throws PlacementRecoveryError */
function newestRecords({ survivor, survey: { catalog, stores } }: RebuildInput): ClusterState {
  const versions = [...stores, survivor?.state, catalog?.state].flatMap((one) => one?.clusterVersion ?? []);
  for (const version of versions) {
    const conflict = versionConflict('this command', readableVersions, version);
    if (conflict !== null) throw new PlacementRecoveryError('VERSION_UNSUPPORTED', conflict);
  }
  const active = Math.max(...versions.map((version) => version.active));
  const salvage = 'stop the stores and read their data with skerry store salvage';
  if (active < supportedVersions.min) {
    const remedy = `recover placement with the release that its servers ran, or ${salvage}`;
    throw new PlacementRecoveryError('VERSION_UNSUPPORTED', `the cluster has version ${active}: ${remedy}`);
  }
  if (survivor === null) {
    if (catalog !== null) return catalog.state;
    const message = `none of the stores that respond has a catalog: name another one with --stores, or ${salvage}`;
    throw new PlacementRecoveryError('NO_CATALOG', message);
  }
  const position = { ...survivor.position, generation: survivor.state.generation };
  return catalog !== null && comparePositions(catalog, position) > 0 ? catalog.state : survivor.state;
}

/**
 * The number of recoveries since the source was written, including this one. An earlier one may have
 * allocated ids and been lost before any store received its catalog, so each of them skips its own range.
 */
function generationsSince({ generation }: RebuildInput, source: ClusterState): number {
  return generation - source.generation;
}

/** Copies the store records. A store that responded knows its own address and labels best. */
function copyStores(state: ClusterState, source: ClusterState, responding: readonly SurveyedStore[]): void {
  for (const store of source.stores.all()) state.stores.put(store);
  for (const { storeId, address, labels, version, engine, directoryId } of responding) {
    const previousOwner = state.stores.atAddress(address);
    if (previousOwner !== undefined) state.stores.put({ ...previousOwner, address: '' });
    const before = state.stores.get(storeId) ?? { state: 'up' };
    state.stores.put({ ...before, storeId, address, labels, version, engine, directoryId });
  }
}

function copyKeyspaces(
  state: ClusterState,
  source: ClusterState,
  surviving: readonly ShardEvidence[],
): Pick<RebuiltState, 'renamedKeyspaceIds' | 'droppedKeyspaceIds'> {
  const samples = new Map(surviving.map(({ shard }) => [shard.keyspaceId, shard]));
  for (const keyspace of source.keyspaces.all()) {
    if (keyspace.phase !== 'planning') state.keyspaces.put(keyspace);
    else if (samples.has(keyspace.keyspaceId))
      state.keyspaces.put({ ...keyspace, phase: 'creating', isDropped: undefined });
  }
  const unknown = [...samples.keys()].filter((id) => state.keyspaces.get(id) === undefined).sort((a, b) => a - b);
  const renamedKeyspaceIds = unknown.filter((id) => !source.wasDropped(id));
  for (const keyspaceId of renamedKeyspaceIds) {
    const { partitioning, replicas } = must(samples.get(keyspaceId), 'a shard of the keyspace');
    let name = `recovered-${keyspaceId}`;
    while (state.keyspaces.named(name) !== undefined) name += '-1';
    const replicaCount = replicas.filter(({ role }) => role === ReplicaRole.VOTER).length || replicaCountDefault;
    state.keyspaces.put({ keyspaceId, name, partitioning, replicaCount, initialShards: 1, phase: 'ready' });
  }
  return { renamedKeyspaceIds, droppedKeyspaceIds: unknown.filter((id) => source.wasDropped(id)) };
}

function nextMeta(
  input: RebuildInput,
  source: ClusterState,
  evidence: readonly ShardEvidence[],
  state: ClusterState,
): MetaRecord {
  const { survey, survivor, generation, member, wallMs } = input;
  const before = source.metaRecord;
  const lists = survey.stores.flatMap(({ memberList }) => memberList ?? []);
  const versions = [source.clusterVersion, ...survey.stores.map(({ clusterVersion }) => clusterVersion)];
  const highest = (first: number, others: readonly number[]): number => others.reduce((a, b) => Math.max(a, b), first);
  const storeIds = [
    ...survey.stores.map(({ storeId }) => storeId),
    ...evidence.flatMap(({ shard }) => shard.replicas.map(({ storeId }) => storeId)),
  ];
  const keyspaceIds = Array.from(state.keyspaces.all(), ({ keyspaceId }) => keyspaceId);
  const shardIds = evidence.map(({ shard }) => highestId(shard));
  const nextMemberIds = lists.map((list) => list.nextMemberId);
  const listVersions = lists.map((list) => list.version);
  const known: MetaRecord = {
    ...before,
    nextId: 1 + highest(before.nextId - 1, shardIds),
    nextStoreId: 1 + highest(before.nextStoreId - 1, storeIds),
    nextKeyspaceId: 1 + highest(before.nextKeyspaceId - 1, keyspaceIds),
    metadataVersion: Math.max(before.metadataVersion, survivor?.state.metaRecord.metadataVersion ?? 0),
    nextMemberId: highest(before.nextMemberId, nextMemberIds),
    membersVersion: highest(before.membersVersion, listVersions),
  };
  const skipped = skipCounters(known, source.access.rules, generationsSince(input, source));
  const { nextStoreId, nextKeyspaceId } = skipped;
  const unknownStoreIds = [...(before.skippedStoreIds ?? []), { first: before.nextStoreId, last: nextStoreId - 1 }];
  const oldAddresses = [...source.members.all(), ...lists.flatMap(({ members }) => members)].map((m) => m.address);
  const oldMembers = [...new Set(oldAddresses)].map((address) => ({ address, removedAtMs: wallMs }));
  return {
    ...skipped,
    generation,
    skippedStoreIds: Array.from(state.stores.all(), ({ storeId }) => storeId).reduce(excludeId, unknownStoreIds),
    skippedKeyspaceIds: skippedKeyspaceIds(source, state, nextKeyspaceId),
    // The new leader notifies these addresses, so that an old member that returns stops.
    formerMembers: [...before.formerMembers, ...oldMembers]
      .filter(({ address }) => address !== member.address)
      .slice(-membersMax),
    clusterVersion: {
      active: highest(
        0,
        versions.map(({ active }) => active),
      ),
      required: highest(
        0,
        versions.map(({ required }) => required),
      ),
    },
  };
}

/** The keyspace ids below `nextKeyspaceId` that have no record, but are not known to have been dropped. */
function skippedKeyspaceIds(source: ClusterState, state: ClusterState, nextKeyspaceId: number): IdRange[] {
  const planned = [...source.keyspaces.all()].filter(({ phase }) => phase === 'planning');
  const ranges: IdRange[] = [
    ...(source.metaRecord.skippedKeyspaceIds ?? []),
    ...planned.map(({ keyspaceId }) => ({ first: keyspaceId, last: keyspaceId })),
    { first: source.metaRecord.nextKeyspaceId, last: nextKeyspaceId - 1 },
  ];
  return Array.from(state.keyspaces.all(), ({ keyspaceId }) => keyspaceId).reduce(excludeId, ranges);
}

/**
 * Plans new shards for the ranges of an unfinished keyspace that no store has created yet. All stores must
 * have responded, because an absent one might hold such a range.
 */
function planMissingShards(state: ClusterState): void {
  const storeIds = state.stores.withoutTombstones().map(({ storeId }) => storeId);
  for (const { keyspaceId, partitioning, phase, replicaCount } of state.keyspaces.all()) {
    if (phase !== 'creating') continue;
    const plan = (range: KeySpan): ShardRecord => {
      const shardId = state.metaRecord.nextId;
      const replicas = storeIds
        .slice(0, replicaCount)
        .map((storeId, at) => ({ replicaId: shardId + 1 + at, storeId, role: ReplicaRole.VOTER }));
      state.restoreMeta({ ...state.metaRecord, nextId: shardId + 1 + replicas.length });
      return {
        shardId,
        keyspaceId,
        partitioning,
        ...range,
        epoch: { confVer: 1, version: 1 },
        replicas,
        merge: undefined,
      };
    };
    for (const gap of findGaps(state.shards, keyspaceId)) state.shards.put(plan(gap));
  }
}

/** Copies the survivor's metadata table, and keeps the names of unfinished restores hidden (restore_phase.ts). */
function copyMetadata(state: ClusterState, source: ClusterState, survivor: ClusterState | null): void {
  // An outdated marker would let a restore write to a keyspace that applications already use.
  const skipsMarkers = source !== survivor && !state.migration.dependsOnMarkers(source);
  for (const entry of survivor?.metadata.list('', '') ?? []) {
    if (!skipsMarkers || !entry.key.startsWith(restoreMarkerPrefix)) state.metadata.set(entry);
  }
  for (const { name, isRestoring } of [...source.keyspaces.all(), ...source.keyspaces.reservations()]) {
    if (isRestoring === true && state.keyspaces.named(name) === undefined) state.restores.reserve(name);
  }
}

/** Copies the records that belong to single shards or to their keys. */
function copyShardRecords(state: ClusterState, source: ClusterState, survivor: ClusterState | null): void {
  const exists = ({ shardId }: { readonly shardId: number }): boolean => state.shards.get(shardId) !== undefined;
  for (const target of [...source.targets.all()].filter(exists)) state.targets.put(target);
  for (const override of source.overrides.all()) {
    if (state.keyspaces.get(override.keyspaceId) !== undefined) state.overrides.put(override);
  }
  for (const verdict of [...(survivor?.scrubResults.all() ?? [])].filter(exists)) state.scrubResults.put(verdict);
  for (const recovery of source.recoveries.all()) {
    const confVer = state.shards.get(recovery.shardId)?.epoch.confVer ?? 0;
    if (confVer < recovery.epoch.confVer) state.recoveries.put(recovery);
  }
}
