import type { Metadata, ServerUnaryCall } from '@grpc/grpc-js';
import { auditedRequirements, callRequirements, authorizeCall } from '../../src/access/call_requirements.js';
import type { AuthResult } from '../../src/access/authenticator.js';
import { serverNumber } from '../../src/access/session_owner.js';
import { authorizationKey } from '../../src/access/token.js';
import { restoreMarkerPrefix } from '../../src/model/backup_report.js';
import { anonymous, type Identity } from '../../src/model/identity.js';
import { placementUnavailable, type TypedError } from '../../src/model/wire_errors.js';
import type { Headers } from '../../src/net/rpc/channel.js';
import { generationKey, requestIdKey } from '../../src/net/rpc/member_rotation.js';
import { getCallIdentity, hashCallToken } from '../../src/net/transport/port/tls_acceptor.js';
import { redactRequest } from '../audit_log.js';
import type { PlacementMember } from '../group/placement_member.js';
import { forwardedKey } from '../members/member_connections.js';
import { findRepeatedDrop } from '../state/drop_records.js';
import type { AccessAuthor } from '../state/state_records.js';
import { toRequestKey } from '../state/tables/request_table.js';
import { readRequestId } from './request_ids.js';

/**
 * Authenticates and authorizes calls. Every member decides from its own state. A member that forwards a call
 * passes on the caller's identity, and the leader authorizes it again.
 */

/** The parts of a call that identify its caller. */
export type GuardedCall = Pick<ServerUnaryCall<unknown, unknown>, 'getAuthContext'> & { readonly metadata: Metadata };

/** The header with the original caller of a forwarded call. It is trusted only from another server. */
const callerKey = 'skerry-caller';

/** Whether another member forwarded the call or made it on its own behalf. */
export function isForwarded({ metadata }: Pick<GuardedCall, 'metadata'>): boolean {
  return metadata.get(forwardedKey).length > 0;
}

export interface KnownCaller {
  /** The user number for the caller's session ids, or 0 for an unknown user. */
  readonly userNumber: number;
  readonly admission: AuthResult;
  readonly author: AccessAuthor;
  /** The identity of the connection. A call can outlive its connection, which then has no certificate. */
  readonly peer: Identity;
}

export function identifyCaller({ access, options }: PlacementMember, call: GuardedCall): KnownCaller {
  const tokenHash = hashCallToken(call.metadata);
  const peer = getCallIdentity(call);
  const credentials = { identity: callerIdentity(call, peer), tokenHash };
  const authResult = access.authenticate(credentials, options.runtime.wallMs());
  const { identity } = credentials;
  const token = tokenHash === null ? undefined : access.findToken(tokenHash);
  const name = identity.kind === 'user' ? identity.name : '';
  const user = token?.user ?? name;
  const author = { user, tokenId: token?.tokenId ?? 0, isServer: identity.kind === 'server' && tokenHash === null };
  const known = access.rules.users.find((one) => one.name === user);
  return { userNumber: author.isServer ? serverNumber : (known?.number ?? 0), admission: authResult, author, peer };
}

/** Returns the error with which to reject the call, or null if it is authorized. */
export function authorizeRequest(
  member: PlacementMember,
  path: string,
  request: object,
  { admission: authResult, author }: KnownCaller,
): TypedError | null {
  const { state, access } = member;
  if (access.hasTls && state.clusterId === 0 && !author.isServer && mustWaitForRules(path, authResult))
    return placementUnavailable(member.leaderAddress());
  const requirement = callRequirements.get(path);
  // A user who may create keyspaces must be able to hide them while they are being restored.
  if (isForRestoreMarker(path, request) && authorizeCall('keyspaceAdmin', authResult, 0, true) === null) return null;
  return authorizeCall(requirement, authResult, findKeyspaceId(request, state), access.hasTls);
}

/**
 * A member without state knows no users and no tokens, and a call could wait until it has one to serve. It tells a
 * certificate only about the members, and refuses a caller without credentials.
 */
function mustWaitForRules(path: string, { error }: AuthResult): boolean {
  if (error === undefined) return !/\/GetCluster(Info|Status)$/.test(path);
  return error.detail?.$case !== 'unauthenticated' || error.detail.value.reason !== 'MISSING';
}

