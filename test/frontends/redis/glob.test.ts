import t from 'tap';
import { Pattern } from '../../../src/frontends/redis/glob.js';
import { patternBytesMax } from '../../../src/frontends/redis/limits.js';
import { assertRejects } from '../../support/assertions.js';
import { redisFor } from './support.js';

t.test('patterns match names as in Redis', (t) => {
  const long = 'abc'.repeat(40);
  const cases: readonly (readonly [pattern: string, fitting: readonly string[], others: readonly string[]])[] = [
    ['', [''], ['a']],
    ['*', ['', 'a', long], []],
    ['a*c', ['ac', 'abc', 'abcbc', long], ['a', 'abcd', 'bac']],
    ['*b*a*', ['ba', 'cbca'], ['ab', '']],
    ['a?c', ['abc', 'a*c'], ['ac', 'abbc']],
    ['[a-c]x', ['ax', 'cx'], ['dx', '-x', 'x']],
    ['[c-a]x', ['bx'], ['dx']],
    ['[^a-c]x', ['dx'], ['ax', 'x']],
    ['[\\]a-]', [']', 'a', '-'], ['b', '\\']],
    ['a[bc', ['ab', 'ac'], ['a', 'a[bc']],
    ['\\*\\[', ['*['], ['a[', '\\*\\[']],
    ['a\\', ['a\\'], ['a']],
    [long, [long], [long.slice(1), `${long}a`]],
    [`*${long}`, [long, `ab${long}`], [long.slice(1), `${long}a`]],
    [`${'?'.repeat(31)}*${'?'.repeat(33)}`, ['x'.repeat(64), 'x'.repeat(99)], ['x'.repeat(63)]],
  ];
  for (const [pattern, fitting, others] of cases) {
    const made = new Pattern(Buffer.from(pattern));
    for (const name of fitting) t.ok(made.matches(Buffer.from(name)), `${pattern} fits ${name}`);
    for (const name of others) t.notOk(made.matches(Buffer.from(name)), `${pattern} does not fit ${name}`);
  }
  t.end();
});

t.test('rejects patterns and channel names that are too long', async (t) => {
  const redis = (await redisFor(t)).connect();
  const longest = `*${'a'.repeat(patternBytesMax - 1)}`;
  const message = /^ERR .* at most 2048 bytes/;
  await redis.hset('hash', 'field', 'value');
  t.strictSame(await redis.hscan('hash', 0, 'MATCH', longest), ['0', []]);
  t.equal(await redis.publish(longest, 'x'), 0);
  const tooLong = `${longest}a`;
  await assertRejects(t, redis.hscan('hash', 0, 'MATCH', tooLong), { message });
  await assertRejects(t, redis.scan(0, 'MATCH', tooLong), { message });
  await assertRejects(t, redis.keys(tooLong), { message });
  await assertRejects(t, redis.publish(tooLong, 'x'), { message });
  await assertRejects(t, redis.subscribe(tooLong), { message });
  await assertRejects(t, redis.psubscribe(tooLong), { message });
});
