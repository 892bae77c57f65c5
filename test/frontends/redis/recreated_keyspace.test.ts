import t from 'tap';
import { AdminClient } from '../../../src/client/index.js';
import { eventually } from '../../cluster/support.js';
import { redisFor } from './support.js';

t.test('the ports serve a keyspace that was dropped and created again', async (t) => {
  const { cluster, connect, ports } = await redisFor(t, {}, 3);
  const [one, two] = [connect(ports[0]), connect(ports[1])];
  const admin = await AdminClient.connect(cluster.connection);
  t.teardown(() => admin.close());
  await one.set('old', '1');
  await admin.dropKeyspace('redis');
  await cluster.advance(5_000);
  await t.rejects(one.get('old'), /dropped/);
  await admin.createKeyspace('redis', { wait: true });
  t.strictSame([await one.get('old'), await one.set('new', '2'), await two.get('new')], [null, 'OK', '2']);
  const popped = two.blpop('queue', 0);
  await one.rpush('queue', 'job');
  t.strictSame(await popped, ['queue', 'job']);
  await two.subscribe('news');
  await eventually('the stores find each other again', async () => {
    await cluster.advance(1_000);
    return (await one.publish('news', 'hello')) === 1 ? true : null;
  });
});