function isForRestoreMarker(path: string, request: object): boolean {
  if (!path.startsWith('/skerry.v1.Metadata/')) return false;
  return 'key' in request && typeof request.key === 'string' && request.key.startsWith(restoreMarkerPrefix);
}

/**
 * A drop also deletes the grant that allowed it, but its user may still repeat it and get the result. A request
 * id that has had a record is never applied again.
 */
export function isRetryOfDrop(
  { state }: PlacementMember,
  path: string,
  { metadata, request }: GuardedCall & { readonly request: object },
  { author }: KnownCaller,
  denial: TypedError,
): boolean {
  if (denial.detail?.$case !== 'permissionDenied' || !path.endsWith('.Admin/DropKeyspace')) return false;
  const name = 'name' in request ? String(request.name) : '';
  if (findRepeatedDrop(state, name)?.user === author.user) return true;
  const requestId = readRequestId(metadata);
  return requestId !== undefined && state.requests.withKey(toRequestKey(requestId, author.user))?.path === path;
}

/** Returns the newest generation of the placement group that a client knows, or 0. */
export function callerGeneration({ metadata }: Pick<GuardedCall, 'metadata'>): number {
  const generation = Number(metadata.get(generationKey)[0]);
  return Number.isSafeInteger(generation) ? generation : 0;
}

/** A store or client that knows a later generation of the group must try another member (INV-58). */
export function findGenerationError(member: PlacementMember, generation = 0): TypedError | null {
  if (generation <= member.state.generation) return null;
  member.suspectGeneration(generation);
  const message =
    `this member has not taken part in the recovery of placement that began generation ${generation}; ` +
    'if the whole cluster was restored from before that recovery, restart the client';
  return { ...placementUnavailable(''), message };
}

/** Writes an administrative call to the audit log. A forwarded call is logged by the member that received it. */
export function auditCall(
  { options }: PlacementMember,
  path: string,
  call: GuardedCall & { readonly request: object },
  { author, peer }: KnownCaller,
  error: TypedError | undefined,
): void {
  const requirement = callRequirements.get(path);
  if (options.audit === undefined || requirement === undefined || !auditedRequirements.has(requirement)) return;
  if (isForwarded(call) && peer.kind === 'server') return;
  options.audit({
    time: new Date(options.runtime.wallMs()).toISOString(),
    user: author.isServer ? 'a server' : author.user,
    token: author.tokenId,
    call: path.replace('/skerry.v1.', '').replace('/', '.'),
    request: redactRequest(call.request),
    outcome: error === undefined ? 'ok' : (error.detail?.$case ?? 'error'),
  });
}

/** The headers that pass the caller's credentials, generation and request id on to the leader. */
export function headersFor(call: GuardedCall, { peer }: KnownCaller): Headers {
  const [authorization] = call.metadata.get(authorizationKey);
  const requestId = readRequestId(call.metadata);
  const caller = {
    ...(requestId !== undefined && { [requestIdKey]: requestId }),
    [callerKey]: JSON.stringify(peer),
    [generationKey]: String(callerGeneration(call)),
  };
  return authorization === undefined ? caller : { ...caller, [authorizationKey]: authorization.toString() };
}

function callerIdentity(call: GuardedCall, peer: Identity): Identity {
  if (peer.kind !== 'server' || !isForwarded(call)) return peer;
  const [caller] = call.metadata.get(callerKey);
  // A member's own calls are also marked as forwarded, but they name no original caller.
  return caller === undefined ? peer : parseIdentity(caller.toString());
}

function parseIdentity(text: string): Identity {
  const { kind, name, role, subject } = JSON.parse(text) as Record<string, unknown>;
  if (kind === 'user' && typeof name === 'string') return { kind, name };
  if (kind === 'server' && (role === 'store' || role === 'placement')) return { kind, role };
  return typeof subject === 'string' ? { kind: 'anonymous', subject } : anonymous;
}

type Keyspaces = Pick<PlacementMember['state'], 'keyspaces'>;

/** Returns the id of the keyspace that a request names, or 0 if it names none or an unknown one. */
function findKeyspaceId(request: object, state: Keyspaces): number {
  if ('keyspaceId' in request && typeof request.keyspaceId === 'number') return request.keyspaceId;
  const name = 'keyspace' in request ? request.keyspace : 'name' in request ? request.name : undefined;
  return typeof name === 'string' ? (state.keyspaces.named(name)?.keyspaceId ?? 0) : 0;
}
