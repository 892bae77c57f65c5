import KeyvRedis from '@keyv/redis';
import { Queue, QueueEvents, Worker } from 'bullmq';
import { RedisStore } from 'connect-redis';
import type { SessionData } from 'express-session';
import type { Redis } from 'ioredis';
import { Keyv } from 'keyv';
import { createRequire } from 'node:module';
import { RateLimiterRedis, RateLimiterRes } from 'rate-limiter-flexible';
import { createClient } from 'redis';
import t from 'tap';
import { assertMatch, assertRejects } from '../../support/assertions.js';
import { redisFor } from './support.js';

/** Tests popular Redis libraries, used as their documentation shows. */

t.test('connect-redis stores sessions', async (t) => {
  const { ports } = await redisFor(t);
  const client = createClient({ url: `redis://127.0.0.1:${ports[0]}` });
  await client.connect();
  t.teardown(() => client.destroy());
  const store = new RedisStore({ client, prefix: 'app:' });
  const session = { cookie: { originalMaxAge: 60_000 }, cart: ['apple'] } as unknown as SessionData;
  await store.set('one', session);
  await store.set('two', session);
  t.strictSame(await store.get('one'), session);
  t.strictSame(((await store.ids()) as string[]).sort(), ['one', 'two']);
  t.equal(await store.length(), 2);
  await store.touch('one', session);
  t.ok((await client.ttl('app:one')) > 0);
  await store.destroy('one');
  t.notOk(await store.get('one'));
  await store.clear();
  t.equal(await store.length(), 0);
});

t.test('@keyv/redis caches values in several namespaces', async (t) => {
  const { ports } = await redisFor(t);
  const cache = (namespace: string): Keyv => {
    const keyv = new Keyv(new KeyvRedis(`redis://127.0.0.1:${ports[0]}`), { namespace });
    t.teardown(() => keyv.disconnect());
    return keyv;
  };
  const [one, two] = [cache('one'), cache('two')];
  await one.set('key', { deep: [1, 2] });
  await one.set('brief', 'value', 60_000);
  await two.set('key', 'other');
  t.strictSame(await one.get('key'), { deep: [1, 2] });
  t.strictSame(await one.get(['key', 'brief', 'none']), [{ deep: [1, 2] }, 'value', undefined]);
  t.ok(await one.has('brief'));
  t.ok(await one.delete('key'));
  t.equal(await one.get('key'), undefined);
  await one.clear();
  t.equal(await one.get('brief'), undefined);
  t.equal(await two.get('key'), 'other');
});

t.test('rate-limiter-flexible counts points across its clients', async (t) => {
  const { connect, ports } = await redisFor(t, {}, 2);
  const limiters = ports.map(
    (port) => new RateLimiterRedis({ storeClient: connect(port), points: 10, duration: 60, keyPrefix: 'limit' }),
  );
  const tries = limiters.flatMap((limiter) =>
    Array.from({ length: 8 }, () =>
      limiter.consume('caller').then(
        () => 'served',
        (rejection: unknown) => (rejection instanceof RateLimiterRes ? 'refused' : rejection),
      ),
    ),
  );
  const results = await Promise.all(tries);
  t.strictSame(results.sort(), [...Array<string>(6).fill('refused'), ...Array<string>(10).fill('served')]);
});

interface Lock {
  readonly value: string;
  unlock(): Promise<void>;
  extend(ttlMs: number): Promise<Lock>;
}

/** The package has no type declarations. */
const Redlock = createRequire(import.meta.url)('redlock') as new (
  clients: readonly Redis[],
  options: { readonly retryCount: number },
) => { lock(resources: string | readonly string[], ttlMs: number): Promise<Lock> };

t.test('redlock locks one or several resources', async (t) => {
  const { connect, ports } = await redisFor(t, {}, 2);
  const [one, two] = ports.map((port) => new Redlock([connect(port)], { retryCount: 0 }));
  const lock = await one?.lock(['a', 'b'], 60_000);
  await assertRejects(t, Promise.resolve(two?.lock('b', 60_000)), { name: 'LockError' });
  const longer = await lock?.extend(120_000);
  await longer?.unlock();
  await (await two?.lock('b', 60_000))?.unlock();
});

t.test('bullmq runs immediate, delayed and retried jobs', async (t) => {
  const { ports } = await redisFor(t);
  const connection = { host: '127.0.0.1', port: ports[0] ?? 0, maxRetriesPerRequest: null };
  const queue = new Queue<string, string>('jobs', { connection });
  const events = new QueueEvents('jobs', { connection });
  const work = async ({ name, data, attemptsMade }: { name: string; data: string; attemptsMade: number }) => {
    if (name === 'again' && attemptsMade === 0) throw new Error('once');
    return Promise.resolve(data.toUpperCase());
  };
  const worker = new Worker<string, string>('jobs', work, { connection });
  t.teardown(async () => {
    await Promise.all([worker.close(), events.close()]);
    await queue.close();
  });
  await events.waitUntilReady();
  const jobs = await Promise.all([
    queue.add('now', 'a'),
    queue.add('later', 'b', { delay: 100 }),
    queue.add('again', 'c', { attempts: 2 }),
  ]);
  t.strictSame(await Promise.all(jobs.map((job) => job.waitUntilFinished(events))), ['A', 'B', 'C']);
  assertMatch(t, await queue.getJobCounts(), { completed: 3, failed: 0, waiting: 0, delayed: 0 });
});
