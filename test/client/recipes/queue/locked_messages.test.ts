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
      // The notifications are left out, because a lock on one would also delay the producers that share it.
      const messages = numbers(0).map((value) => must(queue.toMutations(value)[0], 'a message'));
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
