import type { MethodDefinition } from '@grpc/grpc-js';
import { abbreviateTexts } from '../../src/base/abbreviate.js';
import { assert } from '../../src/base/assert.js';
import { requestIdKey } from '../../src/net/rpc/member_rotation.js';
import type { PlacementMember } from '../group/placement_member.js';
import { quotedTextMax, recordedResponseBytesMax } from '../limits.js';
import type { PlacementCommand } from '../state/commands.js';
import {
  rejectExpiredRequest,
  type RequestClaim,
  type RequestRecord,
  toRequestKey,
} from '../state/tables/request_table.js';
import { rejectArgument, TypedFailure } from '../typed_failure.js';
import { hashRequest, issueRequestId, parseRequestId, readRequestId } from './request_ids.js';
import { findMentionedKeyspaces, findRequestKeyspace } from './request_keyspaces.js';
import { timeoutError } from '../leader/leader_call.js';
import { atLeader, catchUp } from './unary.js';
import type { LeaderContext, ResponseBody, UnaryContext, UnaryHandler, UnaryReply } from './unary.js';

/**
 * Serves the administrative calls that change something, at most once for each request id.
 *
 *     request ──▶ has a record? ──no──▶ apply() ──▶ commit(command + record) ──▶ finish() ──▶ response
 *                      └────────yes─────────────────────────────────────────────────▲
 *
 * The record is part of the command that makes the change, so a failover keeps both or neither. A rejection
 * or a request without effect is recorded by a command of its own. That confirms the leadership, and keeps a
 * delayed attempt from being applied after the caller was told otherwise. A request without an id takes the
 * same path, but leaves no record.
 */

/** Proposes a command with its record, and returns its result. */
export type Propose = (command: PlacementCommand) => Promise<number>;

export interface ChangeContext<Body> extends LeaderContext {
  /**
   * Proposes the one command after which the change counts as made, and returns its result. A retry gets
   * `response`. After a rejected command, the handler may commit another one. With `propose`, several changes
   * can share a command (shared_commit.ts).
   * @throws TypedFailure
   */
  readonly commit: (command: PlacementCommand, response: Partial<Body>, propose?: Propose) => Promise<number>;
}

export interface CommittedChange<Body> {
  readonly response: Body;
  /** The result of the committed command, or 0 if there was none. */
  readonly result: number;
}

export interface ChangeHandler<Q, Body> {
  readonly apply: (request: Q, ctx: ChangeContext<Body>) => Promise<Body>;
  /** Waits if requested, and adds what was unknown before the commit. It also runs for every retry. */
  readonly finish?: (request: Q, ctx: LeaderContext, committed: CommittedChange<Body>) => Promise<Body> | Body;
}

type RequestIdentity = Omit<RequestClaim, 'response'>;

/** The share of the remaining time that one wait may use, so that a rejection still reaches the caller. */
const waitShare = 0.8;
/** The lines to which the lists of a large response are cut first. They are halved until the response fits. */
const recordedLinesMax = 256;

export function serveChange<Q extends object, A extends UnaryReply>(
  member: PlacementMember,
  method: MethodDefinition<Q, A>,
  handler: NoInfer<ChangeHandler<Q, ResponseBody<A>>>,
): UnaryHandler<Q, A> {
  /** The keys of the requests that are being applied. Each belongs to an open call. */
  const inFlight = new Set<string>();
  const handle = async (request: Q, ctx: LeaderContext): Promise<ResponseBody<A>> => {
    const attempt = new ChangeAttempt(method, ctx, (changeCtx) => handler.apply(request, changeCtx));
    const identity = identifyRequest(method, request, ctx);
    const committed = await (identity === null ? attempt.runUnrecorded() : attempt.runOnce(identity, inFlight));
    return handler.finish === undefined ? committed.response : handler.finish(request, ctx, committed);
  };
  return atLeader(member, method, handle);
}

export function newRequestId(ctx: LeaderContext): { requestId: string } {
  return { requestId: issueRequestId(ctx.member.state, ctx.member.options.runtime) };
}

export function hasRequestId({ metadata }: UnaryContext): boolean {
  return readRequestId(metadata) !== undefined;
}

function identifyRequest<Q extends object, A>(
  { path, requestSerialize }: MethodDefinition<Q, A>,
  request: Q,
  { member, metadata, caller }: LeaderContext,
): RequestIdentity | null {
  const requestId = readRequestId(metadata);
  if (requestId === undefined) return null;
  const key = toRequestKey(requestId, caller.author.user);
  const identity = { ...parseRequestId(requestId), key, path, fingerprint: hashRequest(requestSerialize, request) };
  const keyspaceId = findRequestKeyspace(member.state, request);
  return { ...identity, keyspaceIds: keyspaceId === undefined ? [] : [keyspaceId] };
}

/** Whether the error is the result of the request. After the others, the caller tries again. */
export function isRejection(error: unknown): error is TypedFailure {
  if (!(error instanceof TypedFailure)) return false;
  const kind = error.typed.detail?.$case;
  return kind !== 'placementUnavailable' && kind !== 'serverIsBusy' && kind !== 'deadlineExceeded';
}

