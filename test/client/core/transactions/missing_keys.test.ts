import t from 'tap';
import type { UnconfirmedRead } from '../../../../src/net/rpc/own_store.js';
import { must } from '../../../../src/base/assert.js';
import { nodeRuntime } from '../../../../src/base/node_runtime.js';
import { KeyspaceClient } from '../../../../src/client/core/keyspace_client.js';
import { TransactionAttempt } from '../../../../src/client/core/transactions/raw_transaction.js';
import { startCluster } from '../../../../src/testing/index.js';

/* The keys 'a…' and 'x…' are in different shards. */

const cluster = await startCluster({ seed: 1, keyspace: { splitKeys: ['m'] } });
const options = { ...cluster.connection, runtime: cluster.connection.runtime ?? nodeRuntime(), timeoutMs: 120_000 };
const client = await KeyspaceClient.connect(options);
t.teardown(async () => {
  client.close();
  await cluster.stop();
});
await client.set('a', 'present');

/** Reads a present and two missing keys, runs `between`, and validates the reads without locks. */
async function validateAfter(between: () => Promise<unknown>): Promise<boolean | null> {
  let verdict: boolean | null | undefined;
  await client.transaction(async (transaction) => {
    if (verdict !== undefined || !(transaction instanceof TransactionAttempt)) return;
    await transaction.getEntries(['a', 'a-missing', 'x-missing']);
    await between();
    verdict = await transaction.reads.isConsistent();
  });
  if (verdict === undefined) throw new Error('the transaction did not run');
  return verdict;
}

t.test('missing keys in several shards are validated without locks', async (t) => {
  t.equal(await validateAfter(() => client.set('x-unrelated', 'value')), true);
});

t.test('a key that was created and deleted between the reads needs locks', async (t) => {
  const createAndDelete = async (): Promise<void> => {
    await client.set('x-missing', 'value');
    await client.delete('x-missing');
  };
  t.equal(await validateAfter(createAndDelete), null);
});

t.test('a key that was created between the reads is a conflict', async (t) => {
  t.equal(await validateAfter(() => client.set('x-missing', 'value')), false);
  await client.delete('x-missing');
});

t.test('an unvalidated count includes the own writes, and does not conflict with those of others', async (t) => {
  await client.set('count-1', 'value');
  let attempts = 0;
  const { value } = await client.transaction(
    async (transaction) => {
      transaction.add({ type: 'set', key: 'count-2', value: 'own' });
      const count = await transaction.count({ prefix: 'count-', validate: false });
      if (++attempts === 1) await client.set('count-3', 'other');
      return count;
    },
    { isIndependent: true },
  );
  t.strictSame({ value, attempts }, { value: 2, attempts: 1 });
});

t.test('an embedded client reads the rows that its own store has in memory without a request', async (t) => {
  let localReads = 0;
  const ownStore = {
    getNow: (keyspaceId: number, key: Buffer, unconfirmed: UnconfirmedRead[]): Buffer | null | undefined => {
      const rows = cluster.stores.map((store) =>
        must(store.ownStore, 'a running store').getNow(keyspaceId, key, unconfirmed),
      );
      const row = rows.find((one) => one !== undefined);
      if (row !== undefined) localReads++;
      return row;
    },
  };
  const embedded = await KeyspaceClient.connect({ ...options, ownStore });
  t.teardown(() => embedded.close());
  // A leader serves such reads only while its lease holds.
  for (let round = 0; localReads === 0 && round < 100; round++) {
    await client.set('local', String(round));
    const { value } = await embedded.transaction((transaction) => transaction.getEntry('local'));
    t.equal(value?.value.toString(), String(round));
  }
  t.ok(localReads > 0, 'a read was served from memory');
});

t.test('the stamps of a restarted store prove nothing', async (t) => {
  const restartAll = async (): Promise<void> => {
    for (const store of cluster.stores) await store.kill();
    await Promise.all(cluster.stores.map((store) => store.start()));
  };
  t.equal(await validateAfter(restartAll), null);
});
