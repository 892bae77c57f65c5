import { must } from '../../base/assert.js';
import type { AccessChangeResponse } from '../../gen/skerry/v1/access.js';
import * as wire from '../../gen/skerry/v1/admin.js';
import { MemberRole, type MemberStatus } from '../../gen/skerry/v1/members.js';
import * as meta from '../../gen/skerry/v1/meta.js';
import { type KeyspaceMirror, MirrorRole } from '../../gen/skerry/v1/mirror.js';
import type { RecoverApplyResponse, RecoverPlanResponse } from '../../gen/skerry/v1/recover.js';
import { type EnumName, toEnumName } from '../../model/enum_names.js';

/**
 * The results of AdminClient. They are the messages of admin.proto, whose comments describe the fields, with a
 * name in place of each enum number. A value that only a later release knows has the name `unknown`.
 */

/** `Message` with other types for some of its fields, and without the field `error`. */
type With<Message, Fields = unknown> = Omit<Message, keyof Fields | 'error'> & Fields;

export type StoreStateName = EnumName<typeof meta.StoreState>;
export type ReplicaRoleName = EnumName<typeof meta.ReplicaRole>;
export type PartitioningName = EnumName<typeof meta.Partitioning>;
export type KeyspaceStateName = EnumName<typeof meta.KeyspaceState>;
export type OperatorStateName = EnumName<typeof wire.OperatorState>;
export type CopyStateName = EnumName<typeof wire.CopyState>;
export type PolicyStateName = EnumName<typeof wire.PolicyState>;
export type VerifyOutcomeName = EnumName<typeof wire.VerifyOutcome>;
export type ReplicaCheckStateName = EnumName<typeof wire.ReplicaCheckState>;
export type MemberRoleName = EnumName<typeof MemberRole>;
export type MirrorRoleName = EnumName<typeof MirrorRole>;

export type StoreInfo = With<meta.Store, { state: StoreStateName }>;
export type KeyspaceInfo = With<meta.Keyspace, { state: KeyspaceStateName; partitioning: PartitioningName }>;
export type ReplicaInfo = With<meta.Replica, { role: ReplicaRoleName }>;
export type MemberInfo = With<MemberStatus, { role: MemberRoleName }>;
export type MirrorInfo = With<KeyspaceMirror, { role: MirrorRoleName }>;
export type CopyInfo = With<wire.CopyProgress, { state: CopyStateName }>;
export type OperatorInfo = With<wire.Operator, { state: OperatorStateName; progress?: CopyInfo | undefined }>;
export type RangeInfo = With<wire.RangeStatus, { state: PolicyStateName }>;
export type ReplicaCheckInfo = With<wire.ReplicaCheck, { state: ReplicaCheckStateName }>;

/** The bounds and the epoch by which clients route requests to a shard. */
export type RoutedShard = With<meta.Shard, { partitioning: PartitioningName; replicas: ReplicaInfo[] }>;
export type RouteInfo = With<meta.ShardRoute, { shard: RoutedShard | undefined }>;

export interface ShardInfo extends Omit<wire.ShardStatus, 'route' | 'operator'> {
  shardId: number;
  /** It is 0 if no leader is known. */
  leaderStoreId: number;
  replicas: ReplicaInfo[];
  route: RouteInfo | undefined;
  /** The operator that is changing the shard. */
  operator: OperatorInfo | undefined;
}

/** What remains on a store that is draining or in maintenance. */
export type DrainStatus = With<wire.GetDrainResponse, { store: StoreInfo; progress?: CopyInfo | undefined }>;

/** What is left until replicas and leaders are balanced, and what blocks it. */
export type BalanceStatus = With<wire.GetBalanceResponse, { progress?: CopyInfo | undefined }>;

export type PolicyStatus = With<
  Omit<wire.GetPolicyStatusResponse, 'more'>,
  { state: PolicyStateName; ranges: RangeInfo[]; progress?: CopyInfo | undefined }
>;

export type KeyLocation = With<
  wire.LocateKeyResponse,
  { shard: ShardInfo; stores: StoreInfo[]; state: PolicyStateName }
>;

export type ClusterStatus = With<
  wire.GetClusterStatusResponse,
  { stores: StoreInfo[]; keyspaces: KeyspaceInfo[]; mirrors: MirrorInfo[] }
>;

