import type { Metadata, MethodDefinition, sendUnaryData, ServerUnaryCall } from '@grpc/grpc-js';
import { markReached } from '../../src/base/coverage_marks.js';
import type { TypedError } from '../../src/model/wire_errors.js';
import {
  clusterMismatch,
  deadlineExceeded,
  failedPrecondition,
  placementUnavailable,
  undetermined,
  withRemedy,
} from '../../src/model/wire_errors.js';
import { toError } from '../../src/base/thrown.js';
import type { LeaderWork } from '../leader/leader_work.js';
import { type Headers, RpcError } from '../../src/net/rpc/channel.js';
import { statusCodes } from '../../src/net/rpc/grpc_format.js';
import { generationCheckWaitMs, leaderWaitMs, requestTimeoutMsDefault, requestTimeoutMsMax } from '../limits.js';
import type { PlacementMember } from '../group/placement_member.js';
import { TypedFailure } from '../typed_failure.js';
import {
  auditCall,
  callerGeneration,
  findGenerationError,
  identifyCaller,
  headersFor,
  isForwarded,
  isRetryOfDrop,
  type KnownCaller,
  authorizeRequest,
} from './call_guard.js';
import { findEmptyClusterError } from '../services/empty_cluster.js';

/** What a handler knows about its call. */
export interface UnaryContext {
  readonly member: PlacementMember;
  readonly caller: KnownCaller;
  readonly metadata: Metadata;
  /** The headers that identify the caller when the call is forwarded to the leader. */
  readonly headers: () => Headers;
  /** Milliseconds until the caller's deadline; never negative. */
  remainingMs(): number;
}

export interface LeaderContext extends UnaryContext {
  readonly work: LeaderWork;
  /** Waits until the condition holds, the timeout or the caller's deadline passes, or leadership is lost. */
  readonly until: (holds: () => boolean, timeoutMs?: number) => Promise<void>;
}

/**
 * Waits until all writes acknowledged before this call are applied on this member.
 * @throws TypedFailure if there is no leader
 */
export async function catchUp(ctx: UnaryContext, timeoutMs = leaderWaitMs): Promise<void> {
  const { member } = ctx;
  const isUpToDate = await member.catchUp(Math.min(timeoutMs, ctx.remainingMs()));
  if (!isUpToDate) throw new TypedFailure(placementUnavailable(member.leaderAddress()));
}

/** Every reply has a field for its typed error. */
export interface UnaryReply {
  error: TypedError | undefined;
}

/** The parts of a call that a handler reads. The dashboard builds such calls for HTTP requests. */
export type UnaryCall<Q> = Pick<ServerUnaryCall<Q, unknown>, 'request' | 'metadata' | 'getDeadline' | 'getAuthContext'>;
export type UnaryHandler<Q, A> = (call: UnaryCall<Q>, callback: sendUnaryData<A>) => void;

type Method<Q, A> = MethodDefinition<Q, A>;
export type ResponseBody<A> = Omit<A, 'error'>;

/** A call that any member serves from its own state. */
export function local<Q extends object, A extends UnaryReply>(
  member: PlacementMember,
  method: Method<Q, A>,
  handle: (request: Q, ctx: UnaryContext) => Promise<ResponseBody<A>> | ResponseBody<A>,
): UnaryHandler<Q, A> {
  return serve(member, method, async (request, ctx) => {
    if (findEmptyClusterError(member) !== null) await checkNotEmpty(method.path, ctx);
    await checkCluster(method.path, request, ctx);
    if (member.isOutdated && !discoveryCalls.test(method.path)) await waitForUpgrade(ctx);
    return handle(request, ctx);
  });
}

/** The servers need these calls to form a cluster. GetClusterInfo adds the error to its response. */
const formingCalls =
  /^\/skerry\.v1\.(Placement\/(GetClusterInfo|Bootstrap|RegisterStore)|Members\/Meet|Debug\/Inspect)$/;

/** @throws TypedFailure if the cluster may be the result of lost disks, even after this member has caught up */
async function checkNotEmpty(path: string, ctx: UnaryContext): Promise<void> {
  const { member } = ctx;
  if (formingCalls.test(path)) return;
  await member.catchUp(Math.min(leaderWaitMs, ctx.remainingMs()));
  const error = findEmptyClusterError(member);
  if (error !== null) throw new TypedFailure(error);
}