/** Only the texts for people can make a response large, so a retry still gets every field that programs read. */
function encodeForRecord<Q, A>(method: MethodDefinition<Q, A>, fields: object): Buffer {
  const response = { ...method.responseDeserialize(Buffer.alloc(0)), ...fields };
  let encoded = method.responseSerialize(response);
  for (let lines = recordedLinesMax; lines >= 1 && encoded.length > recordedResponseBytesMax; lines /= 2)
    encoded = method.responseSerialize(abbreviateTexts(response, quotedTextMax, lines));
  return encoded;
}

type ApplyChange<A> = (ctx: ChangeContext<ResponseBody<A>>) => Promise<ResponseBody<A>>;

/** One attempt of a request at the leader. */
class ChangeAttempt<Q, A extends UnaryReply> {
  readonly #method: MethodDefinition<Q, A>;
  readonly #ctx: LeaderContext;
  readonly #apply: ApplyChange<A>;
  /** The result of the committed command, or null before the commit. */
  #result: number | null = null;

  constructor(method: MethodDefinition<Q, A>, ctx: LeaderContext, apply: ApplyChange<A>) {
    this.#method = method;
    this.#ctx = ctx;
    this.#apply = apply;
  }

  async runUnrecorded(): Promise<CommittedChange<ResponseBody<A>>> {
    const response = await this.#apply({
      ...this.#ctx,
      commit: (command, _response, propose) => this.#propose(command, propose),
    });
    return { response, result: this.#result ?? 0 };
  }

  async runOnce(identity: RequestIdentity, inFlight: Set<string>): Promise<CommittedChange<ResponseBody<A>>> {
    const { member, until } = this.#ctx;
    const { key } = identity;
    const isComplete = (): boolean => member.state.requests.isCompleteSince(identity, member.state.generation);
    // A later leader may have issued the id.
    if (!isComplete()) await catchUp(this.#ctx);
    // An earlier attempt may be waiting for the disk, and this one would conflict with it.
    await until(() => !inFlight.has(key));
    const record = member.state.requests.withKey(key);
    if (record !== undefined) return this.#replay(record, identity);
    if (inFlight.has(key)) throw timeoutError(this.#ctx);
    if (!isComplete()) rejectExpiredRequest();
    inFlight.add(key);
    try {
      const response = await this.#applyWithReports(identity);
      return { response, result: this.#result ?? (await this.#commit({ kind: 'recordRequest' }, identity, response)) };
    } catch (error) {
      if (this.#result === null && isRejection(error))
        await this.#commit({ kind: 'recordRequest' }, identity, { error: error.typed });
      throw error;
    } finally {
      inFlight.delete(key);
      member.waiters.notify();
    }
  }

  /** A new leader may reject a valid change for lack of reports, so it decides again once it has them. */
  async #applyWithReports(identity: RequestIdentity): Promise<ResponseBody<A>> {
    const ctx: ChangeContext<ResponseBody<A>> = {
      ...this.#ctx,
      until: (holds, timeoutMs = Infinity) =>
        this.#ctx.until(holds, Math.min(timeoutMs, waitShare * this.#ctx.remainingMs())),
      commit: (command, response, propose) => this.#commit(command, identity, response, propose),
    };
    const { view } = ctx.work;
    if (!view.isWarmedUp()) {
      try {
        return await this.#apply(ctx);
      } catch (error) {
        const dependsOnState = isRejection(error) && error.typed.detail?.$case === 'failedPrecondition';
        if (!dependsOnState || this.#result !== null) throw error;
      }
      await ctx.until(() => view.isWarmedUp());
    }
    return this.#apply(ctx);
  }

  #replay(record: RequestRecord, { path, fingerprint }: RequestIdentity): CommittedChange<ResponseBody<A>> {
    if (record.isErased === true) rejectExpiredRequest();
    if (record.path !== path || record.fingerprint !== fingerprint) {
      const message = `this request id was used for a different request (${record.path}): get a new id for each change`;
      rejectArgument(requestIdKey, 'REQUEST_ID_REUSED', message);
    }
    const response = this.#method.responseDeserialize(Buffer.from(record.response, 'base64'));
    if (response.error !== undefined) throw new TypedFailure(response.error);
    return { response, result: record.result };
  }

  async #commit(
    command: PlacementCommand,
    identity: RequestIdentity,
    fields: object,
    propose?: Propose,
  ): Promise<number> {
    // The decision was based on the view of a leadership that has ended.
    if (this.#ctx.member.leading !== this.#ctx.work) throw timeoutError(this.#ctx);
    const response = encodeForRecord(this.#method, fields).toString('base64');
    const claim = { ...identity, response, ...this.#describeExpiry(command, identity, fields) };
    return this.#propose({ ...command, claim }, propose);
  }

  #describeExpiry(
    { kind }: PlacementCommand,
    { keyspaceIds = [] }: RequestIdentity,
    fields: object,
  ): Pick<RequestClaim, 'atMs' | 'keyspaceIds'> {
    const { state, options } = this.#ctx.member;
    // The response to a drop has no keys, and its retry comes when the keyspace is gone.
    const isDrop = kind === 'dropKeyspace' || kind === 'shrinkKeyspace';
    const all = isDrop ? [] : [...keyspaceIds, ...findMentionedKeyspaces(state, fields)];
    return { atMs: Math.ceil(options.runtime.wallMs()), keyspaceIds: [...new Set(all)] };
  }

  async #propose(command: PlacementCommand, propose?: Propose): Promise<number> {
    assert(this.#result === null, 'a change commits once');
    this.#result = await (propose?.(command) ?? this.#ctx.member.proposer.propose(command));
    return this.#result;
  }
}
