import { FlowControl } from '../../../src/client/core/load/flow_control.js';
import type { FlowLimits } from '../../../src/client/core/load/flow_host.js';
import type { FlowRequest } from '../../../src/client/core/load/shard_queue.js';
import { ShardHealth } from '../../../src/client/core/router/shard_health.js';

export interface Request extends FlowRequest<Request> {
  hasBegun: boolean;
  writtenMs: number;
}

/** A host whose requests wait for nothing but their slots. */
export const idleHost = {
  lacksSequence: (): boolean => false,
  waitsForRange: (): boolean => false,
  waitsBehindMany: (): boolean => true,
  mayDrop: (): boolean => true,
  nextUnblocked: (): null => null,
  drop: (): void => undefined,
  expire: (): void => undefined,
};

/** Flow control without a router, on a manual clock. Shard `n` has its leader on store `n`. */
export class FlowWorld {
  nowMs = 0;
  readonly flow: FlowControl<Request>;
  /** The requests whose wait for a key is over. */
  readonly unblocked: Request[] = [];
  onDropped: (request: Request, cause: 'refused' | 'expired') => void = () => undefined;
  readonly #deferred: (() => void)[] = [];

  constructor(shards: number, limits: Partial<FlowLimits> = {}) {
    const end = (request: Request, cause: 'refused' | 'expired'): void => {
      this.flow.finish(request, 'ended');
      this.onDropped(request, cause);
    };
    this.flow = new FlowControl<Request>(
      {
        ...idleHost,
        nextUnblocked: () => this.unblocked.shift() ?? null,
        drop: (request) => end(request, 'refused'),
        expire: (request) => end(request, 'expired'),
      },
      { countShards: () => shards, countLeaderStores: () => shards, findLeaderStore: (shardId) => shardId },
      new ShardHealth(),
      { inFlightOps: 4_096, inFlightBytes: Infinity, waitingBytes: Infinity, ...limits },
      { nowMs: () => this.nowMs, nextTurn: (run) => this.#deferred.push(run) },
    );
  }

  createRequest(timeoutMs: number, fields: Partial<Request> = {}): Request {
    return {
      call: { isAdmitted: false },
      bytes: 1,
      lane: 'queued',
      isWrite: true,
      isRefusable: true,
      isDivisible: false,
      isBackground: false,
      skipsQueues: false,
      hasBegun: false,
      maybeApplied: false,
      queuedMs: this.nowMs,
      deadlineMs: this.nowMs + timeoutMs,
      storeId: 0,
      writtenMs: this.nowMs,
      reject: () => undefined,
      spansShards: false,
      queue: null,
      hasSlot: false,
      queuePrevious: null,
      queueNext: null,
      ...fields,
    };
  }

  /** Returns false if the call was refused before it had a request. */
  beginCall(timeoutMs: number): boolean {
    const isAdmitted = this.flow.admitCall(timeoutMs);
    if (!isAdmitted) this.flow.refuseCall(() => undefined);
    return isAdmitted;
  }

  /** Ends an iteration of the event loop. */
  endTurn(): void {
    for (const run of this.#deferred.splice(0)) run();
  }
}
