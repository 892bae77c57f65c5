import type { Test } from 'tap';
import { Prng } from '../../../src/base/prng.js';
import { type SkerryClient, SkerryError } from '../../../src/client/index.js';
import { eventually } from '../support.js';
import type { Checker } from './checker.js';
import { type StepResult, Workers } from './workers.js';

const accounts = Array.from({ length: 1_000 }, (_, i) => `account/${i}`);
const openingBalance = 100n;
const tellersPerClient = 8;
const pauseMs = 4_000;

const add = (key: string, operand: bigint) => ({ type: 'fold', key, by: 'sum', operand }) as const;

/** Checks that writes across shards are atomic: tellers transfer money, and the total must stay constant. */
export class BankChecker implements Checker {
  readonly tellers = new Workers(pauseMs);
  readonly #auditor: SkerryClient;
  readonly #prng = new Prng(7);

  private constructor(auditor: SkerryClient) {
    this.#auditor = auditor;
  }

  static async start(clients: readonly [SkerryClient, ...SkerryClient[]]): Promise<BankChecker> {
    const bank = new BankChecker(clients[0]);
    await clients[0].write({ mutations: accounts.map((key) => add(key, openingBalance)) });
    for (const client of clients) {
      for (let i = 0; i < tellersPerClient; i++) bank.tellers.add(() => bank.#attemptTransfer(client));
    }
    return bank;
  }

  async check(t: Test): Promise<void> {
    await this.tellers.advance(1);
    const total = await this.tellers.whileIdle(() => this.#audit());
    t.equal(total, openingBalance * BigInt(accounts.length), `the total is kept by ${this.tellers.steps} transfers`);
    t.strictSame(this.tellers.failures, [], 'no teller failed');
  }

  /** Returns the sum of the balances. The checks prove that no account changed between the reads. */
  #audit(): Promise<bigint> {
    return eventually('all accounts are read consistently', async () => {
      const entries = await this.#auditor.getEntries(accounts);
      const checks = accounts.map((key, at) => ({ key, revision: entries[at]?.revision ?? 0 }));
      const { ok } = await this.#auditor.write({ checks });
      return ok ? entries.reduce((sum, entry) => sum + (entry?.value.readBigInt64BE() ?? 0n), 0n) : null;
    });
  }

  async #attemptTransfer(client: SkerryClient): Promise<StepResult> {
    try {
      return (await this.#transfer(client)) ? 'done' : 'failed';
    } catch (error) {
      // The total must be preserved whether or not the transfer committed.
      if (!(error instanceof SkerryError) || error.code === 'INTERNAL' || error.code === 'CLIENT_CLOSED') throw error;
      return 'failed';
    }
  }

  /** Half of the transfers read the balance first. Returns whether money has moved. */
  async #transfer(client: SkerryClient): Promise<boolean> {
    const at = this.#prng.int(0, accounts.length - 1);
    const from = accounts[at] ?? '';
    const to = accounts[(at + this.#prng.int(1, accounts.length - 1)) % accounts.length] ?? '';
    const sum = BigInt(this.#prng.int(1, 50));
    const mutations = [add(from, -sum), add(to, sum)];
    if (this.#prng.chance(0.5)) return (await client.write({ mutations })).ok;
    const entry = await client.getEntry(from);
    if (entry === null || entry.value.readBigInt64BE() < sum) return false;
    return (await client.write({ checks: [{ key: from, revision: entry.revision }], mutations })).ok;
  }
}
