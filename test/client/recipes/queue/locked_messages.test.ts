import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { connect } from '../../../../src/client/index.js';
import { assertRejects } from '../../../support/assertions.js';
import { SimWorld } from '../../support/sim_world.js';

/* A commit has locked messages in a healthy shard. Its primary shard is down, so the locks must stay. */

for (const locked of ['new', 'stored'] as const) {
  for (const concurrency of [1, 8]) {
    t.test(`a consumer with ${concurrency} slots skips ${locked} messages while they are locked`, async (t) => {
      const world = await SimWorld.start({});
      await world.admin((admin) => admin.createKeyspace('single', { splitKeys: ['m'], replicas: 1, wait: true }));
      const open = () => world.resolve(connect({ ...world.options(), keyspace: 'single' }));
      const [kv, producer] = [await open(), await open()];
      const queue = kv.queue<number>('jobs');
      const { client, layout } = queue.toConsumerSettings({});
      const primary = world.leaderOf(client.shardOf('a'));
      t.not(primary.name, world.leaderOf(client.shardOf(layout.messagePrefix)).name);
      const numbers = (first: number): number[] => Array.from({ length: 15 }, (_, at) => first + at);
      const messages = numbers(0).map((value) => must(queue.prepareMessage(value)()[0], 'a message'));
      if (locked === 'stored') await world.resolve(producer.raw.write({ mutations: messages }));

      primary.kill();
      const orders = [...numbers(0), 15].map((at) => ({ type: 'set', key: `a${at}`, value: '' }) as const);
      const commit = Promise.allSettled([producer.raw.write({ mutations: [...orders, ...messages] })]);
      await world.resolve(world.pass(200));
      producer.raw.close();
      await world.resolve(commit);

      await assertRejects(t, world.resolve(client.getEntriesUnlessLocked(messages.map(({ key }) => key))), {
        code: 'KEY_LOCKED',
      });

      const seen: number[] = [];
      const consumer = queue.consume(({ value }) => seen.push(value), { concurrency, onError: () => undefined });
      for (const value of numbers(100)) await world.resolve(queue.enqueue(value));
      await world.resolve(world.pass(5_000));
      t.strictSame(new Set(seen.splice(0)), new Set(numbers(100)));

      primary.boot();
      await world.resolve(world.pass(20_000));
      t.strictSame(new Set(seen), new Set(locked === 'stored' ? numbers(0) : []), 'the commit was rolled back');
      await world.resolve(consumer.stop());
      await world.resolve(kv.close());
    });
  }
}

t.test('a commit that waits for its primary shard holds up no other enqueue', async (t) => {
  const world = await SimWorld.start({});
  await world.admin((admin) => admin.createKeyspace('single', { splitKeys: ['m'], replicas: 1, wait: true }));
  const open = () => world.resolve(connect({ ...world.options(), keyspace: 'single' }));
  const [kv, other] = [await open(), await open()];
  world.leaderOf(kv.queue('jobs').toConsumerSettings({}).client.shardOf('a')).kill();
  const write = kv.atomic().sum('a', 1);
  for (let at = 0; at < 100; at++) write.enqueue('jobs', at);
  const stuck = assertRejects(t, write.commit({ timeoutMs: 3_000 }), { name: 'SkerryError' });
  await world.resolve(world.pass(200));
  for (const producer of [kv, other]) {
    const enqueues = Array.from({ length: 50 }, (_, at) => producer.enqueue('jobs', at, { timeoutMs: 500 }));
    const outcomes = await world.resolve(Promise.allSettled(enqueues));
    t.strictSame(new Set(outcomes.map(({ status }) => status)), new Set(['fulfilled']));
  }
  await world.resolve(stuck);
  await world.resolve(Promise.all([kv.close(), other.close()]));
});

t.test('a commit across shards wakes an idle consumer, even if its client closes at once', async (t) => {
  const world = await SimWorld.start({ splitKeys: ['m'] });
  await world.test(t, 'with either API', async (t, kv) => {
    const seen: unknown[] = [];
    await using consumer = kv.queue('jobs').consume(({ value }) => seen.push(value));
    for (const value of ['atomic', 'transaction']) {
      await world.pass(500);
      const producer = await connect(world.options());
      if (value === 'atomic') await producer.atomic().set('a', 1).enqueue('jobs', value).commit();
      else await producer.transaction((tx) => void tx.set('a', 1).enqueue('jobs', value));
      await producer.close();
      await world.pass(500);
      t.strictSame(seen.splice(0), [value]);
    }
    await consumer.stop();
  });
});
