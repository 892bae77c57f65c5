import t from 'tap';
import { Prng } from '../../src/base/prng.js';
import { AdminClient, SkerryClient, SkerryError } from '../../src/client/index.js';
import { clusterFor, eventually, shardId, shardsOf, storesOf } from './support.js';

/**
 * Transfers money between accounts in many shards while stores are killed, shards are split and leadership is
 * transferred. The total must stay constant. The test runs for 30 seconds in CI. For a longer run:
 *
 *     MINUTES=10 node dist/test/cluster/bank.long.test.js
 */
const minutes = Number(process.env['MINUTES'] ?? 0.5);
const accounts = 1_000;
const shardCount = 64;
const openingBalance = 100n;
const tellers = 24;
const pauseMs = 2_000;

// These timeouts only detect hangs. They are generous because the machine may be busy.
t.setTimeout(minutes * 60_000 + 400_000);

const accountOf = (number: number): string => `account/${number}`;
const add = (key: string, operand: bigint) => ({ type: 'fold', key, by: 'sum', operand }) as const;

/** Reads all balances from a consistent snapshot and returns their sum. */
async function audit(client: SkerryClient): Promise<bigint> {
  const keys = Array.from({ length: accounts }, (_, i) => accountOf(i));
  return eventually('all accounts are read at one moment', async () => {
    const entries = await client.getEntries(keys, { timeoutMs: 60_000 });
    const checks = entries.map((entry, at) => ({ key: keys[at] ?? '', revision: entry?.revision ?? 0 }));
    const { ok } = await client.write({ checks }, { timeoutMs: 60_000 });
    return ok ? entries.reduce((sum, entry) => sum + (entry?.value.readBigInt64BE() ?? 0n), 0n) : null;
  });
}

/** Transfers money until it is stopped. */
class Teller {
  transfers = 0;
  undetermined = 0;
  readonly #prng: Prng;
  readonly #client: SkerryClient;

  constructor(client: SkerryClient, seed: number) {
    this.#client = client;
    this.#prng = new Prng(seed);
  }

  async work(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      const from = this.#prng.int(0, accounts - 1);
      const to = (from + this.#prng.int(1, accounts - 1)) % accounts;
      const sum = BigInt(this.#prng.int(1, 50));
      try {
        await this.#transfer(accountOf(from), accountOf(to), sum);
        this.transfers++;
      } catch (error) {
        // The total must be preserved whether or not the transfer committed.
        if (!(error instanceof SkerryError) || error.code === 'INTERNAL') throw error;
        this.undetermined++;
      }
    }
  }

  /** Half of the transfers read the balance first. */
  async #transfer(from: string, to: string, sum: bigint): Promise<void> {
    const mutations = [add(from, -sum), add(to, sum)];
    if (this.#prng.chance(0.5)) {
      await this.#client.write({ mutations });
      return;
    }
    const entry = await this.#client.getEntry(from);
    if ((entry?.value.readBigInt64BE() ?? 0n) < sum) return;
    await this.#client.write({ checks: [{ key: from, revision: entry?.revision ?? 0 }], mutations });
  }
}

t.test(
  'the total of all bank accounts is preserved while stores are killed, shards are split and leaders moved',
  async (t) => {
    const cluster = await clusterFor(t, { stores: 3 });
    await cluster.createKeyspace('default', { shards: shardCount });
    const connect = (): Promise<SkerryClient> =>
      SkerryClient.connect({ placement: cluster.placement, timeoutMs: 30_000 });
    const clients = await Promise.all([connect(), connect(), connect()]);
    t.teardown(() => clients.forEach((client) => client.close()));
    const [auditor] = clients;
    const opening = Array.from({ length: accounts }, (_, i) => add(accountOf(i), openingBalance));
    await auditor.write({ mutations: opening }, { timeoutMs: 60_000 });
    const total = openingBalance * BigInt(accounts);
    t.equal(await audit(auditor), total);

    const admin = await AdminClient.connect({ placement: cluster.placementAddresses, timeoutMs: 60_000 });
    t.teardown(() => admin.close());
    const prng = new Prng(7);
    const endMs = performance.now() + minutes * 60_000;
    let refused = 0;
    for (let round = 0; performance.now() < endMs; round++) {
      const closing = new AbortController();
      const working = Array.from({ length: tellers }, (_, i) => {
        return new Teller(clients[i % clients.length] ?? auditor, round * tellers + i);
      });
      const work = Promise.all(working.map((teller) => teller.work(closing.signal)));
      const shards = await shardsOf(admin, 'default');
      const changes = Array.from({ length: 4 }, async () => {
        const shard = shards[prng.int(0, shards.length - 1)];
        if (shard === undefined) return;
        const stores = storesOf(shard);
        const id = shardId(shard);
        if (prng.chance(0.5))
          await admin.transferLeader({ shardId: id, storeId: stores[prng.int(0, 2)] ?? 0, wait: false });
        else await admin.splitShard({ shardId: id, splitKey: Buffer.alloc(0), wait: false });
      });
      refused += (await Promise.allSettled(changes)).filter(({ status }) => status === 'rejected').length;
      const victim = cluster.stores[round % cluster.stores.length];
      await victim?.kill('SIGKILL');
      await new Promise((resolve) => setTimeout(resolve, pauseMs));
      await victim?.start();
      await new Promise((resolve) => setTimeout(resolve, pauseMs));
      closing.abort();
      await work;
      const count = (of: (teller: Teller) => number): number => working.reduce((sum, one) => sum + of(one), 0);
      t.equal(await audit(auditor), total, `round ${round}: ${count((one) => one.transfers)} transfers`);
      t.ok(count((one) => one.transfers) > 0, 'money moves');
    }
    t.comment(
      `${(await shardsOf(admin, 'default')).length} shards in the end; ${refused} changes of shards were refused`,
    );
  },
);
