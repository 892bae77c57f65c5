import { authorizationKey, formatAuthorization } from '../../../access/token.js';
import { getOrInsert } from '../../../base/maps.js';
import type { Runtime } from '../../../base/runtime.js';
import type { Error as ErrorReply } from '../../../gen/skerry/v1/error.js';
import type { MemberList } from '../../../gen/skerry/v1/members.js';
import { PlacementService } from '../../../gen/skerry/v1/placement.js';
import { requestExpiredReason } from '../../../model/wire_errors.js';
import type { Dial, Headers, RpcChannel, RpcMethod, RpcStream, StreamHandlers } from '../../../net/rpc/channel.js';
import { RpcError } from '../../../net/rpc/channel.js';
import { backoffMs } from '../../../base/backoff.js';
import { generationKey, MemberRotation, requestIdKey } from '../../../net/rpc/member_rotation.js';
import { closedError, SkerryError, withKeyspaceName } from '../../errors.js';
import { memberConnectMs, retryDelays } from '../../limits.js';
import { placementCallTimeoutMs } from '../../../base/limits.js';
import { classifyFailure, retryTable, toSkerryError } from '../router/retry_table.js';
import { CallAbort } from '../call_abort.js';

/** The error field that every reply of the placement service has. */
export interface TypedReply {
  readonly error?: ErrorReply | undefined;
}

export interface CallLimits {
  /** The deadline on the runtime's monotonic clock. */
  readonly deadlineMs: number;
  /** Whether the call is safe to retry even if an earlier attempt may have been applied. */
  readonly repeatable: boolean;
  /** The timeout of one attempt at one member. See attemptTimeoutMs() for the default. */
  readonly attemptMs?: number;
  /** The id with which placement recognizes the attempts of one administrative change. */
  readonly requestId?: string;
  /** Marks a change that is safe to retry. Any call with a request id, or that is not repeatable, is a change too. */
  readonly isChange?: boolean;
  readonly abort?: CallAbort | undefined;
}

/**
 * Sends calls to the members of the placement service. Any member accepts calls and forwards those that need
 * the leader. A call therefore goes to the member that responded last, and fails over to the next one.
 */
export class PlacementMembers extends MemberRotation {
  readonly #runtime: Runtime;
  readonly #dial: Dial;
  readonly #channels = new Map<string, RpcChannel>();
  /** The token, if there is one, and the generation, once placement has been recovered. */
  #headers: Headers;
  #closed = false;

  constructor(addresses: readonly string[], runtime: Runtime, dial: Dial, token?: string) {
    super(addresses);
    this.#headers = token === undefined ? {} : { [authorizationKey]: formatAuthorization(token) };
    this.#runtime = runtime;
    this.#dial = dial;
  }

  /** Updates the member list, and closes the connections to removed members. */
  override learn(list: MemberList | undefined): void {
    if (list === undefined) return;
    super.learn(list);
    const { generation } = this;
    if (generation > 0) this.#headers = { ...this.#headers, [generationKey]: String(generation) };
    for (const [address, channel] of this.#channels) {
      if (this.addresses.includes(address)) continue;
      this.#channels.delete(address);
      channel.close();
    }
  }

