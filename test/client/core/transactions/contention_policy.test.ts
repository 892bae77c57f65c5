import t from 'tap';
import { KeyspaceClient } from '../../../../src/client/core/keyspace_client.js';
import type { Kv } from '../../../../src/client/index.js';
import { createKv } from '../../../../src/client/kv/kv.js';
import { SimWorld } from '../../support/sim_world.js';
import { times } from './support.js';
import { variants } from '../../../support/rounds.js';

/* Transactions are serializable with and without the contention policy, which only saves work. */

const world = await SimWorld.start({ splitKeys: ['g', 'm', 't'] });
const transactions = 60;

/** Each workload returns a number that a serial execution gives to exactly one transaction. */
const workloads: Record<string, { readonly clients: number; readonly run: (kv: Kv<number>) => Promise<number> }> = {
  'updates of one key in one client': {
    clients: 1,
    run: async (kv) => ((await kv.update('a', (old) => (old ?? 0) + 1)).value ?? 0) - 1,
  },
  'transfers between two shards from three clients': {
    clients: 3,
    run: (kv) =>
      kv.transaction(async (tx) => {
        const from = (await tx.get('a')).value ?? 0;
        const to = (await tx.get('x')).value ?? 0;
        if (from + to !== 0) throw new Error('the accounts are out of balance');
        tx.set('a', from - 1).set('x', to + 1);
        return to;
      }),
  },
  'inserts that are numbered by a count, from two clients': {
    clients: 2,
    run: (kv) =>
      kv.transaction(async (tx) => {
        const { value: total } = await tx.get('a');
        const count = await tx.count({ prefix: 'h' });
        tx.set('a', (total ?? 0) + 1).set(`h${count}`, 1);
        return count;
      }),
  },
};

/** Returns the sorted results, and the number of operations that the clients have sent. */
async function measure({ clients, run }: (typeof workloads)[string], usesContentionPolicy: boolean) {
  const all = await times(clients, () =>
    KeyspaceClient.connect({ ...world.options(), timeoutMs: 120_000 }, { usesContentionPolicy }),
  );
  const views = all.map((client) => createKv<number>(client));
  await views[0]?.deleteRange({ start: 'a', end: 'z' });
  const results = await Promise.all(views.map((kv) => times(transactions / clients, () => run(kv))));
  const sent = all.flatMap((client) => client.stats().stores).reduce((sum, { operations }) => sum + operations, 0);
  await Promise.all(views.map((kv) => kv.close()));
  return { results: results.flat().sort((a, b) => a - b), sent };
}

for (const [name, workload] of variants(Object.entries(workloads))) {
  t.test(name, async (t) => {
    const serial = Array.from({ length: transactions }, (_, at) => at);
    const off = await world.resolve(measure(workload, false));
    const on = await world.resolve(measure(workload, true));
    t.strictSame(off.results, serial, 'without the policy');
    t.strictSame(on.results, serial, 'with the policy');
    if (workload.clients === 1) t.ok(on.sent < off.sent, `${on.sent} operations instead of ${off.sent}`);
  });
}