/** The members need these calls to form the majority that upgrades a cluster. */
const discoveryCalls = /^\/skerry\.v1\.(Placement\/GetClusterInfo|Members\/Meet)$/;

/** @throws TypedFailure if the state of this member is still outdated */
async function waitForUpgrade(ctx: UnaryContext): Promise<void> {
  const { member } = ctx;
  await member.waiters.wait(() => !member.isOutdated, Math.min(leaderWaitMs, ctx.remainingMs()));
  if (member.isOutdated) throw new TypedFailure(placementUnavailable(member.leaderAddress()));
}

/** Whether a call is safe to retry after its response was lost. If not, the error is Undetermined. */
export type Repetition = 'repeatable' | 'once';

/** A call that the leader serves. Any other member forwards it to the leader, for at most one hop. */
export function atLeader<Q extends object, A extends UnaryReply>(
  member: PlacementMember,
  method: Method<Q, A>,
  handle: (request: Q, ctx: LeaderContext) => Promise<ResponseBody<A>> | ResponseBody<A>,
  repetition: Repetition = 'repeatable',
): UnaryHandler<Q, A> {
  return serve(member, method, async (request, ctx, forwarded) => {
    if (findEmptyClusterError(member) !== null) await checkNotEmpty(method.path, ctx);
    const known = (): boolean => member.leading !== null || (!forwarded && knowsOtherLeader(member));
    await member.waiters.wait(known, Math.min(leaderWaitMs, ctx.remainingMs()));
    if (member.generationCheck.isInDoubt && !routingCalls.test(method.path)) await repeatGenerationCheck(ctx);
    const work = member.leading;
    if (work !== null) {
      await checkCluster(method.path, request, ctx);
      const until: LeaderContext['until'] = async (holds, timeoutMs = Infinity) => {
        const isFinished = (): boolean => holds() || member.leading !== work;
        await member.waiters.wait(isFinished, Math.min(timeoutMs, ctx.remainingMs()));
      };
      return handle(request, { ...ctx, work, until });
    }
    if (forwarded || !knowsOtherLeader(member)) throw new TypedFailure(placementUnavailable(member.leaderAddress()));
    return forward(member, method, request, ctx, repetition);
  });
}

/** Stores and clients make these calls to start, so they do not wait for stores that may be down. */
const routingCalls = /^\/skerry\.v1\.Placement\//;

/** Ends the leadership of an old member that can reach a store again, before it acknowledges the call. */
async function repeatGenerationCheck(ctx: UnaryContext): Promise<void> {
  const { member } = ctx;
  if (member.leading === null) return;
  let isChecked = false;
  void member.generationCheck.nextCheck().then(() => {
    isChecked = true;
    member.waiters.notify();
  });
  const isDecided = (): boolean => isChecked || member.leading === null;
  await member.waiters.wait(isDecided, Math.min(generationCheckWaitMs, ctx.remainingMs()));
}

function knowsOtherLeader(member: PlacementMember): boolean {
  const leaderId = member.leaderId();
  return leaderId !== 0 && leaderId !== member.options.memberId;
}

async function forward<Q, A extends UnaryReply>(
  member: PlacementMember,
  method: Method<Q, A>,
  request: Q,
  ctx: UnaryContext,
  repetition: Repetition,
): Promise<A> {
  const { connections } = member.options;
  const leaderId = member.leaderId();
  const leaderAddress = member.leaderAddress();
  let hasEnded = false;
  // A deposed leader behind a partition would never respond.
  const replaced = member.waiters.wait(() => hasEnded || ![0, leaderId].includes(member.leaderId()), ctx.remainingMs());
  try {
    if ((await Promise.race([connections.waitUntilConnected(leaderId, ctx.remainingMs()), replaced])) !== null) {
      throw new TypedFailure(ctx.remainingMs() > 0 ? placementUnavailable(member.leaderAddress()) : deadlineExceeded());
    }
    const reply = connections.unary(leaderId, method, request, ctx.remainingMs(), ctx.headers());
    if ((await Promise.race([reply, replaced])) === true) throw new RpcError('failed', 'the leader was replaced');
    return await reply;
  } catch (error) {
    if (!(error instanceof RpcError)) throw error;
    if (repetition === 'once') throw new TypedFailure(undetermined(0, 0));
    if (error.failure === 'deadline') throw new TypedFailure(deadlineExceeded());
    member.options.logger.debug({ err: error, leaderAddress }, 'could not forward a request to the leader');
    throw new TypedFailure(placementUnavailable(leaderAddress));
  } finally {
    hasEnded = true;
    member.waiters.notify();
  }
}