  /** Makes one call to a given server, which may be a store. @throws SkerryError, RpcError */
  async callServer<Request, Reply extends TypedReply>(
    address: string,
    method: RpcMethod<Request, Reply>,
    request: Request,
    timeoutMs: number,
    abort = new CallAbort(),
  ): Promise<Reply> {
    const channel = this.#dial(address);
    try {
      const problem = await abort.run(() => channel.connected(timeoutMs));
      if (problem !== null) throw new RpcError('failed', problem);
      const reply = await abort.run((signal) =>
        channel.unary(method, request, { timeoutMs, headers: this.#headers, signal }),
      );
      if (reply.error !== undefined) throw toSkerryError(reply.error);
      return reply;
    } finally {
      channel.close();
    }
  }

  /**
   * Makes one call, trying one member after another until one responds.
   * @throws SkerryError the error in the reply, PLACEMENT_UNAVAILABLE at the deadline, or UNDETERMINED if a
   * call that is not safe to retry was interrupted, or if a change with a request id got no result.
   */
  async call<Request extends object, Reply extends TypedReply>(
    method: RpcMethod<Request, Reply>,
    request: Request,
    limits: CallLimits,
  ): Promise<Reply> {
    limits.abort?.check();
    const reasons = new Map<string, string>();
    /** A member closes a connection that it has rejected, and that failure must not hide the reason. */
    const rejections = new Map<string, string>();
    /** In the current round: the error from a member of another cluster, and whether an own one responded. */
    let mismatch: ErrorReply | null = null;
    let hasOwnResponse = false;
    let hasAnyResponse = false;
    /** The longest pause that a busy member has asked for in the current round. */
    let retryAfterMs = 0;
    const { requestId, abort = new CallAbort() } = limits;
    /** The last attempt of a change with a request id that may have been applied. */
    let unresolved: SkerryError | null = null;
    for (let failures = 0; !this.#closed; failures++) {
      const remainingMs = limits.deadlineMs - this.#runtime.nowMs();
      if (remainingMs <= 0) break;
      const address = this.current;
      const timeoutMs = Math.min(remainingMs, attemptTimeoutMs(limits));
      const outcome = await this.#attempt(address, method, request, timeoutMs, limits);
      if (outcome.reply !== null && outcome.reply.error === undefined) return outcome.reply;
      if (outcome.reply?.error !== undefined) {
        const error = outcome.reply.error;
        const { action } = retryTable[classifyFailure(error)];
        // Another cluster may have taken over the address of one member.
        if (error.detail?.$case === 'clusterMismatch') mismatch = error;
        else if (action === 'rotate' || action === 'backOff') hasOwnResponse = true;
        else throw toFinalError(withKeyspaceName(error, request), unresolved);
        if (error.detail?.$case === 'serverIsBusy')
          retryAfterMs = Math.max(retryAfterMs, error.detail.value.retryAfterMs);
        reasons.set(address, error.message);
        hasAnyResponse = true;
        rejections.delete(address);
      } else {
        if (outcome.isRejection === true) rejections.set(address, outcome.reason);
        // An attempt with little time left fails for a less useful reason, so keep the earlier reason.
        if (remainingMs >= memberConnectMs || !reasons.has(address)) reasons.set(address, outcome.reason);
        if (outcome.written && !limits.repeatable) {
          // Send the next call to another member, because this one may still be unresponsive.
          this.advancePast(address);
          throw interruptedError(address, method.path, outcome.reason);
        }
      }
      if (requestId !== undefined && outcome.written)
        unresolved = interruptedError(address, method.path, outcome.reply?.error?.message ?? outcome.reason);
      this.advancePast(address);
      if ((failures + 1) % this.addresses.length !== 0) continue;
      if (mismatch !== null && !hasOwnResponse) throw unresolved ?? toSkerryError(mismatch);
      const hintMs = Math.min(retryAfterMs, limits.deadlineMs - this.#runtime.nowMs());
      [mismatch, hasOwnResponse, retryAfterMs] = [null, false, 0];
      await abort.sleep(this.#runtime, Math.max(hintMs, backoffMs(failures, retryDelays, this.#runtime.random())));
    }
    if (unresolved !== null) throw unresolved;
    throw this.#closed
      ? closedError()
      : unavailable(this.addresses, new Map([...reasons, ...rejections]), hasAnyResponse);
  }

  /** Makes one attempt at the current member. Returns null if it fails or does not know the method. */
  async tryCall<Request, Reply>(
    method: RpcMethod<Request, Reply>,
    request: Request,
    deadlineMs: number,
    abort?: CallAbort,
  ): Promise<Reply | null> {
    const timeoutMs = Math.max(1, Math.min(deadlineMs - this.#runtime.nowMs(), placementCallTimeoutMs));
    return (await this.#attempt(this.current, method, request, timeoutMs, { deadlineMs, repeatable: true, abort }))
      .reply;
  }

  async #attempt<Request, Reply>(
    address: string,
    method: RpcMethod<Request, Reply>,
    request: Request,
    timeoutMs: number,
    { requestId, repeatable, isChange = !repeatable || requestId !== undefined, abort = new CallAbort() }: CallLimits,
  ): Promise<{ reply: Reply | null; reason: string; written: boolean; isRejection?: boolean }> {
    const channel = this.#channel(address);
    const unreachable = await abort.run(() => channel.connected(Math.min(timeoutMs, memberConnectMs)));
    if (unreachable !== null) return { reply: null, reason: unreachable, written: false };
    try {
      const headers = requestId === undefined ? this.#headers : { ...this.#headers, [requestIdKey]: requestId };
      const reply = await abort.run((signal) => {
        abort.maybeApplied ||= isChange;
        return channel.unary(method, request, { timeoutMs, headers, signal });
      });
      return { reply, reason: '', written: true };
    } catch (error) {
      if (!(error instanceof RpcError)) throw error;
      return {
        reply: null,
        reason: describeRpcError(error, method.path),
        // A store may have taken over the address.
        written: error.failure !== 'unimplemented',
        isRejection: error.isRejection,
      };
    }
  }

  /** Opens a server stream at the current member. The caller must call advancePast() if the stream fails. */
  async stream<Request, Reply>(
    method: RpcMethod<Request, Reply>,
    request: Request,
    handlers: StreamHandlers<Reply>,
  ): Promise<RpcStream<never> | null> {
    if (this.#isClosed()) return null;
    const channel = this.#channel(this.current);
    if ((await channel.connected(memberConnectMs)) !== null || this.#isClosed()) return null;
    return channel.serverStream(method, request, handlers, this.#headers);
  }

  // A method prevents type narrowing: close() may have been called during an await.
  #isClosed(): boolean {
    return this.#closed;
  }

  #channel(address: string): RpcChannel {
    return getOrInsert(this.#channels, address, () => this.#dial(address));
  }

  close(): void {
    this.#closed = true;
    for (const channel of this.#channels.values()) channel.close();
    this.#channels.clear();
  }
}

/**
 * A change may use all of its time, because another member would wait for the same leader and disks. The
 * connection's pings detect a member that has failed.
 */
function attemptTimeoutMs({ attemptMs, repeatable, requestId }: CallLimits): number {
  return attemptMs ?? (repeatable && requestId === undefined ? placementCallTimeoutMs : Infinity);
}

/** The rejection of an expired request id says nothing about an earlier attempt. */
function toFinalError(error: ErrorReply, unresolved: SkerryError | null): SkerryError {
  const hasExpired = error.detail?.$case === 'failedPrecondition' && error.detail.value.reason === requestExpiredReason;
  return hasExpired && unresolved !== null ? unresolved : toSkerryError(error);
}

function describeRpcError(error: RpcError, path: string): string {
  if (error.failure !== 'unimplemented') return error.message;
  // Every release supports this call, and a client makes it first.
  if (path === PlacementService.getClusterInfo.path) return 'it is not a Skerry placement member';
  return 'it runs a release that does not support this call, and must be upgraded';
}

function interruptedError(address: string, path: string, reason: string): SkerryError {
  const call = path.slice(path.lastIndexOf('/') + 1);
  return new SkerryError(
    'UNDETERMINED',
    `${call} was interrupted at ${address} (${reason}) and may have been applied; check the result before you retry it`,
  );
}

function unavailable(
  addresses: readonly string[],
  reasons: ReadonlyMap<string, string>,
  hasResponse: boolean,
): SkerryError {
  const tried = addresses.map((a) => `${a} (${reasons.get(a) ?? 'not reached in time'})`).join(', ');
  return new SkerryError(
    'PLACEMENT_UNAVAILABLE',
    hasResponse
      ? `no placement member can serve the call: ${tried}`
      : `no placement member responded: ${tried}; check that they are running at these addresses`,
    { retryable: true },
  );
}
