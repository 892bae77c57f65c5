import t from 'tap';
import { assertRejects } from '../../support/assertions.js';
import { redisFor } from './support.js';

t.test('commands without a key are queued in a transaction', async (t) => {
  const redis = (await redisFor(t)).connect();
  const replies = await redis.multi().set('k', 'v').ping('here').get('k').exec();
  t.strictSame(replies, [
    [null, 'OK'],
    [null, 'here'],
    [null, 'v'],
  ]);
  t.strictSame(await redis.multi().ping().exec(), [[null, 'PONG']]);
});

t.test('strings and counters', async (t) => {
  const redis = (await redisFor(t)).connect();
  t.equal(await redis.set('a', '1'), 'OK');
  t.equal(await redis.get('a'), '1');
  t.equal(await redis.incrby('a', 41), 42);
  t.equal(await redis.append('a', 'nd'), 4);
  await assertRejects(t, redis.incr('a'), { message: 'ERR value is not an integer or out of range' });
  t.equal(await redis.set('a', 'x', 'NX'), null);
  t.equal(await redis.set('a', 'x', 'GET'), '42nd');
  t.equal(await redis.getrange('a', 0, -1), 'x');
  t.equal(await redis.getrange('a', 0, -100), 'x');
  t.equal(await redis.getrange('a', -1, -2), '');
  t.equal(await redis.setrange('a', 3, 'y'), 4);
  t.strictSame(await redis.getBuffer('a'), Buffer.from('x\0\0y'));
  t.strictSame(await redis.mget('a', 'b'), ['x\0\0y', null]);
  await redis.mset({ c: '1', d: '2' });
  t.equal(await redis.msetnx({ d: '3', e: '4' }), 0);
  t.strictSame(await redis.mget('c', 'd', 'e'), ['1', '2', null]);
  t.equal(await redis.incrbyfloat('c', 0.5), '1.5');
});

t.test('concurrent increments of one counter are each applied once', async (t) => {
  const { connect } = await redisFor(t);
  const clients = [connect(), connect(), connect()];
  const made = await Promise.all(clients.flatMap((client) => Array.from({ length: 200 }, () => client.incr('n'))));
  t.strictSame(
    made.sort((a, b) => a - b),
    Array.from({ length: 600 }, (_, at) => at + 1),
  );
});

t.test('a key keeps its expiry time when it is incremented', async (t) => {
  const { cluster, connect } = await redisFor(t);
  const redis = connect();
  await redis.set('n', '1', 'PX', 60_000);
  await cluster.advance(30_000);
  t.equal(await redis.incr('n'), 2);
  t.ok((await redis.pttl('n')) <= 30_000);
  await cluster.advance(30_001);
  t.equal(await redis.get('n'), null);
  t.equal(await redis.ttl('n'), -2);
});

t.test('a multi-slot transaction is atomic, and aborts if a watched key has changed', async (t) => {
  const { connect } = await redisFor(t);
  const [redis, other] = [connect(), connect()];
  await redis.mset({ from: '10', to: '0' });
  await redis.watch('from');
  t.strictSame(await redis.multi().decrby('from', 3).incrby('to', 3).exec(), [
    [null, 7],
    [null, 3],
  ]);
  await redis.watch('from');
  await other.incr('from');
  t.equal(await redis.multi().incr('to').exec(), null);
  t.equal(await redis.get('to'), '3');
});
