import type { ServerDuplexStream } from '@grpc/grpc-js';
import type { Runtime } from '../../src/base/runtime.js';
import { currentRunId } from '../../src/model/lineage.js';
import {
  PlacementService,
  type StoreSessionRequest,
  type StoreSessionResponse,
} from '../../src/gen/skerry/v1/placement.js';
import { DeferredRequest } from '../../src/net/transport/port/request_bounds.js';
import type { PlacementMember } from '../group/placement_member.js';
import type { LeaderWork } from '../leader/leader_work.js';
import { closingFrame, redirect, type StoreSession } from '../leader/store_sessions.js';
import { turnsBetweenFrames, waitingFramesMax } from '../limits.js';
import { PacedWork, type Steps } from '../paced_work.js';
import { authorizeRequest, findGenerationError, identifyCaller } from './call_guard.js';
import {
  findForeignStoreError,
  findLineageError,
  findStoreError,
  findTimingError,
  findVersionError,
} from './store_checks.js';

type SessionStream = ServerDuplexStream<StoreSessionRequest, StoreSessionResponse>;
type WaitingFrame = StoreSessionRequest | DeferredRequest<StoreSessionRequest>;

/** The cost of decoding and handling a frame and each of its shard reports, in visits to a shard. */
const workPerFrame = 32;
const workPerReport = 8;

/**
 * Returns the queue that the frames of all stores share. Node.js accepts one connection per iteration of the
 * event loop. With a slice in every iteration, the stores that are still connecting would time out, and their
 * retries would fill the listen queue.
 */
export function paceStoreFrames(runtime: Pick<Runtime, 'nextTurn'>): PacedWork {
  const afterTurns = (turns: number, fn: () => void): void =>
    runtime.nextTurn(turns === 1 ? fn : () => afterTurns(turns - 1, fn));
  return new PacedWork({ nextTurn: (fn) => afterTurns(turnsBetweenFrames, fn) });
}

/**
 * Serves the stream of one store. The first frame identifies the store, and the session lasts until either
 * side closes it or leadership is lost.
 *
 * All stores report all of their shards to a new leader at once. Their frames therefore wait, undecoded, for
 * their turn in `paced`. Otherwise the reports would stall the leader, and cause the next election.
 */
export class StoreSessionCall {
  readonly #member: PlacementMember;
  readonly #paced: PacedWork;
  readonly #call: SessionStream;
  /** A null stands for the end of the stream. */
  readonly #waiting: (WaitingFrame | null)[] = [];
  #session: StoreSession | null = null;
  #runId = 0;
  #isTaking = false;
  #isPaused = false;
  #hasEnded = false;

  constructor(member: PlacementMember, paced: PacedWork, call: SessionStream) {
    this.#member = member;
    this.#paced = paced;
    this.#call = call;
  }

  serve(): void {
    this.#call.on('data', (frame: WaitingFrame) => this.#enqueue(frame));
    this.#call.on('drain', () => this.#session?.drained());
    // A store that has given up before its first frame was handled sends everything again.
    const closed = (): void => (this.#session === null ? this.#end(null) : this.#enqueue(null));
    for (const event of ['end', 'cancelled', 'error']) this.#call.on(event, closed);
  }

  #enqueue(frame: WaitingFrame | null): void {
    if (this.#hasEnded) return;
    this.#waiting.push(frame);
    if (!this.#isTaking) {
      this.#isTaking = true;
      this.#paced.start(this.#takeWaiting());
    }
    if (this.#waiting.length === 0 || frame === null) return;
    if (this.#session !== null) this.#member.leading?.frameQueued(this.#session);
    if (this.#session === null || this.#waiting.length >= waitingFramesMax) this.#setPaused(true);
  }

  *#takeWaiting(): Steps {
    for (let next = this.#waiting.shift(); next !== undefined; next = this.#waiting.shift()) {
      this.#setPaused(false);
      const frame = next instanceof DeferredRequest ? next.decode(this.#call) : next;
      if (frame === null) break;
      this.#take(frame);
      yield workPerFrame + workPerReport * frame.shards.length + frame.held.length + frame.noLongerLed.length;
      if (this.#waiting.length > 0) continue;
      this.#isTaking = false;
      return;
    }
    this.#end(null);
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
    const work = member.leading;
    if (work === null) {
      this.#end(redirect(member.leaderAddress()));
    } else if (this.#session === null) {
      this.#open(work, frame);
    } else {
      member.options.lineage.stores.advance(this.#session.storeId, this.#runId, frame.logSequence ?? 0);
      work.frame(this.#session, frame);
    }
  }

  #open(work: LeaderWork, frame: StoreSessionRequest): void {
    const member = this.#member;
    const call = this.#call;
    const rejection =
      authorizeRequest(member, PlacementService.storeSession.path, frame, identifyCaller(member, call)) ??
      findForeignStoreError(member, work, frame) ??
      findGenerationError(member, frame.generation) ??
      findStoreError(member, frame.storeId) ??
      (frame.store === undefined ? null : findVersionError(member, frame.storeId, frame.store)) ??
      findTimingError(member, work, frame.storeId, frame.store?.raftTiming);
    if (rejection !== null) {
      this.#end(closingFrame(rejection));
      return;
    }
    const refusal = findLineageError(member, work, frame);
    if (refusal !== null) {
      this.#end({ ...closingFrame(refusal.error), ...refusal });
      return;
    }
    if (frame.lineage !== undefined) this.#runId = currentRunId(frame.lineage);
    const sink = {
      write: (response: StoreSessionResponse) => !call.destroyed && call.write(response),
      end: () => this.#end(null),
    };
    const session = (this.#session = work.openSession(frame.storeId, sink, frame));
    work.frame(session, frame);
    work.sessionReady(frame.storeId, new Set(frame.held.map((h) => h.shardId)));
  }

  #end(last: StoreSessionResponse | null): void {
    this.#session?.close();
    if (this.#hasEnded) return;
    this.#hasEnded = true;
    this.#waiting.length = 0;
    this.#setPaused(false);
    if (last !== null) this.#call.write(last);
    this.#call.end();
  }
}
