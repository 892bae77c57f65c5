import type { ServerDuplexStream } from '@grpc/grpc-js';
import { currentRunId } from '../../src/model/ancestry.js';
import {
  PlacementService,
  type StoreSessionRequest,
  type StoreSessionResponse,
} from '../../src/gen/skerry/v1/placement.js';
import { DeferredRequest } from '../../src/net/transport/port/deferred_request.js';
import type { PlacementMember } from '../group/placement_member.js';
import type { LeaderWork } from '../leader/leader_work.js';
import { closingFrame, redirect, type StoreSession } from '../leader/store_sessions.js';
import { largeFrameWork, waitingFramesMax } from '../limits.js';
import type { Steps } from '../paced_work.js';
import { MemberPositions } from '../members/member_positions.js';
import { authorizeRequest, findGenerationError, identifyCaller } from '../calls/call_guard.js';
import { checkSessionDirectory } from './directory_checks.js';
import type { StoreFrameQueue } from './store_frame_queue.js';
import { findStoreError, findTimingError, findVersionError, noteForeignStore } from './store_checks.js';
import { findClusterError } from '../calls/unary.js';

type SessionStream = ServerDuplexStream<StoreSessionRequest, StoreSessionResponse>;
type WaitingFrame = StoreSessionRequest | DeferredRequest<StoreSessionRequest>;

/** The cost of decoding and handling a frame and each of its shard reports, in visits to a shard. */
const workPerFrame = 32;
const workPerReport = 8;
/** The encoded size that causes about one unit of that work. */
const bytesPerWork = 16;

function countWork({ shards, held, noLongerLed }: StoreSessionRequest): number {
  return workPerFrame + workPerReport * shards.length + held.length + noLongerLed.length;
}

function isLarge(frame: WaitingFrame): boolean {
  return (frame instanceof DeferredRequest ? frame.byteLength / bytesPerWork : countWork(frame)) >= largeFrameWork;
}

/**
 * Serves the stream of one store. The first frame identifies the store, and the session lasts until either
 * side closes it or leadership is lost. Its frames wait, undecoded, until the member has time for them.
 */
export class StoreSessionCall {
  readonly #member: PlacementMember;
  readonly #queue: StoreFrameQueue;
  readonly #call: SessionStream;
  /** A null stands for the end of the stream. */
  readonly #waiting: (WaitingFrame | null)[] = [];
  #session: StoreSession | null = null;
  #runId = 0;
  /** Null if the store is too old to witness the members. */
  #positions: MemberPositions | null = null;
  #isTaking = false;
  #isPaused = false;
  #hasBacklog = false;
  #hasEnded = false;

  constructor(member: PlacementMember, queue: StoreFrameQueue, call: SessionStream) {
    this.#member = member;
    this.#queue = queue;
    this.#call = call;
  }

  serve(): void {
    this.#call.on('data', (frame: WaitingFrame) => this.#enqueue(frame));
    this.#call.on('drain', () => this.#session?.drained());
    // A store that has given up before it was admitted sends everything again.
    const closed = (): void =>
      this.#session === null || this.#queue.isQueued(this) ? this.#end(null) : this.#enqueue(null);
    for (const event of ['end', 'cancelled', 'error']) this.#call.on(event, closed);
  }

