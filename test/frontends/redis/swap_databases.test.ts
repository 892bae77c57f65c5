import t from 'tap';
import { until } from '../../placement/support/running_members.js';
import { assertRejects } from '../../support/assertions.js';
import { createSample, readValue } from './dump_samples.js';
import { redisFor } from './support.js';

const { connect, ports } = await redisFor(t, {}, 2);
const [zero, one] = [connect(), connect(ports[1])];
await one.select(1);

t.test('SWAPDB exchanges keys of all types with their expiry', async (t) => {
  const keys = ['int8', 'list', 'set', 'hash', 'zset'];
  for (const key of keys) await createSample(zero, key);
  const values = await Promise.all(keys.map((key) => readValue(zero, key)));
  await zero.pexpireat('hash', 4e12);
  await one.sadd('list', 'other');
  await zero.swapdb(0, 1);
  t.strictSame(await Promise.all(keys.map((key) => readValue(one, key))), values);
  t.equal(await one.pexpiretime('hash'), 4e12);
  t.strictSame([await zero.keys('*'), await zero.smembers('list')], [['list'], ['other']]);
  await zero.swapdb(1, 0);
  t.strictSame(await Promise.all(keys.map((key) => readValue(zero, key))), values);
  await assertRejects(t, zero.swapdb(0, 16), { message: 'ERR DB index is out of range' });
});

t.test('SWAPDB wakes a client that is blocked on a key that appears', async (t) => {
  await zero.rpush('jobs', 'job');
  const blocked = connect();
  await blocked.select(1);
  const popped = blocked.blpop('jobs', 0);
  await until('it waits', async () => (await zero.info('clients')).includes('blocked_clients:1\r'));
  await zero.swapdb(0, 1);
  t.strictSame(await popped, ['jobs', 'job']);
});

t.test('SWAPDB loses no write of another store', async (t) => {
  await zero.flushall();
  let [isOver, written] = [false, 0];
  const write = async (): Promise<void> => {
    while (!isOver) await one.multi().set(`key${written++}`, 1).incr('count').exec();
  };
  const writing = write();
  for (let round = 0; round < 3; round++) await zero.swapdb(0, 1);
  isOver = true;
  await writing;
  t.equal(Number(await zero.get('count')) + Number(await one.get('count')), written);
  t.equal([...(await zero.keys('key*')), ...(await one.keys('key*'))].length, written);
});
