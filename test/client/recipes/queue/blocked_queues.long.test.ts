import t from 'tap';
import { runSliced } from '../../../../src/base/slices.js';
import { must } from '../../../../src/base/assert.js';
import { connect, type Kv } from '../../../../src/client/index.js';
import { Claims } from '../../../../src/client/recipes/queue/claims.js';
import { decodeMessage, encodeMessage } from '../../../../src/client/recipes/queue/message_codec.js';
import { planWrite } from '../../../../src/frontends/gateway/write_plan.js';
import { WriteRequest } from '../../../../src/gen/skerry/gateway/v1/gateway.js';
import { createRandom } from '../../../support/random.js';
import { SimWorld } from '../../support/sim_world.js';

/* One shard has a single replica, which is down. The work that does not need it must continue. */

const random = createRandom();
const count = (length: number, first = 0): number[] => Array.from({ length }, (_, at) => first + at);

/** The keys below `m` are in one shard. The queue `jobs` is in a second one, and the queue `zdead` in a third. */
async function start() {
  const world = await SimWorld.start({});
  const probe = await world.resolve(connect(world.options()));
  const deadPrefix = probe.queue('zdead').toConsumerSettings({}).layout.messagePrefix;
  const splitKeys = [Buffer.from('m'), deadPrefix];
  await world.admin((admin) => admin.createKeyspace('single', { splitKeys, replicas: 1, wait: true }));
  const open = (): Promise<Kv> => world.resolve(connect({ ...world.options(), keyspace: 'single' }));
  const kv = await open();
  const queue = kv.queue<number>('jobs');
  const { client, layout } = queue.toConsumerSettings({});
  const [primary, dead] = [world.leaderOf(client.shardOf('a')), world.leaderOf(client.shardOf(deadPrefix))];
  /** Locks stored rows, by a commit whose primary shard is down. */
  const lock = async (keys: readonly Buffer[]): Promise<void> => {
    const locker = await open();
    primary.kill();
    const others = count(keys.length + 1).map((at) => ({ type: 'set', key: `a${at}`, value: '' }) as const);
    const deletions = keys.map((key) => ({ type: 'delete', key }) as const);
    const commit = Promise.allSettled([locker.raw.write({ mutations: [...others, ...deletions] })]);
    await world.resolve(world.pass(500));
    locker.raw.close();
    await world.resolve(commit);
  };
  return { world, open, kv, queue, client, layout, primary, dead, lock };
}

for (const round of [1, 2, 3]) {
  t.test(`a consumer passes a random set of over 1,000 locked messages, round ${round}`, async (t) => {
    const { world, kv, queue, client, layout, primary, lock } = await start();
    const rows = count(random.int(1_100, 1_300)).map((value) => must(queue.prepareMessage(value)()[0], 'a row'));
    await world.resolve(client.write({ mutations: rows }));
    const free = new Set(count(round * 4).map(() => random.int(0, rows.length - 1)));
    await lock(rows.filter((_, at) => !free.has(at)).map(({ key }) => key));
    const seen: number[] = [];
    const concurrency = round === 1 ? 1 : random.int(2, 50);
    const consumer = queue.consume(({ value }) => seen.push(value), { concurrency, onError: () => undefined });
    await world.resolve(queue.enqueue(-1));
    await world.resolve(world.pass(4_000));
    t.strictSame(new Set(seen.splice(0)), new Set([...free, -1]));

    const late = must(queue.prepareMessage(-2)()[0], 'a row');
    const dueMs = layout.readDueMs(must(rows[0], 'a row').key) - 1;
    await world.resolve(client.write({ mutations: layout.enqueue(layout.readId(late.key), dueMs, late.value) }));
    await world.resolve(world.pass(3_000));
    t.strictSame(seen.splice(0), [-2], 'a message that arrives behind the cursor');

    if (round === 2) {
      primary.boot();
      while (seen.length < rows.length - free.size) await world.resolve(world.pass(500));
      t.strictSame(new Set([...seen, ...free]), new Set(count(rows.length)), 'the commit was rolled back');
    }
    await world.resolve(consumer.stop());
    await world.resolve(kv.close());
  });

  t.test(`an unavailable dead-letter queue stops no other message, round ${round}`, async (t) => {
    const { world, kv, queue, client, dead } = await start();
    const kinds = count(round === 3 ? 250 : 30).map(() => random.int(0, 2));
    const [good, failing, expired] = [0, 1, 2];
    for (const [value, kind] of kinds.entries()) {
      const row = must(queue.prepareMessage(value)()[0], 'a row');
      await world.resolve(client.set(row.key, encodeMessage(decodeMessage(row.value).message, kind === expired)));
    }
    dead.kill();
    const seen: number[] = [];
    const handle = ({ value }: { value: number }): void => {
      seen.push(value);
      if (kinds[value] === failing) throw new Error('failed');
    };
    const options = { concurrency: round, maxAttempts: 1, deadLetter: 'zdead', onError: () => undefined };
    const consumer = queue.consume(handle, options);
    await world.resolve(world.pass(round === 3 ? 8_000 : 3_000));
    const select = (isIncluded: (kind?: number) => boolean) =>
      count(kinds.length).filter((at) => isIncluded(kinds[at]));
    t.strictSame(new Set(seen), new Set(select((kind) => kind !== expired)));

    await world.resolve(world.pass(15_000));
    dead.boot();
    await world.resolve(world.pass(60_000));
    const letters: number[] = [];
    const list = async (): Promise<void> => {
      for await (const { value } of kv.queue<number>('zdead').list()) letters.push(value);
    };
    await world.resolve(list());
    t.strictSame(
      letters.sort((a, b) => a - b),
      select((kind) => kind !== good),
    );
    t.equal(await world.resolve(queue.count()), 0);
    t.equal(new Set(seen).size, seen.length, 'no message has had a second attempt');
    await world.resolve(consumer.stop());
    await world.resolve(kv.close());
  });
}

