import type { Test } from 'tap';
import { assertMatch } from '../../support/assertions.js';
import { eventually } from '../support.js';
import type { Checker } from './checker.js';
import { initialStock, type OrderService } from './order_service.js';

/** Checks that a copy that follows the change feed gets every order, and never a part of a transaction. */
export class FeedChecker implements Checker {
  readonly #service: OrderService;
  readonly #copy = new Map<string, number>();
  /** The sums that the copy has had after a batch. */
  readonly #totals = new Set<number>();
  readonly #stop = new AbortController();
  readonly #ended: Promise<unknown>;
  #failure: string | null = null;

  constructor(service: OrderService) {
    this.#service = service;
    this.#ended = this.#follow().catch((error: unknown) => {
      this.#failure = String(error);
      return error;
    });
  }

  async check(t: Test): Promise<void> {
    await this.#service.regulars.whileIdle(async () => {
      // The copy also has the stock.
      const isDecided = (): boolean => this.#copy.size === this.#service.orderCount + 1 || this.#failure !== null;
      await eventually('the copy has all orders', () => isDecided() || null);
    });
    t.equal(this.#failure, null, 'the feed continues');
    t.strictSame([...this.#totals], [initialStock], 'the copy never had a part of a transaction');
  }

  async finish(t: Test): Promise<void> {
    this.#stop.abort();
    assertMatch(t, await this.#ended, { code: 'ABORTED' }, 'the signal ends the feed');
  }

  async #follow(): Promise<void> {
    const options = { snapshot: true, transactions: true, signal: this.#stop.signal };
    for await (const batch of this.#service.kv.changes({}, options)) {
      for (const change of batch.changes) {
        if (change.type !== 'set' || JSON.stringify(change.key).includes('receipt')) continue;
        this.#copy.set(JSON.stringify(change.key), change.entry.value);
      }
      if (!batch.initial) this.#totals.add([...this.#copy.values()].reduce((sum, value) => sum + value, 0));
    }
  }
}
