import { getOrInsert } from '../../src/base/maps.js';
import { serverIsBusy } from '../../src/model/wire_errors.js';
import type { LeaderWork } from '../leader/leader_work.js';
import { changesWaitingMax } from '../limits.js';
import { TypedFailure } from '../typed_failure.js';
import { timeoutError } from '../leader/leader_call.js';
import type { LeaderContext } from './unary.js';

const busyRetryMs = 100;

interface Queue<Item> {
  last: Promise<unknown>;
  length: number;
  readonly items: Set<Item>;
}

/** Runs the changes of one subject one at a time, so that the checks of each see the effects of the earlier ones. */
export class ChangeQueues<Item = never> {
  readonly #name: string;
  /** The queues of each leadership, by subject. */
  readonly #queues = new WeakMap<LeaderWork, Map<string, Queue<Item>>>();

  /** `name` appears in the error of a full queue. */
  constructor(name: string) {
    this.#name = name;
  }

  /**
   * `change` gets the items of the changes in the queue, in their order, so that it can do their work with its own.
   * @throws TypedFailure if the queue is full, or if the call or the leadership ends during the wait
   */
  async run<T>(
    ctx: LeaderContext,
    subject: string,
    change: (items: ReadonlySet<Item>) => Promise<T>,
    item?: Item,
  ): Promise<T> {
    const queues = getOrInsert(this.#queues, ctx.work, () => new Map<string, Queue<Item>>());
    const queue = getOrInsert(queues, subject, () => ({ last: Promise.resolve(), length: 0, items: new Set<Item>() }));
    if (queue.length === changesWaitingMax) throw new TypedFailure(serverIsBusy(this.#name, busyRetryMs));
    const start = (): Promise<T> => {
      if (ctx.member.leading !== ctx.work || ctx.remainingMs() === 0) throw timeoutError(ctx);
      return change(queue.items);
    };
    const result = queue.last.then(start, start);
    queue.last = result;
    queue.length++;
    if (item !== undefined) queue.items.add(item);
    try {
      return await result;
    } finally {
      if (item !== undefined) queue.items.delete(item);
      if (--queue.length === 0) queues.delete(subject);
    }
  }
}
