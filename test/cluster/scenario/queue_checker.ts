import type { Test } from 'tap';
import { eventually } from '../support.js';
import type { Checker } from './checker.js';
import type { OrderService } from './order_service.js';
import { hangMs } from './workers.js';

/** Checks that the queue delivers the email of every order, and no other. Its consumer writes receipts. */
export class QueueChecker implements Checker {
  readonly #service: OrderService;
  readonly #consumer: { stop(): Promise<void> };
  /** A consumer reports outages and keeps retrying. */
  readonly #errors: string[] = [];

  constructor(service: OrderService) {
    this.#service = service;
    this.#consumer = this.#consume((id) => service.kv.set(['receipt', id], 1));
  }

  async check(t: Test): Promise<void> {
    const { kv, regulars } = this.#service;
    await regulars.whileIdle(async () => {
      await this.#untilEmpty();
      t.equal(await kv.count({ prefix: ['receipt'] }), this.#service.orderCount, 'every order has one receipt');
    });
    for (const error of this.#errors.splice(0)) t.comment(`the consumer reported ${error}`);
  }

  stop(): Promise<void> {
    return this.#consumer.stop();
  }

  /** Consumes the remaining messages without writing receipts. */
  async discardAll(): Promise<void> {
    const consumer = this.#consume(() => Promise.resolve());
    await this.#untilEmpty().finally(() => consumer.stop());
  }

  #consume(handle: (id: string) => Promise<unknown>): { stop(): Promise<void> } {
    const options = { concurrency: 8, onError: (error: unknown) => void this.#errors.push(String(error)) };
    return this.#service.kv.queue('emails').consume(async ({ id }) => {
      await handle(id);
    }, options);
  }

  #untilEmpty(): Promise<true> {
    const emails = this.#service.kv.queue('emails');
    return eventually('the queue is empty', async () => (await emails.count()) === 0 || null, hangMs);
  }
}
