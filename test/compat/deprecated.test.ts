/* eslint-disable @typescript-eslint/no-deprecated -- these tests cover the deprecated names */
import t from 'tap';
import { AdminClient, type BatchMutation, type KeyValue, SkerryClient } from '../../src/client/index.js';
import { Partitioning } from '../../src/gen/skerry/v1/meta.js';
import { startCluster } from '../../src/testing/index.js';
import { assertRejects } from '../support/assertions.js';

const cluster = await startCluster({ keyspace: { shards: 4 } });
t.teardown(() => cluster.stop());

t.test('the option range selects the partitioning', async (t) => {
  const admin = await AdminClient.connect(cluster.connection);
  t.teardown(() => admin.close());
  const cases = [
    [{ range: true }, Partitioning.RANGE],
    [{ range: true, splitKeys: ['m'] }, Partitioning.RANGE],
    [{ range: false, splitKeys: ['m'] }, Partitioning.RANGE],
    [{ range: false }, Partitioning.HASH],
    [{}, Partitioning.RANGE],
  ] as const;
  for (const [index, [options, partitioning]] of cases.entries()) {
    t.equal((await admin.createKeyspace(`k${index}`, options)).partitioning, partitioning, JSON.stringify(options));
  }
  await assertRejects(t, admin.createKeyspace('both', { range: true, shards: 2 }), { code: 'INVALID_ARGUMENT' });
});

t.test('the option waitingOps limits the number of waiting operations', async (t) => {
  const client = await SkerryClient.connect({ ...cluster.connection, inFlightOps: 1, waitingOps: 2 });
  t.teardown(() => client.close());
  const accepted = ['a', 'b', 'c'].map((key) => client.get(key));
  await assertRejects(t, client.get('d'), { code: 'CLIENT_OVERLOADED', details: { limit: 'waitingOpsMax' } });
  t.strictSame(await Promise.all(accepted), [null, null, null]);
  await assertRejects(t, SkerryClient.connect({ ...cluster.connection, waitingOps: 0 }), { code: 'INVALID_ARGUMENT' });
});

t.test('scan() finds a prefix in a hash keyspace without fullScan, and list() still requires it', async (t) => {
  const kv = await cluster.connect();
  const mutations: BatchMutation[] = ['p/1', 'p/2', 'q/1'].map((key) => ({ type: 'set', key, value: key }));
  await kv.raw.batchWrite(mutations);
  const rows: KeyValue[] = [];
  for await (const row of kv.raw.scan({ prefix: 'p/' })) rows.push(row);
  t.strictSame(rows.map(({ value }) => value.toString()).sort(), ['p/1', 'p/2']);
  await assertRejects(t, kv.list({ prefix: 'p/' }).keys().next(), {
    code: 'INVALID_ARGUMENT',
    details: { reason: 'NEEDS_FULL_SCAN' },
  });
});

t.test('the methods that SkerryClient had for the frontends still work', async (t) => {
  const { raw } = await cluster.connect();
  const keys = Array.from({ length: 16 }, (_, at) => `old/${at}`);
  await raw.track(raw.batchWrite(keys.map((key) => ({ type: 'set', key, value: key }))));
  t.ok(new Set(keys.map((key) => raw.shardOf(key))).size > 1);
  t.ok(keys.every((key) => raw.leaderOf(key) > 0));
  t.equal(raw.getEntryNow(Buffer.from('old/0')), undefined, 'there is no local store');
  let rows = 0;
  for await (const page of raw.scanPages({ prefix: 'old/' })) rows += page.length;
  t.equal(rows, keys.length);
  const options = { allowUnlockedRanges: true, requestTimeoutMs: 10_000, isIndependent: true };
  t.equal((await raw.transaction(() => 'done', options)).value, 'done');
});
