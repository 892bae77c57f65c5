import type { Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import type { Kv, Snapshot } from '../../../src/client/index.js';
import type { Checker } from './checker.js';
import { Workers } from './workers.js';

export const initialStock = 1_000_000;
export const stockKey = ['stock', 'popular'];
const pauseMs = 2_000;

/** Returns the stock plus the ordered items, which is constant. */
export async function countItems(source: Kv<number> | Snapshot<number>): Promise<number> {
  let items = (await source.get(stockKey)).value ?? 0;
  for await (const { value } of source.list({ prefix: ['order'] })) items += value;
  return items;
}

/**
 * Checks that transactions are serializable. Each order takes one popular item from the stock, is numbered by
 * counting the earlier orders of its buyer, and enqueues an email. The queue and feed checkers follow it.
 */
export class OrderService implements Checker {
  /** Each shop keeps placing orders for buyer 0. */
  readonly regulars = new Workers(pauseMs);
  readonly kv: Kv<number>;
  readonly #shops: readonly Kv<number>[];
  /** The number of acknowledged orders of each buyer. */
  readonly #orders: number[] = [];

  private constructor(shops: readonly [Kv<number>, ...Kv<number>[]]) {
    this.kv = shops[0];
    this.#shops = shops;
  }

  static async start(shops: readonly [Kv<number>, ...Kv<number>[]]): Promise<OrderService> {
    const service = new OrderService(shops);
    await service.kv.set(stockKey, initialStock);
    for (const shop of shops) service.regulars.add(() => service.placeOrder(0, shop).then(() => 'done'));
    return service;
  }

  get orderCount(): number {
    return this.#orders.reduce((sum, count) => sum + count, 0);
  }

  async placeOrder(buyer: number, shop = this.kv): Promise<void> {
    const id = crypto.randomUUID();
    await shop.transaction(async (tx) => {
      const { value: stock } = await tx.get(stockKey);
      const earlier = await tx.count({ prefix: ['order', buyer] });
      tx.set(stockKey, must(stock, 'the stock') - 1);
      tx.set(['order', buyer, earlier, id], 1);
      tx.enqueue('emails', buyer);
    });
    this.#orders[buyer] = (this.#orders[buyer] ?? 0) + 1;
  }

  /** Each buyer places an order in every shop, all concurrently. */
  async placeOrders(buyers: number): Promise<void> {
    const placeIn = (shop: Kv<number>) => Array.from({ length: buyers }, (_, buyer) => this.placeOrder(buyer, shop));
    await Promise.all(this.#shops.flatMap(placeIn));
  }

  async checkReport(t: Test): Promise<void> {
    await using snapshot = await this.kv.snapshot();
    t.equal(await countItems(snapshot), initialStock, 'a snapshot report adds up');
  }

  async check(t: Test): Promise<void> {
    await Promise.all([this.regulars.advance(1), this.checkReport(t)]);
    await this.regulars.whileIdle(async () => {
      t.equal((await this.kv.get(stockKey)).value, initialStock - this.orderCount, 'each order took one item');
      const numbers: unknown[] = [];
      for await (const key of this.kv.list({ prefix: ['order'] }).keys()) numbers.push(key.slice(1, 3));
      const expected = this.#orders.flatMap((count, buyer) => Array.from({ length: count }, (_, n) => [buyer, n]));
      t.strictSame(numbers, expected, 'each order counted the earlier ones of its buyer');
    });
    t.strictSame(this.regulars.failures, [], 'no order failed');
  }
}
