import { Client, credentials } from '@grpc/grpc-js';
import t from 'tap';
import { packageRoot } from '../../src/base/package_root.js';
import { connect, SkerryError } from '../../src/client/index.js';
import { KvService, SetRequest } from '../../src/gen/skerry/v1/kv.js';
import { clusterFor, eventually } from '../cluster/support.js';
import { SkerryCommand } from '../compat/support/command.js';
import { call } from '../placement/support/running_members.js';
import { assertMatch } from '../support/assertions.js';

const cluster = await clusterFor(t, { stores: 1 });
await cluster.createKeyspace('default', { replicas: 1 });
const skerry = new SkerryCommand(packageRoot, { SKERRY_PLACEMENT: cluster.placement });
const kv = await connect({ ...cluster.connection, timeoutMs: 60_000 });
t.teardown(() => kv.close());

async function isWritable(): Promise<boolean> {
  await kv.delete('probe');
  try {
    await kv.set('probe', 1);
    return true;
  } catch (error) {
    if (error instanceof SkerryError && error.code === 'QUOTA_EXCEEDED') return false;
    throw error;
  }
}

const untilWritable = (wanted: boolean): Promise<boolean> =>
  eventually(`writable: ${wanted}`, async () => ((await isWritable()) === wanted ? true : null));

/** The storage use is an estimate, which settles only some time after a change. */
const untilPrinted = (command: string, pattern: RegExp): Promise<boolean> =>
  eventually(`${command} prints ${pattern.source}`, async () =>
    pattern.test((await skerry.run(command)).stdout.toString()) ? true : null,
  );

t.test('with RocksDB, deleting a few large entries among many small ones frees the quota', async (t) => {
  // The quota is lowered after the writes, because it could otherwise reject the last of them.
  await skerry.text('keyspace limits set default --storage 1GiB');
  const writes = Array.from({ length: 12_000 }, (_, i) => kv.set(['key', i], 'small'));
  for (let i = 0; i < 12_000; i += 500) writes.push(kv.set(['key', i, 'large'], 'x'.repeat(350_000)));
  await Promise.all(writes);
  assertMatch(t, await skerry.json('keyspace limits set default --storage 8MiB'), { storageBytes: 8 * 2 ** 20 });
  await untilWritable(false);
  await untilPrinted('cluster health', /^sound\n.*warning: keyspace default uses 10\d% of its storage quota/s);
  t.equal((await skerry.run('cluster health')).code, 0);
  assertMatch(t, await skerry.run('kv set new value'), { code: 6, stderr: /\[QUOTA_EXCEEDED\]/ });

  for (const i of [500, 6_000]) await kv.delete(['key', i, 'large']);
  await untilWritable(true);
  await untilPrinted('keyspace limits show default', /STORAGE USED +7\.\d MiB \(9\d%\)/);
});

t.test('a unary gRPC call at the quota gets a typed error', async (t) => {
  const client = new Client(cluster.stores[0]?.ready.address ?? '', credentials.createInsecure());
  t.teardown(() => client.close());
  await skerry.text('keyspace limits set default --storage 1MB');
  await untilWritable(false);
  const header = { clusterId: kv.raw.clusterId, keyspaceId: kv.raw.keyspaceId };
  const request = SetRequest.create({ header, key: Buffer.from('unary'), value: Buffer.from('1') });
  assertMatch(t, await call(client, KvService.set, request), {
    error: { detail: { $case: 'failedPrecondition', value: { reason: 'QUOTA_EXCEEDED' } } },
  });
  t.equal(await kv.raw.get('unary'), null, 'the write was not applied');
});
