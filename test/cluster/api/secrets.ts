import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Test } from 'tap';
import { AdminClient, SkerryClient, SkerryError } from '../../../src/client/index.js';
import type { LocalCluster } from '../../../src/tools/local_cluster/local_cluster.js';
import { startSilentServer } from '../../support/silent_server.js';
import { eventually, retryUntilDone, shardId, shardsOf } from '../support.js';

/** Searches errors and the logs of all servers for keys, values and tokens. */
export async function checkSecrets(t: Test, cluster: LocalCluster): Promise<void> {
  const admin = await AdminClient.connect(cluster.connection);
  await admin.createKeyspace('secrets', { wait: true });
  const connection = { ...cluster.connection, keyspace: 'secrets', timeoutMs: 60_000 };
  const client = await SkerryClient.connect(connection);
  t.teardown(() => {
    client.close();
    admin.close();
  });
  const messages: string[] = [];
  const fails = async (call: Promise<unknown>): Promise<void> => {
    const error = await call.then(
      () => null,
      (thrown: unknown) => thrown,
    );
    t.ok(error instanceof SkerryError);
    messages.push(String(error));
  };
  for (let i = 0; i < 50; i++) await client.set(`hidden-key-${i}`, 'hidden-value');
  await fails(client.set('hidden-key-0', Buffer.alloc(9 * 1024 * 1024, 'hidden-value')));
  await fails(client.set('hidden-key-0'.repeat(1_000), 'hidden-value'));
  const [shard] = await shardsOf(admin, 'secrets');
  const splitKey = Buffer.from('hidden-key-3');
  await retryUntilDone('a split', () =>
    admin.splitShard({ shardId: shard === undefined ? 0 : shardId(shard), splitKey, wait: true }),
  );
  await eventually('two shards', async () => ((await shardsOf(admin, 'secrets')).length === 2 ? true : null));
  await admin.setUser('ada', ['admin']);
  const { token } = await admin.createToken('ada');
  const known = await SkerryClient.connect({ ...connection, token });
  t.ok(await known.get('hidden-key-5'));
  known.close();
  await fails(SkerryClient.connect({ placement: (await startSilentServer(t)).address, token, connectTimeoutMs: 100 }));
  const logs = [...cluster.placements, ...cluster.stores].map(({ name }) =>
    readFile(join(cluster.dataDir, `${name}.log`), 'utf8'),
  );
  for (const text of [...(await Promise.all(logs)), ...messages]) {
    t.ok(text.length > 0);
    for (const secret of ['hidden-key', 'hidden-value', token, [...Buffer.from('hidden-key')].join(',')]) {
      t.notOk(text.includes(secret), text.slice(0, 60));
    }
  }
}
