import { getOrInsert } from '../../src/base/maps.js';
import { serverIsBusy } from '../../src/model/wire_errors.js';
import type { LeaderWork } from '../leader/leader_work.js';
import { changesWaitingMax } from '../limits.js';
import { TypedFailure } from '../typed_failure.js';
import { type LeaderContext, timeoutError } from './unary.js';

const busyRetryMs = 100;

interface Queue {
  last: Promise<unknown>;
  length: number;
}

/** Runs the changes of one subject one at a time, so that the checks of each see the effects of the earlier ones. */
export class ChangeQueues {
  readonly #name: string;
  /** The queues of each leadership, by subject. */
  readonly #queues = new WeakMap<LeaderWork, Map<string, Queue>>();

  /** `name` appears in the error of a full queue. */
  constructor(name: string) {
    this.#name = name;
  }

  /** @throws TypedFailure if the queue is full, or if the call or the leadership ends during the wait */
  async run<T>(ctx: LeaderContext, subject: string, change: () => Promise<T>): Promise<T> {
    const queues = getOrInsert(this.#queues, ctx.work, () => new Map<string, Queue>());
    const queue = getOrInsert(queues, subject, () => ({ last: Promise.resolve(), length: 0 }));
    if (queue.length === changesWaitingMax) throw new TypedFailure(serverIsBusy(this.#name, busyRetryMs));
    const start = (): Promise<T> => {
      if (ctx.member.leading !== ctx.work || ctx.remainingMs() === 0) throw timeoutError(ctx);
      return change();
    };
    const result = queue.last.then(start, start);
    queue.last = result;
    queue.length++;
    try {
      return await result;
    } finally {
      if (--queue.length === 0) queues.delete(subject);
    }
  }
}
