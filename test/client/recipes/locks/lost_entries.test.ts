import t from 'tap';
import { AdminClient } from '../../../../src/client/index.js';
import { startCluster } from '../../../../src/testing/index.js';
import { assertMatch } from '../../../support/assertions.js';

t.test('a lease ends if its keyspace was replaced, but not if another client deletes an entry', async (t) => {
  const cluster = await startCluster({ stores: 1 });
  t.teardown(() => cluster.stop());
  const admin = await AdminClient.connect(cluster.connection);
  t.teardown(() => admin.close());
  await admin.createKeyspace('shop', { replicas: 1, wait: true });
  const [kv, other] = [await cluster.connect({ keyspace: 'shop' }), await cluster.connect({ keyspace: 'shop' })];
  const ttl = 20_000;
  const [lease, empty] = [await kv.lease({ ttl }), await kv.lease({ ttl })];
  await kv.atomic().set('deleted', 1, { lease }).set('lost', 1, { lease }).commit();
  const counting = await kv.lease({ ttl: 100 * ttl });
  await kv.increment('present', 1, { lease: counting });
  await other.delete('deleted');
  await cluster.advance(ttl / 2);
  t.equal(lease.signal.aborted, false);

  await admin.dropKeyspace('shop');
  await admin.createKeyspace('shop', { replicas: 1, wait: true });
  await cluster.advance(100);
  await kv.increment('present');
  assertMatch(
    t,
    counting.signal.reason,
    { message: /has lost an entry/ },
    'a write that keeps the lease notices it too',
  );
  t.not((await kv.get('present')).expiresAt, null);
  await cluster.advance(ttl / 2);
  assertMatch(t, lease.signal.reason, { code: 'ABORTED', message: /has lost an entry.*dropped and created again/ });
  t.equal(empty.signal.aborted, false);
});
