import { type TypedError, permissionDenied, requirements } from '../model/wire_errors.js';
import { Permission } from '../gen/skerry/v1/access.js';
import type { AuthResult } from './authenticator.js';

/**
 * The authorization that a gRPC method requires. A method that is missing from the table below is denied, and
 * a test checks that none is missing.
 *
 *   server           another server of the cluster
 *   serverOrUser     a server or any user
 *   user             any user
 *   keys             authorized per key (store/access/key_authorization.ts)
 *   keyspace         any grant in the keyspace that the request names
 *   keyspaceAdmin    the admin grant on that whole keyspace, or on all keyspaces to create one
 *   admin            the admin role
 *   others           the grant with that name
 */
export type AccessRequirement =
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

/** The methods of each service, grouped by the authorization that they require. */
const services: Readonly<Record<string, Readonly<Partial<Record<AccessRequirement, string>>>>> = {
  Access: { admin: 'Get Change' },
  Admin: {
    user: 'NewRequestId',
    'cluster-read':
      'ListKeyspaces ListShards GetShard WhyShard PlanReplicaChange ListStores WaitOperator ' +
      'GetDrain WhyStore ListSchedules ListOperators GetClusterStatus GetActivity ListSlowRequests ' +
      'GetSettings ListEvents PlanDrain CheckStop ListReplicaOverrides LocateKey GetBalance',
    cluster:
      'SplitShard MergeShards VerifyShard AddReplica MoveReplica RemoveReplica PromoteLearner TransferLeader ' +
      'DrainStore RemoveStore CancelOperator RepairTime SetKeyspaceLimits ReleaseShard SetSettings ' +
      'RemoveReplicaOverrides',
    keyspace: 'GetKeyspacePolicy GetPolicyStatus GetKeyspaceLimits',
    keyspaceAdmin: 'CreateKeyspace DropKeyspace SetKeyspacePolicy SetKeyspaceRange RemoveKeyspaceRange',
  },
  Dashboard: { 'cluster-read': 'Look' },
  Debug: { cluster: 'Inspect' },
  Kv: { keys: 'Set Get Delete Exists Scan BatchGet BatchWrite CompareAndSwap Batch' },
  Members: { 'cluster-read': 'List', cluster: 'Add Remove', server: 'Tell Meet' },
  Metadata: { 'metadata-read': 'Get Exists List', metadata: 'Set Delete' },
  Placement: {
    // A server calls this before it knows which cluster it belongs to.
    serverOrUser: 'GetClusterInfo',
    server: 'Bootstrap RegisterStore StoreSession GetShardById',
    user: 'AllocateIds',
    keyspace: 'GetKeyspace LookupRoute ListRoutes WatchRoutes',
  },
  // Stores serve these, and also require that the server is a placement member.
  PlacementRecovery: { server: 'DescribeStore ListReplicas Fence' },
  RaftTransport: { server: 'Exchange Snapshot' },
  Recover: { recover: 'Plan Apply Status' },
};

/** The requirement of each method by gRPC path, such as `/skerry.v1.Admin/SplitShard`. */
export const callRequirements: ReadonlyMap<string, AccessRequirement> = new Map(
  Object.entries(services).flatMap(([service, methods]) =>
    (Object.keys(methods) as AccessRequirement[]).flatMap((requirement) =>
      (methods[requirement] ?? '')
        .split(' ')
        .map((call): [string, AccessRequirement] => [`/skerry.v1.${service}/${call}`, requirement]),
    ),
  ),
);

/** Calls with these requirements are administrative and are written to the audit log. */
export const auditedRequirements: ReadonlySet<AccessRequirement> = new Set<AccessRequirement>([
  'keyspaceAdmin',
  'admin',
  'cluster',
  'recover',
]);

const permissionByRequirement = {
  cluster: Permission.CLUSTER,
  'cluster-read': Permission.CLUSTER_READ,
  recover: Permission.RECOVER,
  metadata: Permission.METADATA,
  'metadata-read': Permission.METADATA_READ,
} as const;

/**
 * Returns the error with which to deny a call, or null if the call is allowed.
 *
 * `keyspaceId` is the keyspace that the request names. It is 0 if the request applies to all keyspaces or
 * names one that does not exist. `serversAreAuthenticated` is false without TLS: servers cannot authenticate
 * then, so server-only methods are open to every caller.
 */
export function authorizeCall(
  requirement: AccessRequirement | undefined,
  authResult: AuthResult,
  keyspaceId: number,
  serversAreAuthenticated: boolean,
): TypedError | null {
  const isForServers = requirement === 'server' || requirement === 'serverOrUser';
  if (isForServers && !serversAreAuthenticated) return null;
  if (authResult.error !== undefined) return authResult.error;
  const { permissions } = authResult;
  if (permissions === null) return null;
  const { user } = permissions;
  const inKeyspace = permissions.forKeyspace(keyspaceId);
  switch (requirement) {
    case 'serverOrUser':
    case 'user':
    case 'keys':
      return null;
    case 'keyspace':
      return inKeyspace.hasAnyAccess ? null : permissionDenied(user, 'read', keyspaceId);
    case 'keyspaceAdmin':
      return inKeyspace.admin ? null : permissionDenied(user, 'admin', keyspaceId);
    case 'admin':
      return permissions.isAdmin ? null : permissionDenied(user, requirements.adminRole, 0);
    case 'server':
    case undefined:
      return permissionDenied(user, requirements.server, 0);
    default:
      return permissions.has(permissionByRequirement[requirement]) ? null : permissionDenied(user, requirement, 0);
  }
}