  #enqueue(frame: WaitingFrame | null): void {
    if (this.#hasEnded) return;
    this.#waiting.push(frame);
    if (!this.#isTaking) {
      this.#isTaking = true;
      this.#member.paced.start('reports', this.#takeWaiting());
    }
    if (this.#waiting.length === 0 || frame === null) return;
    this.#setBacklog(true);
    if (this.#session === null || this.#waiting.length >= waitingFramesMax) this.#setPaused(true);
  }

  *#takeWaiting(): Steps {
    const resume = (): void => this.#member.paced.start('reports', this.#takeWaiting());
    for (let taken = 1; ; taken++) {
      const [next] = this.#waiting;
      if (next === undefined) break;
      // The first frame needs no admission, because the leader does not know the store without it.
      if (next !== null && this.#session !== null && isLarge(next) && !this.#queue.admit(this, resume)) return;
      this.#waiting.shift();
      this.#setPaused(false);
      const frame = next instanceof DeferredRequest ? next.decode(this.#call) : next;
      if (frame === null) {
        this.#end(null);
        return;
      }
      // Decoding a large frame can take a whole slice.
      if (isLarge(frame)) yield 0;
      if (this.#hasEnded) return;
      this.#take(frame);
      this.#setBacklog(this.#waiting.length > 0);
      yield countWork(frame);
      // A store whose frames never run out must not keep the others waiting.
      if (taken % waitingFramesMax === 0) this.#queue.release(this);
    }
    this.#isTaking = false;
    this.#queue.release(this);
  }

  #setBacklog(hasBacklog: boolean): void {
    if (hasBacklog === this.#hasBacklog || this.#hasEnded) return;
    this.#hasBacklog = hasBacklog;
    if (this.#session !== null) this.#member.leading?.setBacklog(this.#session, hasBacklog);
  }

  #setPaused(isPaused: boolean): void {
    if (isPaused === this.#isPaused) return;
    this.#isPaused = isPaused;
    if (isPaused) this.#call.pause();
    else this.#call.resume();
  }

  #take(frame: StoreSessionRequest): void {
    const member = this.#member;
    if (frame.clusterId !== 0) member.options.directories.storeHasCalled = true;
    noteForeignStore(member, frame);
    const work = member.leading;
    if (work === null) {
      this.#end(redirect(member.leaderAddress()));
    } else if (this.#session === null) {
      this.#open(work, frame);
    } else {
      const { ancestry, memberId } = member.options;
      ancestry.stores.advance(this.#session.storeId, this.#runId, frame.logSequence ?? 0);
      if (frame.anchoredAt === memberId) ancestry.stores.noteAnchored(this.#session.storeId, this.#runId, memberId);
      // The members' positions go out with every frame, and at the latest in response to a periodic report.
      if (frame.store !== undefined && this.#positions?.hasChanged() === true) this.#session.sendFrame();
      work.frame(this.#session, frame);
    }
  }

  #open(work: LeaderWork, frame: StoreSessionRequest): void {
    const member = this.#member;
    const call = this.#call;
    const rejection =
      authorizeRequest(member, PlacementService.storeSession.path, frame, identifyCaller(member, call)) ??
      findClusterError(member.state.clusterId, frame.clusterId) ??
      findGenerationError(member, frame.generation);
    const refusal = rejection === null ? checkSessionDirectory(member, work, frame) : null;
    const error =
      rejection ??
      refusal?.error ??
      findStoreError(member, frame.storeId) ??
      (frame.store === undefined ? null : findVersionError(member, frame.storeId, frame.store)) ??
      findTimingError(member, work, frame.storeId, frame.store?.raftTiming);
    if (error !== null) {
      this.#end({ ...closingFrame(error), witnessed: refusal?.witnessed });
      return;
    }
    if (frame.witnessedMembers !== undefined)
      this.#positions = new MemberPositions(member.options, () => member.members());
    if (frame.lineage !== undefined) this.#runId = currentRunId(frame.lineage);
    const { memberId } = member.options;
    const sink = {
      write: (response: StoreSessionResponse) =>
        !call.destroyed && call.write({ ...response, memberId, memberPositions: this.#positions?.take() ?? [] }),
      end: () => this.#end(null),
    };
    if (this.#hasBacklog) work.firstFrameWaited();
    this.#hasBacklog = false;
    const session = (this.#session = work.openSession(frame.storeId, sink, frame));
    work.frame(session, frame);
    work.sessionReady(frame.storeId, new Set(frame.held.map((h) => h.shardId)));
  }

  #end(last: StoreSessionResponse | null): void {
    this.#session?.close();
    if (this.#hasEnded) return;
    this.#hasEnded = true;
    this.#waiting.length = 0;
    this.#queue.release(this);
    this.#setPaused(false);
    if (last !== null) this.#call.write(last);
    this.#call.end();
  }
}
