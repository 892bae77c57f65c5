import assert from 'node:assert/strict';
import { must } from '../../src/base/assert.js';
import type { Kv } from '../../src/client/index.js';

/** One account in each shard. Transfers between them keep the total at zero. */
export class Bank {
  readonly #kv: Kv;
  readonly #accounts: { readonly key: string[]; balance: number }[];
  #transfers = 0;

  constructor(kv: Kv, prefixes: readonly string[]) {
    this.#kv = kv;
    this.#accounts = prefixes.map((prefix) => ({ key: [prefix, 'account'], balance: 0 }));
  }

  /** Transfers must not overlap, so that each knows the balances that it must read. */
  async transfer(): Promise<void> {
    const amount = ++this.#transfers;
    const from = must(this.#accounts[amount % this.#accounts.length], 'an account');
    const to = must(this.#accounts[(amount + 1) % this.#accounts.length], 'an account');
    const read = await this.#kv.transaction(async (tx) => {
      const [debited = 0, credited = 0] = (await tx.getMany<number>([from.key, to.key])).map(({ value }) => value ?? 0);
      tx.set(from.key, debited - amount);
      tx.set(to.key, credited + amount);
      return [debited, credited];
    });
    assert.deepEqual(read, [from.balance, to.balance], 'an earlier transfer was lost or repeated');
    from.balance -= amount;
    to.balance += amount;
  }

  async audit(): Promise<void> {
    const entries = await this.#kv.transaction((tx) => tx.getMany<number>(this.#accounts.map(({ key }) => key)));
    const total = entries.reduce((sum, { value }) => sum + (value ?? 0), 0);
    assert.equal(total, 0, `a transaction read a part of a transfer: the total is ${total}`);
  }
}