export type ShardVerification = With<
  wire.VerifyShardResponse,
  { outcome: VerifyOutcomeName; replicas: ReplicaCheckInfo[] }
>;

export type ClusterActivity = With<wire.GetActivityResponse>;
export type SlowRequestList = With<wire.ListSlowRequestsResponse>;
export type EventPage = With<wire.ListEventsResponse>;
export type TimeRepairResult = With<wire.RepairTimeResponse>;
export type AccessChangeResult = Pick<AccessChangeResponse, 'tokenId' | 'storesBehind'>;
export type RecoveryPlanInfo = With<RecoverPlanResponse>;
export type RecoveryResult = Pick<RecoverApplyResponse, 'shards' | 'underWay'>;

export interface DrainStart {
  warnings: string[];
}

export interface CreatedToken {
  readonly tokenId: number;
  readonly token: string;
}

export interface ServerInspection {
  metrics: string;
  cpuProfile: Uint8Array;
}

export function toStoreInfo(store: meta.Store): StoreInfo {
  return { ...store, state: toEnumName(meta.StoreState, store.state) };
}

export function toKeyspaceInfo(keyspace: meta.Keyspace): KeyspaceInfo {
  const partitioning = toEnumName(meta.Partitioning, keyspace.partitioning);
  return { ...keyspace, partitioning, state: toEnumName(meta.KeyspaceState, keyspace.state) };
}

export function toMemberInfo(member: MemberStatus): MemberInfo {
  return { ...member, role: toEnumName(MemberRole, member.role) };
}

export function toCopyInfo(progress: wire.CopyProgress | undefined): CopyInfo | undefined {
  return progress && { ...progress, state: toEnumName(wire.CopyState, progress.state) };
}

export function toOperatorInfo(operator: wire.Operator): OperatorInfo {
  const state = toEnumName(wire.OperatorState, operator.state);
  return { ...operator, state, progress: toCopyInfo(operator.progress) };
}

export function toShardInfo(status: wire.ShardStatus): ShardInfo {
  const route = must(status.route, 'a route in the reply');
  const shard = must(route.shard, 'a shard in the reply');
  const replicas = shard.replicas.map((replica) => ({ ...replica, role: toEnumName(meta.ReplicaRole, replica.role) }));
  const partitioning = toEnumName(meta.Partitioning, shard.partitioning);
  return {
    shardId: shard.shardId,
    leaderStoreId: route.leaderStoreId,
    replicas,
    ...status,
    route: { ...route, shard: { ...shard, partitioning, replicas } },
    operator: status.operator && toOperatorInfo(status.operator),
  };
}

export function toDrainStatus(reply: wire.GetDrainResponse): DrainStatus {
  const store = toStoreInfo(must(reply.store, 'a store in the reply'));
  return { ...reply, store, progress: toCopyInfo(reply.progress) };
}

export function toBalanceStatus(reply: wire.GetBalanceResponse): BalanceStatus {
  return { ...reply, progress: toCopyInfo(reply.progress) };
}

export function toPolicyStatus(reply: wire.GetPolicyStatusResponse): PolicyStatus {
  const ranges = reply.ranges.map((range) => ({ ...range, state: toEnumName(wire.PolicyState, range.state) }));
  return { ...reply, ranges, state: toEnumName(wire.PolicyState, reply.state), progress: toCopyInfo(reply.progress) };
}

export function toKeyLocation(reply: wire.LocateKeyResponse): KeyLocation {
  const shard = toShardInfo(must(reply.shard, 'a shard in the reply'));
  return { ...reply, shard, stores: reply.stores.map(toStoreInfo), state: toEnumName(wire.PolicyState, reply.state) };
}

export function toClusterStatus(reply: wire.GetClusterStatusResponse): ClusterStatus {
  const mirrors = reply.mirrors.map((mirror) => ({ ...mirror, role: toEnumName(MirrorRole, mirror.role) }));
  return { ...reply, mirrors, stores: reply.stores.map(toStoreInfo), keyspaces: reply.keyspaces.map(toKeyspaceInfo) };
}

export function toShardVerification(reply: wire.VerifyShardResponse): ShardVerification {
  const replicas = reply.replicas.map((one) => ({ ...one, state: toEnumName(wire.ReplicaCheckState, one.state) }));
  return { ...reply, replicas, outcome: toEnumName(wire.VerifyOutcome, reply.outcome) };
}
