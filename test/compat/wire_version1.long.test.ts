import { join } from 'node:path';
import { Client, credentials } from '@grpc/grpc-js';
import t from 'tap';
import { ownerTag } from '../../src/access/session_owner.js';
import { SkerryClient } from '../../src/client/index.js';
import { packageRoot } from '../../src/base/package_root.js';
import { PlacementService } from '../../src/gen/skerry/v1/placement.js';
import type { RpcMethod } from '../../src/net/rpc/channel.js';
import { clusterFor } from '../cluster/support.js';
import { assertMatch, assertRejects } from '../support/assertions.js';
import { collect, SkerryCommand } from './support/command.js';
import { buildRelease, importEntry, requiresRelease } from './support/releases.js';
import { testDirectory } from '../support/test_directory.js';

t.test('programs of 45cd09f work with the current servers', requiresRelease('45cd09f'), async (t) => {
  const root = await buildRelease('45cd09f');
  const old = await importEntry(root);
  const cluster = await clusterFor(t, { stores: 3 });
  await cluster.createKeyspace('hashed', { shards: 4 });
  await cluster.createKeyspace('ordered', { splitKeys: ['k/5'] });
  const connection = { placement: cluster.placementAddresses, timeoutMs: 60_000 };
  const environment = { SKERRY_PLACEMENT: cluster.placement };
  const texts = (values: readonly (Buffer | null)[]): (string | null)[] => values.map((v) => v?.toString() ?? null);

  for (const storeProtocol of ['tcp', 'grpc'] as const) {
    for (const keyspace of ['hashed', 'ordered']) {
      await t.test(`the client reads what was written: ${storeProtocol}, ${keyspace}`, async (t) => {
        const client = await old.SkerryClient.connect({ ...connection, keyspace, storeProtocol });
        const current = await SkerryClient.connect({ ...connection, keyspace, storeProtocol });
        t.teardown(() => [client, current].forEach((one) => one.close()));
        await current.set('k/1', 'expiring', { expireInMs: 3_600_000, tag: 2 });
        t.equal(String(await client.get('k/1')), 'expiring', 'a client that has not written is recognized');
        await client.set('k/2', '');
        await client.batchWrite([
          { type: 'set', key: 'k/3', value: 'three' },
          { type: 'set', key: 'k/7', value: '\x01seven' },
          { type: 'delete', key: 'k/8' },
        ]);
        const keys = ['k/1', 'k/2', 'k/3', 'k/7', 'k/8'];
        const values = ['expiring', '', 'three', '\x01seven', null];
        for (const consistency of ['linearizable', 'follower'] as const) {
          t.strictSame(
            texts(await Promise.all(keys.map((key) => client.get(key, { consistency })))),
            values,
            consistency,
          );
          t.strictSame(texts(await client.batchGet(keys, { consistency })), values);
        }
        t.strictSame(texts(await current.batchGet(keys)), values);
        t.strictSame([await client.exists('k/2'), await client.exists('k/8')], [true, false]);
        for (const options of [{}, { reverse: true }, { keysOnly: true }]) {
          const rows = await collect(client.scan({ prefix: 'k/', pageSize: 1, ...options }));
          const expected = keys.slice(0, 4).map((key, i) => `${key}=${'keysOnly' in options ? '' : (values[i] ?? '')}`);
          t.strictSame(rows.map(({ key, value }) => `${String(key)}=${String(value)}`).sort(), expected);
        }
        t.strictSame(await client.compareAndSwap('k/3', 'other', 'x'), {
          swapped: false,
          current: Buffer.from('three'),
        });
        t.strictSame(await client.compareAndSwap('k/3', await client.get('k/3'), 'x'), {
          swapped: true,
          current: null,
        });
        await client.delete('k/3');
        t.equal(await current.get('k/3'), null);
      });
    }
  }

  await t.test('a batch read that needs several responses is rejected, and a scan is complete', async (t) => {
    const client = await old.SkerryClient.connect({ ...connection, keyspace: 'hashed' });
    t.teardown(() => client.close());
    const value = Buffer.alloc(1024 * 1024, 7);
    const keys = Array.from({ length: 17 }, (_, i) => `{large}${i}`);
    for (const key of keys) await client.set(key, value);
    await assertRejects(t, client.batchGet(keys), { code: 'INVALID_ARGUMENT', message: /upgrade the client/ });
    const rows = await collect(client.scan({ prefix: '{large}' }));
    t.equal(rows.filter((row) => row.value.equals(value)).length, keys.length);
  });

  await t.test('the client waits for the locks of transactions', async (t) => {
    const client = await old.SkerryClient.connect({ ...connection, keyspace: 'ordered' });
    const current = await SkerryClient.connect({ ...connection, keyspace: 'ordered' });
    t.teardown(() => [client, current].forEach((one) => one.close()));
    const pair = ['a/pair', 'z/pair'];
    for (let i = 0; i < 20; i++) {
      const value = String(i);
      await current.batchWrite(
        pair.map((key) => ({ type: 'set', key, value })),
        { atomic: true },
      );
      t.strictSame(texts(await client.batchGet(pair)), [value, value]);
    }
  });

  await t.test('other grpc-js programs get the real cluster id, and the old client gets a session id', async (t) => {
    const clusterId = await cluster.withAdmin(async (admin) => admin.clusterId);
    const placement = new Client(cluster.placement, credentials.createInsecure());
    t.teardown(() => placement.close());
    const call = <Request, Reply>(method: RpcMethod<Request, Reply>, request: Request): Promise<Reply> =>
      new Promise((resolve, reject) => {
        const { path, requestSerialize, responseDeserialize } = method;
        placement.makeUnaryRequest(path, requestSerialize, responseDeserialize, request, (error, reply) => {
          if (reply === undefined) reject(error ?? new Error('no reply'));
          else resolve(reply);
        });
      });
    t.equal((await call(PlacementService.getClusterInfo, {})).clusterId, clusterId);
    const admin = await old.AdminClient.connect(connection);
    t.teardown(() => admin.close());
    for (let i = 0; i < 2; i++) {
      const request = { clusterId: admin.clusterId, count: 1, session: false };
      t.equal(ownerTag((await call(PlacementService.allocateIds, request)).firstId), 0);
    }
    // eslint-disable-next-line @typescript-eslint/no-deprecated -- this tests the deprecated call
    const { stores } = await call(PlacementService.listStoreAddresses, { clusterId });
    t.strictSame(
      stores.map(({ address }) => address),
      cluster.stores.map(({ address }) => address),
    );
  });

  await t.test('the current command imports an export of the old command', async (t) => {
    const file = join(testDirectory(t), 'export.jsonl');
    const client = await SkerryClient.connect({ ...connection, keyspace: 'ordered' });
    t.teardown(() => client.close());
    const value = Buffer.from([0, 255]);
    await client.set('binary', value);
    await new SkerryCommand(root, environment).text(['kv', 'export', '--keyspace', 'ordered', file]);
    await client.delete('binary');
    await new SkerryCommand(packageRoot, environment).text(['kv', 'import', '--keyspace', 'ordered', file]);
    t.strictSame(await client.get('binary'), value);
  });

  for (const [name, commandRoot] of Object.entries({ old: root, current: packageRoot })) {
    await t.test(`a script for 45cd09f runs with the ${name} command`, async (t) => {
      const skerry = new SkerryCommand(commandRoot, environment);
      assertMatch(t, await skerry.json(`keyspace create ${name} --range`), [{ name, partitioning: 'range' }]);
      await skerry.text(`kv set --keyspace hashed ${name}/1 one`);
      t.equal(await skerry.text(`kv get --keyspace hashed ${name}/1`), 'one');
      t.equal(await skerry.text(`kv scan --keyspace hashed --prefix ${name}/`), `${name}/1\tone\n`);
      await skerry.text('meta set key value');
      t.strictSame(await skerry.json('meta del key'), { key: 'key', existed: true });
      assertMatch(t, await skerry.json('cluster status'), {
        clusterId: await cluster.withAdmin(async (a) => a.clusterId),
      });
    });
  }
});
