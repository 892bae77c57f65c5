import t from 'tap';
import { SkerryClient } from '../../src/client/index.js';
import { clusterFor, eventually } from '../cluster/support.js';
import { assertRejects } from '../support/assertions.js';
import { buildRelease, requiresRelease } from './support/releases.js';

t.test('stores of 317fdd80 never serve a bounded read as a stale read', requiresRelease('317fdd80'), async (t) => {
  const released = await buildRelease('317fdd80');
  const cluster = await clusterFor(t, { stores: 3, root: () => released });
  await cluster.createKeyspace('default', { shards: 1 });
  const client = await SkerryClient.connect({ ...cluster.connection, locality: { host: 'h1' }, timeoutMs: 60_000 });
  t.teardown(() => client.close());
  for (let round = 0; round < 20; round++) {
    await client.set('key', String(round));
    t.equal(String(await client.get('key', { maxStaleness: 1 })), String(round));
  }

  await Promise.all(cluster.stores.slice(1).map((store) => store.kill()));
  // The remaining store may be the leader, and still hold its lease.
  const fails = (): Promise<true | null> =>
    client.get('key', { maxStaleness: 60_000, timeoutMs: 1_000 }).then(
      () => null,
      () => true,
    );
  await eventually('the remaining store cannot confirm a read', fails);
  await assertRejects(t, client.get('key', { maxStaleness: 60_000, timeoutMs: 1_000 }), { code: 'DEADLINE_EXCEEDED' });
  t.not(await client.get('key', { consistency: 'stale' }), null);
});
