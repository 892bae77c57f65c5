import { must } from '../../src/base/assert.js';
import type { AccessRules } from '../../src/gen/skerry/v1/access.js';
import type { StoreCommand } from '../../src/gen/skerry/v1/placement.js';
import { type ClusterVersion, supportedVersions } from '../../src/model/cluster_version.js';
import type { AccessTable } from './tables/access_table.js';
import type { PlacementCommand } from './commands.js';
import type { KeyspaceTable } from './tables/keyspace_table.js';
import type { MetadataTable } from './tables/metadata_table.js';
import type { OperatorRecord, OperatorRecords } from './operator_records.js';
import type { OverrideTable } from './tables/override_table.js';
import type { ShardRecords } from './tables/record_table.js';
import type { RequestTable } from './tables/request_table.js';
import type { RestorePhase } from './restore_phase.js';
import type { ShardTable } from './tables/shard_table.js';
import type { StateChanges } from './state_changes.js';
import type {
  DesiredReplicas,
  KeyspaceSpan,
  OverrideSpan,
  RecoveryRecord,
  SessionKind,
  ShardRecord,
  ShardTarget,
  StoreRecord,
} from './state_records.js';
import type { StoreTable } from './tables/store_table.js';
import { admitUser, type AdmitUser, expectUser, widenStride } from './user_sessions.js';

/** The parts of ClusterState that rules use. */
export interface StateTables {
  readonly clusterId: number;
  readonly clusterVersion: ClusterVersion;
  readonly stores: StoreTable;
  readonly keyspaces: KeyspaceTable;
  readonly shards: ShardTable;
  readonly overrides: OverrideTable;
  readonly targets: ShardRecords<ShardTarget>;
  readonly metadata: MetadataTable;
  readonly operators: OperatorRecords;
  readonly access: AccessTable;
  readonly restores: RestorePhase;
  readonly migration: StateMigration;
  wasRemoved(storeId: number): boolean;
}

/** The changes that rules can make to a state, beyond those of its tables. */
export interface StateEditor {
  readonly state: StateTables;
  readonly changes: () => StateChanges;
  readonly putShard: (shard: ShardRecord) => void;
  readonly dropShard: (shard: ShardRecord) => void;
  /** Stores a descriptor so that no key's version goes back, and returns whether it did. */
  readonly putByVersion: (shard: ShardRecord) => boolean;
  readonly putOverrides: (span: KeyspaceSpan, parts: readonly OverrideSpan[]) => void;
  /** Returns the first of the ids. */
  readonly allocateIds: (count: number) => number;
  readonly allocateSession: (counter: SessionKind, atLeast: number) => number;
  readonly allocateOwnSession: (user: string, wallMs: number) => number;
}

/** The steps of commands that have differed between cluster versions. The active version selects them. */
export interface CommandRules {
  /** Returns whether the reported descriptor was stored. */
  readonly storeShard: (editor: StateEditor, shard: ShardRecord) => boolean;
  readonly limitRequests: (requests: RequestTable, changed: Set<number>) => void;
  readonly eraseOperatorKeys: (operators: OperatorRecords, operatorId: number) => void;
  readonly expectUser: (rules: AccessRules, name: string, nextReservedId: number) => AccessRules;
  readonly admitUser: AdmitUser;
  readonly widenStride: typeof widenStride;
  readonly allocateUserSession: (editor: StateEditor, user: string, wallMs: number) => number;
  /** These three are the transitions of RestorePhase. */
  readonly followMarker: (state: StateTables, key: string, value: Buffer | null) => boolean;
  readonly admitCreation: (state: StateTables, name: string, isRestore: boolean) => boolean;
  readonly keyspaceRemoved: (state: StateTables, name: string) => void;
}

export const presentRules: CommandRules = {
  storeShard: (editor, shard) => editor.putByVersion(shard),
  limitRequests: (requests, changed) => requests.fit(changed),
  eraseOperatorKeys: (operators, operatorId) => operators.eraseKeys(operatorId),
  expectUser,
  admitUser,
  widenStride,
  allocateUserSession: (editor, user, wallMs) => editor.allocateOwnSession(user, wallMs),
  followMarker: ({ restores }, key, value) => restores.followMarker(key, value),
  admitCreation: ({ restores }, name, isRestore) => restores.admitCreation(name, isRestore),
  keyspaceRemoved: ({ restores }, name) => restores.keyspaceRemoved(name),
};

/** What a state needs for the commands and the pending work of older cluster versions (src/migration/placement). */
export interface StateMigration {
  readonly selectRules: (state: StateTables) => CommandRules;
  /** Converts records of the version `from` to the active version. */
  readonly convert: (editor: StateEditor, from: number) => void;
  /** Whether only the metadata table of this state says which keyspaces are being restored. */
  readonly dependsOnMarkers: (state: StateTables) => boolean;
  readonly startWithTarget: (editor: StateEditor, operator: OperatorRecord, target: DesiredReplicas) => void;
  readonly putTarget: (editor: StateEditor, shardId: number, target: DesiredReplicas) => void;
  /** Returns the command for a recovery whose record has no range. */
  readonly orderRecovery: (record: RecoveryRecord) => NonNullable<StoreCommand['command']>;
  /** Returns the record as the planner must see it, wherever the force of its drain is stored. */
  readonly withListedForce: (state: StateTables, store: StoreRecord) => StoreRecord;
  /** Returns the command that must precede a change of the states of these stores, or null. */
  readonly unlistDrains: (state: StateTables, storeIds: readonly number[]) => PlacementCommand | null;
}

function rejectOldState(): never {
  return must<never>(undefined, 'the rules of src/migration/placement for the state of an older cluster version');
}

/** For a state that is only read, or that has never had another version. It applies nothing by the wrong rules. */
export const withoutMigration: StateMigration = {
  selectRules: ({ clusterId, clusterVersion }) =>
    clusterId === 0 || clusterVersion.active >= supportedVersions.max ? presentRules : rejectOldState(),
  convert: rejectOldState,
  dependsOnMarkers: rejectOldState,
  startWithTarget: rejectOldState,
  putTarget: rejectOldState,
  orderRecovery: rejectOldState,
  withListedForce: (_state, store) => store,
  unlistDrains: () => null,
};
