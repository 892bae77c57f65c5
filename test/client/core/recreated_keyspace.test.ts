import t from 'tap';
import { AdminClient, connect, type CreateKeyspaceOptions, SkerryClient } from '../../../src/client/index.js';
import { startCluster } from '../../../src/testing/index.js';
import { collect } from '../../compat/support/command.js';
import { assertRejects } from '../../support/assertions.js';

const cluster = await startCluster({ seed: 1 });
const admin = await AdminClient.connect(cluster.connection);
t.teardown(async () => {
  admin.close();
  await cluster.stop();
});

async function recreate(name: string, options: CreateKeyspaceOptions = {}): Promise<void> {
  await admin.dropKeyspace(name);
  await admin.createKeyspace(name, { ...options, wait: true });
}

async function open(keyspace: string, pinKeyspace = false): Promise<SkerryClient> {
  await admin.createKeyspace(keyspace, { wait: true });
  const client = await SkerryClient.connect({ ...cluster.connection, keyspace, pinKeyspace });
  t.teardown(() => client.close());
  return client;
}

t.test('the first calls after a keyspace is created again use the new one, in order', async (t) => {
  const kv = await connect(cluster.connection);
  await kv.set('old', 1);
  await recreate('default', { shards: 2 });
  await Promise.all(Array.from({ length: 200 }, (_, i) => kv.set('key', i)));
  t.strictSame([(await kv.get('old')).value, (await kv.get('key')).value], [null, 199]);
  await kv.close();
});

t.test('every kind of call moves to the new keyspace', async (t) => {
  const client = await open('calls');
  const calls: (() => Promise<unknown>)[] = [
    () => client.get('a'),
    () => client.exists('a'),
    () => client.batchGet(['a', 'b']),
    () => client.write({ mutations: [{ type: 'set', key: 'a', value: '1' }] }),
    () => client.batchWrite([{ type: 'delete', key: 'a' }]),
    () => collect(client.scan()),
    () => client.count(),
    () => client.deleteRange({ prefix: 'a' }),
  ];
  for (const call of calls) {
    await recreate('calls');
    await t.resolves(call(), String(call));
  }
});

t.test('calls fail while there is no keyspace, and a scan does not continue in the new one', async (t) => {
  const client = await open('gap');
  for (const key of 'abcdef') await client.set(key, 'old');
  const scan = client.scan({ pageSize: 1 });
  await scan.next();
  await admin.dropKeyspace('gap');
  await cluster.advance(5_000);
  await assertRejects(t, client.set('a', 'none'), { code: 'KEYSPACE_NOT_FOUND' });
  await admin.createKeyspace('gap', { wait: true });
  await client.set('z', 'new');
  await assertRejects(t, collect(scan), { code: 'KEYSPACE_NOT_FOUND' });
});

t.test('an idle client switches to the new keyspace automatically, and a pinned one never does', async (t) => {
  const [idle, pinned] = [await open('idle'), await open('pinned', true)];
  const before = idle.keyspaceId;
  await recreate('idle');
  await recreate('pinned');
  await cluster.advance(10_000);
  t.not(idle.keyspaceId, before);
  await assertRejects(t, pinned.get('a'), { code: 'KEYSPACE_NOT_FOUND' });
});