t.test('the failure of a remote handler is settled while its dead-letter queue is unavailable', async (t) => {
  const { world, kv, queue, client, layout, dead } = await start();
  const { key, value } = must(queue.prepareMessage(1)()[0], 'a row');
  const revision = await world.resolve(client.set(key, encodeMessage(decodeMessage(value).message, true)));
  dead.kill();
  const claims = new Claims(queue.toConsumerSettings({ maxAttempts: 1, deadLetter: 'zdead' }));
  const claim = { id: layout.readId(key), failures: 0, dueMs: layout.readDueMs(key), revision };
  await world.resolve(claims.fail(claim, new Error('failed')));
  dead.boot();
  await world.resolve(world.pass(15_000));
  t.equal((await world.resolve(queue.count())) + (await world.resolve(kv.queue('zdead').count())), 1);
  await world.resolve(kv.close());
});

for (const way of ['atomic', 'transaction', 'gateway'] as const) {
  t.test(`a waiting commit holds up no other enqueue of its client: ${way}`, async (t) => {
    const { world, kv, queue, client, lock } = await start();
    const values = count(random.int(100, 200));
    const options = { timeoutMs: 3_000 };
    await world.resolve(client.set('n', ''));
    await lock([Buffer.from('n')]);
    const commit = async (): Promise<unknown> => {
      if (way === 'atomic') {
        return values.reduce((write, value) => write.enqueue(queue, value), kv.atomic().set('n', 1)).commit(options);
      }
      if (way === 'transaction') {
        // The first attempts conflict, so the last one has reserved its keys while it is at work.
        let attempts = 0;
        const other = await connect({ ...world.options(), keyspace: 'single' });
        return kv.transaction(async (tx) => {
          await tx.get('o');
          for (const value of values.slice(0, 30)) tx.enqueue(queue, value);
          await (++attempts < 3 ? other.set('o', attempts) : world.pass(2_000));
        });
      }
      // Go and Python send the rows of their messages as plain puts.
      const puts = [...new Map(rows.map((row) => [row.key.toString('hex'), row])).values()];
      const keys = [...count(puts.length + 1).map((at) => Buffer.from(`a${at}`)), ...puts.map(({ key }) => key)];
      const mutations = keys.map(
        (key) => ({ key, op: { $case: 'put', value: Buffer.alloc(0) }, ttlMs: 60_000 }) as const,
      );
      const planning = planWrite(WriteRequest.create({ mutations, reservedKeys: true }), []);
      return client.write(await runSliced(client.runtime, planning), options);
    };
    const rows = values.flatMap((value) => queue.prepareMessage(value)());
    let isWaiting = true;
    const waiting = Promise.allSettled([commit().finally(() => (isWaiting = false))]);
    await world.resolve(world.pass(300));
    const enqueues = count(50).map((value) => queue.enqueue(value, { timeoutMs: 500 }));
    const outcomes = await world.resolve(Promise.allSettled(enqueues));
    t.strictSame(new Set(outcomes.map(({ status }) => status)), new Set(['fulfilled']));
    t.ok(isWaiting);
    await world.resolve(waiting);
    await world.resolve(kv.close());
  });
}