/** People call these services with generic tools, and may omit the cluster id. */
const administrativeCalls = /^\/skerry\.v1\.(Admin\/|Access\/|Recover\/|Members\/(List|Add|Remove)$)/;

/**
 * Rejects requests for another cluster or a later generation. Requests without a cluster id (GetClusterInfo)
 * are allowed.
 */
async function checkCluster(path: string, request: object, ctx: UnaryContext): Promise<void> {
  if (!('clusterId' in request) || typeof request.clusterId !== 'number') return;
  const { member } = ctx;
  // A member that has just been added has no state yet.
  if (member.state.clusterId === 0) {
    markReached('stateless-member-gets-request');
    await catchUp(ctx);
  }
  const isOmitted = request.clusterId === 0 && administrativeCalls.test(path);
  const error =
    findClusterError(member.state.clusterId, isOmitted ? member.state.clusterId : request.clusterId) ??
    findGenerationError(member, callerGeneration(ctx));
  if (error === null) return;
  const mayOmitId = error.detail?.$case === 'clusterMismatch' && administrativeCalls.test(path);
  throw new TypedFailure(mayOmitId ? withRemedy(error, 'check the address, or omit the cluster id') : error);
}

export function findClusterError(actual: number, clusterId: number): TypedError | null {
  if (actual === 0) return failedPrecondition('NOT_BOOTSTRAPPED', 'the cluster is not bootstrapped yet');
  return clusterId === actual ? null : clusterMismatch(clusterId, actual);
}

/** A call that any member serves without checking the cluster id. */
export function serve<Q extends object, A extends UnaryReply>(
  member: PlacementMember,
  method: Method<Q, A>,
  handle: (request: Q, ctx: UnaryContext, forwarded: boolean) => Promise<ResponseBody<A>> | ResponseBody<A>,
): UnaryHandler<Q, A> {
  // In proto3, an empty buffer decodes to a message with default values in every field.
  const rejected = (error: TypedError): A => ({ ...method.responseDeserialize(Buffer.alloc(0)), error });
  return (call, callback) => {
    const ctx = createContext(member, call);
    const respond = (reply: A): void => {
      auditCall(member, method.path, call, ctx.caller, reply.error);
      callback(null, reply);
    };
    const denied = authorizeRequest(member, method.path, call.request, ctx.caller);
    if (denied !== null && !isRetryOfDrop(member, method.path, call, ctx.caller, denied)) {
      respond(rejected(denied));
      return;
    }
    const run = async (): Promise<ResponseBody<A>> => handle(call.request, ctx, isForwarded(call));
    run().then(
      (reply) => respond({ error: undefined, ...reply } as unknown as A),
      (error: unknown) => {
        if (error instanceof TypedFailure) {
          respond(rejected(error.typed));
          return;
        }
        // eslint-disable-next-line @typescript-eslint/no-unsafe-enum-assignment -- the enum loads grpc-js
        callback({ code: statusCodes.internal, details: 'internal error; see the log of the placement member' });
        member.options.fatal(toError(error));
      },
    );
  };
}

function createContext(member: PlacementMember, call: UnaryCall<unknown>): UnaryContext {
  const { runtime } = member.options;
  const deadline = Number(call.getDeadline());
  // A deadline is a time on the wall clock. The remaining time is measured on the monotonic clock.
  const leftMs = Number.isFinite(deadline) ? deadline - runtime.wallMs() : requestTimeoutMsDefault;
  const untilMs = runtime.nowMs() + Math.min(leftMs, requestTimeoutMsMax);
  const caller = identifyCaller(member, call);
  return {
    member,
    caller,
    metadata: call.metadata,
    headers: () => headersFor(call, caller),
    remainingMs: () => Math.max(0, untilMs - runtime.nowMs()),
  };
}
