import { Fifo } from '../../base/fifo.js';
import type { Runtime } from '../../base/runtime.js';
import { LoadShedder } from '../../client/core/load/load_shedder.js';
import { SkerryError } from '../../client/errors.js';
import { startsPerIterationMax, waitingCallsMax } from './limits.js';

/** A call that has arrived, and on which the gateway has done no work yet. */
export interface ArrivedCall {
  /** What it counts towards startsPerIterationMax. */
  readonly weight: number;
  readonly arrivedMs: number;
  readonly timeoutMs: number;
  readonly start: () => void;
  readonly refuse: (error: SkerryError) => void;
}

const fullError = new SkerryError('SERVER_BUSY', `${waitingCallsMax} calls wait at this store: retry later`, {
  retryable: true,
  details: { limit: 'gateway_calls' },
});

/**
 * Bounds the calls and transactions that a gateway runs at a time. It starts a limited number in each
 * iteration of the event loop, in the order of their arrival. The calls that have started, the renewals and
 * the store's own work are not limited, so they go first when the CPU is short.
 *
 * A fixed number of slots would instead be filled by calls that use no CPU, because they wait for their
 * caller, a contended key or an unavailable shard. If the other stores are the bottleneck, the calls wait in
 * the gateway's client, whose window bounds those that run.
 */
export class StartQueue {
  readonly #runtime: Pick<Runtime, 'nowMs' | 'nextTurn'>;
  readonly #shedder: LoadShedder;
  readonly #waiting = new Fifo<ArrivedCall>();
  /**
   * The weight of the calls that have started in this iteration. The next iteration is scheduled unless it is
   * 0.
   */
  #started = 0;

  constructor(runtime: Pick<Runtime, 'nowMs' | 'nextTurn'>) {
    this.#runtime = runtime;
    this.#shedder = new LoadShedder(runtime, startsPerIterationMax);
  }

  /** Calls either start() or refuse(), now or later. */
  enter(call: ArrivedCall): void {
    const { length } = this.#waiting;
    if (length === 0 && this.#started < startsPerIterationMax) this.#start(call);
    else if (!this.#shedder.admits(call.timeoutMs, length)) this.#shedder.refuse(call.refuse);
    else if (length < waitingCallsMax) this.#waiting.push(call);
    else {
      this.#shedder.recordDropped();
      call.refuse(fullError);
    }
  }

  refuseAll(error: SkerryError): void {
    for (let call = this.#waiting.shift(); call !== undefined; call = this.#waiting.shift()) call.refuse(error);
  }

  #start(call: ArrivedCall, waitedMs = 0): void {
    if (this.#started === 0) this.#runtime.nextTurn(() => this.#beginIteration());
    this.#started += call.weight;
    // An expired call ends at no cost, so counting it as served would hide the overload. It still starts,
    // because a transaction without a deadline may name a longer timeout in its first request.
    if (waitedMs > call.timeoutMs) this.#shedder.recordDropped();
    else this.#shedder.recordServed();
    call.start();
  }

  #beginIteration(): void {
    this.#started = 0;
    const nowMs = this.#runtime.nowMs();
    while (this.#started < startsPerIterationMax) {
      const call = this.#waiting.shift();
      if (call === undefined) return;
      const waitedMs = nowMs - call.arrivedMs;
      const isDropped = this.#shedder.hasWaitedTooLong(call.timeoutMs, waitedMs, this.#waiting.length);
      if (isDropped) this.#shedder.refuse(call.refuse);
      else this.#start(call, waitedMs);
    }
  }
}
