import { createHash } from 'node:crypto';
import t from 'tap';
import { valueBytesMax } from '../../../src/base/limits.js';
import { findCommonRuns } from '../../../src/frontends/redis/algorithms/common_subsequence.js';
import {
  coverShape,
  decodePoint,
  encodePoint,
  type GeoShape,
  measureWithin,
} from '../../../src/frontends/redis/algorithms/geohash.js';
import { sortPaced } from '../../../src/frontends/redis/algorithms/merge_sort.js';
import { assertRejects } from '../../support/assertions.js';
import { redisFor } from './support.js';
import { furtherTest } from '../../support/rounds.js';

const { connect, ports } = await redisFor(t, {}, 2);
const redis = connect();
const range = <T>(count: number, make: (at: number) => T): T[] => Array.from({ length: count }, (_, at) => make(at));

t.test('a HyperLogLog has the bytes and the estimate of Redis, in both encodings', async (t) => {
  // Recorded from Redis 7.4 after one PFADD of the same elements.
  const recorded = [
    [1000, 1928, '9627196c9a8021593621c446228711e083da54c5', 1005],
    [1600, 2881, '8b0c19dd9169a23bae9028d257745d99bbfe7278', 1607],
    [2000, 12304, '36d6cf042dcd99f16cb29224c1278b00adb60708', 2010],
    [20000, 12304, '2feacc58db136b4619cc4ec0528b9680661dcd9f', 19989],
  ] as const;
  for (const [count, length, digest, estimate] of recorded) {
    const key = `hll${count}`;
    await redis.pfadd(key, ...range(count, (at) => `${'x'.repeat(at % 20)}${at}`));
    const value = (await redis.getBuffer(key)) ?? Buffer.alloc(0);
    t.strictSame(
      [value.length, createHash('sha1').update(value).digest('hex'), await redis.pfcount(key)],
      [length, digest, estimate],
    );
  }
});

t.test('concurrent SETBIT and PFADD through two stores lose no update', async (t) => {
  const clients = ports.map((port) => connect(port));
  await Promise.all(
    clients.flatMap((client, store) =>
      range(100, (at) => Promise.all([client.setbit('bits', 2 * at + store, 1), client.pfadd('seen', 2 * at + store)])),
    ),
  );
  await redis.pfadd('alone', ...range(200, String));
  t.equal(await redis.bitcount('bits'), 200);
  t.strictSame(await redis.getBuffer('seen'), await redis.getBuffer('alone'));
});

t.test('bitmaps and HyperLogLogs keep their expiry when they change', async (t) => {
  await redis.pfadd('sketch', 'a');
  await redis.setbit('flags', 1, 1);
  for (const key of ['sketch', 'flags']) await redis.pexpireat(key, 4e12);
  await redis.multi().pfadd('sketch', 'b').pfmerge('sketch', 'missing').setbit('flags', 99, 1).exec();
  t.strictSame([await redis.pexpiretime('sketch'), await redis.pexpiretime('flags')], [4e12, 4e12]);
});

t.test('a bitmap can fill the largest value, and a write beyond it is rejected', async (t) => {
  const bits = 8 * valueBytesMax;
  await redis.setbit('full', bits - 1, 1);
  t.equal(await redis.bitpos('full', 1), bits - 1);
  const message = `ERR string exceeds maximum allowed size (${valueBytesMax} bytes)`;
  await assertRejects(t, redis.setbit('full', bits, 1), { message });
  await assertRejects(t, redis.call('BITFIELD', 'full', 'SET', 'u2', bits - 1, 0), { message });
  t.equal(await redis.getbit('full', 2 ** 32 - 1), 0);
  t.equal(await redis.bitcount('full'), 1);
});

t.test('LCS rejects strings above its limit', async (t) => {
  await redis.set('long', 'a'.repeat(12_000));
  await assertRejects(t, redis.lcs('long', 'long'), {
    message: /the product of their lengths can be at most 134217728/,
  });
});

t.test('long computations offer to yield regularly', async (t) => {
  let calls = 0;
  const pace = async (): Promise<void> => {
    calls++;
  };
  const text = Buffer.alloc(2_048, 'ab');
  t.strictSame(await findCommonRuns(text, text, pace), [{ inFirst: 0, inSecond: 0, length: 2_048 }]);
  t.equal(calls, 16);
  const items = range(20_000, (at) => ({ at, weight: (at * 7_919) % 100 }));
  const compare = (one: { weight: number }, other: { weight: number }): number => one.weight - other.weight;
  const order = (sorted: typeof items): string => sorted.map(({ at }) => at).join();
  t.equal(order(await sortPaced(items, compare, pace)), order(items.toSorted(compare)));
  t.ok(calls > 30);
});

t.test(
  'the cells of a search cover every point of its shape once, also near the poles and the date line',
  async (t) => {
    let state = 1;
    const random = (): number => (state = (state * 48_271) % 2_147_483_647) / 2_147_483_647;
    const bound = (latitude: number): number => Math.max(-85.05, Math.min(latitude, 85.05));
    let [inside, wrong] = [0, 0];
    for (let round = 0; round < 2_000; round++) {
      const center = {
        longitude: round % 3 === 0 ? 180 - random() : 360 * random() - 180,
        latitude: bound(190 * random() - 95),
      };
      const size = 10 ** (7.5 * random());
      const shape: GeoShape =
        round % 2 === 0 ? { kind: 'circle', radius: size } : { kind: 'box', width: 3 * size * random(), height: size };
      const ranges = coverShape(shape, center);
      for (let at = 0; at < 40; at++) {
        const offset = (): number => ((2 * random() - 1) * size) / 100_000;
        const longitude = ((center.longitude + 5 * offset() + 3_780) % 360) - 180;
        const score = encodePoint({ longitude, latitude: bound(center.latitude + offset()) });
        if (measureWithin(shape, center, decodePoint(score)) === null) continue;
        inside++;
        if (ranges.filter(({ min, end }) => score >= min && score < end).length !== 1) wrong++;
      }
    }
    t.ok(inside > 10_000);
    t.equal(wrong, 0);
  },
);

furtherTest(t, 'a search with COUNT finds the nearest of several pages of members', async (t) => {
  await redis.geoadd('line', ...range(2_500, (at) => [10 + at / 1_000, 50, `m${at}`]).flat());
  const found = await redis.geosearch('line', 'FROMMEMBER', 'm2499', 'BYRADIUS', 500, 'km', 'COUNT', 3);
  t.strictSame(found, ['m2499', 'm2498', 'm2497']);
});

t.test('SORT sees the weights that its pipeline wrote before it, and not those after it', async (t) => {
  const names = range(50, String);
  await redis.rpush('names', ...names);
  const pipeline = redis.pipeline();
  for (const name of names) pipeline.hset(`weight:${name}`, 'value', -Number(name));
  pipeline.sort('names', 'BY', 'weight:*->value');
  for (const name of names) pipeline.del(`weight:${name}`);
  t.strictSame((await pipeline.exec())?.[names.length], [null, names.toReversed()]);
});

t.test('a script fails if a library function returns more values than the stack holds', async (t) => {
  const script = "return #{struct.unpack(string.rep('B', 9000), string.rep('a', 9000))}";
  await assertRejects(t, redis.eval(script, 0), { message: /too many results/ });
});
