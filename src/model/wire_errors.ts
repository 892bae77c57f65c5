import type { Error as WireErrorMessage } from '../gen/skerry/v1/error.js';
import type { Shard } from '../gen/skerry/v1/meta.js';

/**
 * Constructors for the typed errors of proto/skerry/v1/error.proto, shared by both servers. The message is
 * for people. Programs read the detail, which says how to recover.
 */
export type TypedError = WireErrorMessage;

type Detail = NonNullable<WireErrorMessage['detail']>;

function typed<Case extends Detail['$case']>(
  $case: Case,
  value: Extract<Detail, { readonly $case: Case }>['value'],
  message: string,
): TypedError {
  return { message, detail: { $case, value } as Detail };
}

/** Adds a remedy that only the caller of a constructor knows. */
export function withRemedy(error: TypedError, remedy: string): TypedError {
  return { ...error, message: `${error.message}: ${remedy}` };
}

/** This replica is not the leader, and nothing was proposed. A replica id of 0 means that no leader is known. */
export function notLeader(
  shardId: number,
  leader: { readonly replicaId: number; readonly storeId: number },
  term: number,
): TypedError {
  const where = leader.replicaId === 0 ? 'no leader is known' : `the leader is on store ${leader.storeId}`;
  const value = { shardId, leaderReplicaId: leader.replicaId, leaderStoreId: leader.storeId, term };
  return typed('notLeader', value, `this store is not the leader of shard ${shardId}; ${where}`);
}

export function epochNotMatch(currentShards: readonly Shard[]): TypedError {
  const names = currentShards.map((s) => `${s.shardId}@${s.epoch?.confVer ?? 0}.${s.epoch?.version ?? 0}`).join(', ');
  const message = `the shard epoch of the request does not match; current shards: ${names}`;
  return typed('epochNotMatch', { currentShards: [...currentShards] }, message);
}

export function shardNotFound(shardId: number): TypedError {
  return typed('shardNotFound', { shardId }, `this store has no replica of shard ${shardId}`);
}

export function keyNotInShard(shard: Shard, key: Uint8Array): TypedError {
  const { shardId, startKey, endKey } = shard;
  return typed('keyNotInShard', { shardId, key, startKey, endKey }, `the key is outside the range of shard ${shardId}`);
}

export function storeNotMatch(requestedStoreId: number, actualStoreId: number): TypedError {
  const message = `the request is meant for store ${requestedStoreId}; this is store ${actualStoreId}`;
  return typed('storeNotMatch', { requestedStoreId, actualStoreId }, message);
}

export function clusterMismatch(requestedClusterId: number, actualClusterId: number): TypedError {
  const message = `the request is meant for cluster ${requestedClusterId}; this is cluster ${actualClusterId}`;
  return typed('clusterMismatch', { requestedClusterId, actualClusterId }, message);
}

/** `limit` is the name of the limit that was reached. */
export function serverIsBusy(limit: string, retryAfterMs: number): TypedError {
  const message = `the limit ${limit} is reached; try again in ${retryAfterMs} ms`;
  return typed('serverIsBusy', { limit, retryAfterMs }, message);
}

/** The deadline passed, and it is certain that nothing was proposed. */
export function deadlineExceeded(): TypedError {
  return typed('deadlineExceeded', {}, 'the deadline passed before anything was proposed');
}

/** The write was proposed, and it is not known whether it takes effect. */
export function undetermined(shardId: number, leaderStoreId: number): TypedError {
  const message = `the write to shard ${shardId} may or may not take effect`;
  return typed('undetermined', { shardId, leaderStoreId }, message);
}

/** `reason` is a stable upper-case code, such as KEY_EMPTY. */
export function invalidArgument(field: string, reason: string, message?: string): TypedError {
  return typed('invalidArgument', { field, reason }, message ?? `${field}: ${reason}`);
}

export function keyspaceNotFound(name: string, keyspaceId: number): TypedError {
  const what = name === '' ? keyspaceId : `${JSON.stringify(name)}: create it with skerry keyspace create ${name}`;
  return typed('keyspaceNotFound', { name, keyspaceId }, `no keyspace ${what}`);
}

export function alreadyExists(resource: string): TypedError {
  return typed('alreadyExists', { resource }, `${resource} already exists`);
}

export function keyspaceExists(name: string): TypedError {
  return withRemedy(alreadyExists(`keyspace ${JSON.stringify(name)}`), 'choose another name, or drop it first');
}

/** `reason` is a stable upper-case code, such as NOT_BOOTSTRAPPED. `storeIds` lists the stores that cause it. */
export function failedPrecondition(reason: string, message?: string, storeIds: readonly number[] = []): TypedError {
  return typed('failedPrecondition', { reason, storeIds: [...storeIds] }, message ?? reason);
}

