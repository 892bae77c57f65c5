import { type TypedError, permissionDenied } from '../base/wire_errors.js';
import { Permission } from '../gen/skerry/v1/access.js';
import type { Admission } from './authenticator.js';

/**
 * What a caller needs for each call, by its path. A call without a row is refused, and a test finds it.
 *
 *   server           another server of the cluster
 *   serverOrUser     a server, or any user
 *   user             any user
 *   keys             judged by the keys that it touches (store/access/key_authorization.ts)
 *   keyspace         a grant for anything in the keyspace that the request names
 *   keyspaceAdmin    admin for the whole keyspace that it names; for a new one, for all
 *   admin            the role admin
 *   others           the grant of that name
 */
export type Need =
  | 'server'
  | 'serverOrUser'
  | 'user'
  | 'keys'
  | 'keyspace'
  | 'keyspaceAdmin'
  | 'admin'
  | 'cluster'
  | 'cluster-read'
  | 'recover'
  | 'metadata'
  | 'metadata-read';

/** The calls of each service, by what they need. */
const services: Readonly<Record<string, Readonly<Partial<Record<Need, string>>>>> = {
  Access: { admin: 'Get Change' },
  Admin: {
    'cluster-read':
      'ListKeyspaces ListShards GetShard WhyShard ListStores GetDrain WhyStore ListSchedules ListOperators GetClusterStatus',
    cluster:
      'SplitShard MergeShards VerifyShard AddReplica MoveReplica RemoveReplica PromoteLearner TransferLeader ' +
      'DrainStore RemoveStore CancelOperator RepairTime',
    keyspace: 'GetKeyspacePolicy',
    keyspaceAdmin: 'CreateKeyspace DropKeyspace SetKeyspacePolicy',
  },
  Dashboard: { 'cluster-read': 'Look' },
  Kv: { keys: 'Set Get Delete Exists Scan BatchGet BatchWrite CompareAndSwap Batch' },
  Members: { 'cluster-read': 'List', cluster: 'Add Remove', server: 'Tell Meet' },
  Metadata: { 'metadata-read': 'Get Exists List', metadata: 'Set Delete' },
  Placement: {
    // A server asks this before it knows the cluster.
    serverOrUser: 'GetClusterInfo',
    server: 'Bootstrap RegisterStore StoreSession GetShardById',
    user: 'AllocateIds',
    'cluster-read': 'ListStoreAddresses',
    keyspace: 'GetKeyspace LookupRoute ListRoutes WatchRoutes',
  },
  RaftTransport: { server: 'Exchange Snapshot' },
  Recover: { recover: 'Plan Apply Status' },
};

/** By path, as `/skerry.v1.Admin/SplitShard`. */
export const callNeeds: ReadonlyMap<string, Need> = new Map(
  Object.entries(services).flatMap(([service, needs]) =>
    (Object.keys(needs) as Need[]).flatMap((need) =>
      (needs[need] ?? '').split(' ').map((call): [string, Need] => [`/skerry.v1.${service}/${call}`, need]),
    ),
  ),
);

/** Those of administrators: the audit log has them. */
export const auditedNeeds: ReadonlySet<Need> = new Set<Need>(['keyspaceAdmin', 'admin', 'cluster', 'recover']);

const permissions = {
  cluster: Permission.CLUSTER,
  'cluster-read': Permission.CLUSTER_READ,
  recover: Permission.RECOVER,
  metadata: Permission.METADATA,
  'metadata-read': Permission.METADATA_READ,
} as const;

/**
 * Why a call is refused; null: it is allowed. keyspaceId: what the request is about; 0: all keyspaces, or one
 * that there is not. serversAreKnown false: without TLS servers cannot say who they are, so what is theirs is
 * open.
 */
export function authorizeCall(
  need: Need | undefined,
  admission: Admission,
  keyspaceId: number,
  serversAreKnown: boolean,
): TypedError | null {
  const isForServers = need === 'server' || need === 'serverOrUser';
  if (isForServers && !serversAreKnown) return null;
  if (admission.error !== undefined) return admission.error;
  const { rights } = admission;
  if (rights === null) return null;
  const { user } = rights;
  const there = rights.in(keyspaceId);
  switch (need) {
    case 'serverOrUser':
    case 'user':
    case 'keys':
      return null;
    case 'keyspace':
      return there.any ? null : permissionDenied(user, 'read', keyspaceId);
    case 'keyspaceAdmin':
      return there.admin ? null : permissionDenied(user, 'admin', keyspaceId);
    case 'admin':
      return rights.isAdmin ? null : permissionDenied(user, 'of the role admin', 0);
    case 'server':
    case undefined:
      return permissionDenied(user, 'of a server', 0);
    default:
      return rights.has(permissions[need]) ? null : permissionDenied(user, need, 0);
  }
}
