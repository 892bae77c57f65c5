import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { nodeRuntime } from '../../../../src/base/node_runtime.js';
import { KeyspaceClient } from '../../../../src/client/core/keyspace_client.js';
import type { RawTransaction } from '../../../../src/client/core/transactions/raw_transaction.js';
import type { OwnStore } from '../../../../src/net/rpc/own_store.js';
import { startCluster } from '../../../../src/testing/index.js';

/* A read that no majority has confirmed must never reach the caller's result unless something validates it. */

const cluster = await startCluster({ seed: 1 });
const options = { ...cluster.connection, runtime: cluster.connection.runtime ?? nodeRuntime(), timeoutMs: 120_000 };
const writer = await KeyspaceClient.connect(options);
const [key, other] = [Buffer.from('key'), Buffer.from('other')];
await writer.set(key, 'old');
await writer.set(other, 'other');
const rows = cluster.stores.map((store) => must(store.ownStore, 'a store').getNow(writer.keyspaceId, key, []));
const oldRow = Buffer.from(must(rows.find(Boolean), 'the row at its leader'));
await writer.set(key, 'new');

let confirmations = 0;
let hasSteppedDown = false;
/** A store that has been replaced as the leader, and does not know it yet. */
const replacedLeader: OwnStore = {
  getNow(_keyspaceId, userKey, unconfirmed) {
    if (hasSteppedDown || !userKey.equals(key)) return undefined;
    const confirmRead = (_term: number, done: (failure: object) => void): void => {
      confirmations++;
      queueMicrotask(() => done({ reason: 'notLeader' }));
    };
    unconfirmed.push({ leader: { confirmRead }, term: 1 });
    return oldRow;
  },
};
const frontend = await KeyspaceClient.connect({ ...options, ownStore: replacedLeader });
t.teardown(async () => {
  for (const client of [writer, frontend]) client.close();
  await cluster.stop();
});

t.test('a frontend returns nothing that its replaced store has read', async (t) => {
  t.equal(await frontend.getEntryNow(key), undefined);
  t.strictSame(await frontend.getInOrder([key, other], {}), []);
  t.strictSame(await frontend.getInOrder([other, key], {}), []);
  for (const validate of [true, false]) {
    const read = async (transaction: RawTransaction): Promise<string> =>
      String((await transaction.getEntries([key], { validate }))[0]?.value);
    t.equal((await frontend.transaction(read, { isIndependent: true })).value, 'new', `validate: ${validate}`);
  }
});

t.test('a transaction that commits a write confirms none of its reads', async (t) => {
  const seen: string[] = [];
  const before = confirmations;
  await frontend.transaction(
    async (transaction) => {
      seen.push(String((await transaction.getEntries([key]))[0]?.value));
      hasSteppedDown = true;
      transaction.add({ type: 'set', key: other, value: must(seen.at(-1), 'a value') });
    },
    { isIndependent: true },
  );
  t.strictSame([seen[0], seen.at(-1), String((await writer.getEntry(other))?.value)], ['old', 'new', 'new']);
  t.equal(confirmations, before);
});

t.test('a transaction that was expected to write, and does not, validates its read', async (t) => {
  let attempts = 0;
  const second = await KeyspaceClient.connect(options);
  const changes = Promise.withResolvers<undefined>();
  const changed = changes.promise.then(() => second.set(key, 'newer'));
  const { value } = await writer.transaction(
    async (transaction) => {
      const [row] = await transaction.getEntries([key]);
      if (++attempts === 1) changes.resolve(undefined);
      await changed;
      return String(row?.value);
    },
    { keys: [key] },
  );
  second.close();
  t.strictSame({ value, attempts }, { value: 'newer', attempts: 2 });
});
