import t from 'tap';
import { AdminClient } from '../../../src/client/index.js';
import { denoKvFor } from './support.js';

t.test('a connected client continues in a keyspace that was dropped and created again', async (t) => {
  const { cluster, connect } = await denoKvFor(t);
  const kv = await connect();
  const admin = await AdminClient.connect(cluster.connection);
  t.teardown(() => admin.close());
  await kv.set(['old'], 1);
  await admin.dropKeyspace('deno');
  await admin.createKeyspace('deno', { wait: true, replicas: 1 });
  await kv.set(['new'], 2);
  t.strictSame([(await kv.get(['old'])).value, (await kv.get(['new'])).value], [null, 2]);
  t.equal((await (await connect()).get(['new'])).value, 2);
});