/** `leaderAddress` is empty if no leader is known. */
export function placementUnavailable(leaderAddress: string): TypedError {
  const where = leaderAddress === '' ? 'no leader is known' : `the leader is ${leaderAddress}`;
  return typed('placementUnavailable', { leaderAddress }, `this placement member cannot serve the request; ${where}`);
}

export function sessionExpired(sessionId: number): TypedError {
  const message = `the shard no longer remembers session ${sessionId}; the write may have been applied already`;
  return typed('sessionExpired', { sessionId }, message);
}

/** The key is locked by an unfinished transaction. The request had no effect. */
export function keyLocked(): TypedError {
  return typed('keyLocked', {}, 'the key is locked by an unfinished transaction');
}

/**
 * The request lacks `grant` and had no effect. `keyspaceId` is 0 if the grant is not for a single keyspace.
 * Only clients pass a name as `keyspace`. Stores do not know it, and callers must not learn it by guessing
 * ids.
 */
export function permissionDenied(
  user: string,
  grant: string,
  keyspaceId: number,
  keyspace = 'the keyspace',
): TypedError {
  const where = keyspaceId === 0 ? '' : ` for the requested keys in ${keyspace}`;
  const who = user === '' ? 'the caller' : `user ${user}`;
  const denial =
    denialsWithoutGrant.get(grant) ?? `lacks the grant ${grant}${where}; add the grant to a role with skerry role set`;
  return typed('permissionDenied', { user, grant, keyspaceId }, `${who} ${denial}`);
}

/** Values of `grant` for requirements that cannot be added to a role. */
export const requirements = {
  adminRole: 'of the role admin',
  server: 'of a server',
  user: 'of a user',
  ownSession: "to write in another user's session (reconnect to start a new session)",
} as const;

const denialsWithoutGrant = new Map<string, string>([
  [requirements.adminRole, 'does not have the role admin; an administrator can add it with skerry user set'],
  [requirements.user, 'does not exist; an administrator can create it with skerry user set'],
  [requirements.server, 'cannot make this call: only stores and placement members can, with their server certificates'],
  [requirements.ownSession, "cannot write in another user's session; reconnect to start a new session"],
]);

const unauthenticatedTexts = Object.freeze({
  MISSING: 'this cluster requires authentication: provide a token (SKERRY_TOKEN) or a certificate that names a user',
  TOKEN_UNKNOWN: 'the token is not valid: it was revoked or belongs to another cluster; run skerry token create',
  TOKEN_EXPIRED: 'the token has expired; create a new one with skerry token create',
});

/** The caller is not authenticated. The request had no effect. */
export function unauthenticated(reason: keyof typeof unauthenticatedTexts): TypedError {
  return typed('unauthenticated', { reason }, unauthenticatedTexts[reason]);
}

export function diskFull(storeId: number): TypedError {
  return typed('diskFull', { storeId }, `the disk of store ${storeId} is nearly full: delete data, or add a store`);
}

/**
 * The errors of keyspace limits use general details, because a client treats a detail that it does not know as a
 * write with an unknown outcome.
 */
export const quotaExceededReason = 'QUOTA_EXCEEDED';
export const keyspaceRateLimit = 'keyspace_rate';

export function quotaExceeded(keyspace: string, quotaBytes: number): TypedError {
  const problem = `keyspace ${keyspace} has reached its storage quota of ${quotaBytes} bytes`;
  const remedy = 'delete data, or raise the quota with `skerry keyspace limits set`';
  return failedPrecondition(quotaExceededReason, `${problem}, so the write was rejected: ${remedy}`);
}

export function sessionQuotaExceeded(): TypedError {
  const problem =
    'the recent clients of this user have used up its share of the disk space that a store has for sessions';
  const remedy = 'try again in a few minutes, reuse clients, or give the store a larger disk';
  return failedPrecondition(quotaExceededReason, `${problem}, so the write was rejected: ${remedy}`);
}

export function rateLimited(keyspace: string, requestsPerSecond: number, retryAfterMs: number): TypedError {
  const problem = `keyspace ${keyspace} has reached its limit of ${requestsPerSecond} requests per second`;
  return { ...serverIsBusy(keyspaceRateLimit, retryAfterMs), message: `${problem}; try again in ${retryAfterMs} ms` };
}

export function storeNotFound(storeId: number): TypedError {
  return typed('storeNotFound', { storeId }, `no store ${storeId}`);
}

export function operatorNotFound(operatorId: number): TypedError {
  return typed('operatorNotFound', { operatorId }, `no running operator ${operatorId}`);
}

/** The reason with which a store rejects a step of a recovery that can never succeed any more. */
export const recoveryOutdatedReason = 'RECOVERY_OUTDATED';

/** The reason with which placement rejects a request id whose record it may have evicted. */
export const requestExpiredReason = 'REQUEST_ID_EXPIRED';
