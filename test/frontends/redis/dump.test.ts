import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { Redis } from 'ioredis';
import t from 'tap';
import { valueBytesMax } from '../../../src/base/limits.js';
import { Crc64 } from '../../../src/frontends/redis/dump/crc64.js';
import { assertRejects } from '../../support/assertions.js';
import { createSample, dumpSamples, readValue } from './dump_samples.js';
import { redisFor } from './support.js';
import { skipWithoutValkey, startValkey } from './valkey_server.js';
import { furtherTest } from '../../support/rounds.js';

const { connect } = await redisFor(t);
const redis = connect();
const folder = join('test', 'frontends', 'redis', 'dumps');
const expected = new Map<string, unknown>();
for (const key of Object.keys(dumpSamples)) {
  await createSample(redis, key);
  expected.set(key, await readValue(redis, key));
}

function readPayloads(file: string): Map<string, Buffer> {
  const lines = readFileSync(join(folder, file), 'utf8').trimEnd().split('\n');
  return new Map(
    lines.map((line) => line.split(' ')).map(([key = '', text = '']) => [key, Buffer.from(text, 'base64')]),
  );
}

/** Adds a version and a valid checksum to a body, which is a Buffer or latin1 text. */
function seal(body: Buffer | string): Buffer {
  const bytes = Buffer.concat([typeof body === 'string' ? Buffer.from(body, 'latin1') : body, Buffer.of(11, 0)]);
  const crc = new Crc64();
  crc.update(bytes);
  return Buffer.concat([bytes, crc.digest()]);
}

for (const file of readdirSync(folder)) {
  t.test(`RESTORE reads the payloads in ${file}`, async (t) => {
    const payloads = readPayloads(file);
    t.strictSame([...payloads.keys()], [...expected.keys()]);
    for (const [key, payload] of payloads) {
      await redis.restore('copy', 0, payload, 'REPLACE');
      t.strictSame(await readValue(redis, 'copy'), expected.get(key), key);
    }
  });
}

t.test('RESTORE reads what DUMP writes', async (t) => {
  for (const [key, value] of expected) {
    await redis.restore('copy', 0, await redis.dumpBuffer(key), 'REPLACE');
    t.strictSame(await readValue(redis, 'copy'), value, key);
  }
  t.equal(await redis.dumpBuffer('missing'), null);
});

t.test('DUMP and RESTORE keep the counters and delivery times of a stream', async (t) => {
  await redis.restore('copy', 0, await redis.dumpBuffer('groups'), 'REPLACE');
  const describe = async (key: string): Promise<string> =>
    JSON.stringify(await redis.xinfo('STREAM', key, 'FULL')).replace(/"active-time",-?\d+/g, '');
  t.equal(await describe('copy'), await describe('groups'));
});

t.test('Valkey restores what DUMP writes', { skip: skipWithoutValkey('its RESTORE') }, async (t) => {
  const server = await startValkey();
  const valkey = new Redis({ port: server.port, host: '127.0.0.1' });
  t.teardown(async () => {
    valkey.disconnect();
    await server.stop();
  });
  for (const [key, value] of expected) {
    await valkey.restore(key, 0, await redis.dumpBuffer(key));
    t.strictSame(await readValue(valkey, key), value, key);
  }
});

t.test('RESTORE sets the expiry, and replaces a key only on request', async (t) => {
  const payload = await redis.dumpBuffer('hash');
  await redis.restore('expiring', 60_000, payload, 'IDLETIME', 5);
  t.ok((await redis.pttl('expiring')) > 0);
  await assertRejects(t, redis.restore('expiring', 0, payload), { message: 'BUSYKEY Target key name already exists.' });
  await redis.restore('expiring', 4_000_000_000_000, payload, 'REPLACE', 'ABSTTL');
  t.equal(await redis.pexpiretime('expiring'), 4_000_000_000_000);
  await redis.restore('expiring', 1, payload, 'REPLACE', 'ABSTTL');
  t.equal(await redis.exists('expiring'), 0);
});

t.test('a rejected payload leaves the key unchanged', async (t) => {
  await redis.set('kept', 'old');
  const rejects = (payload: Buffer, message: RegExp): Promise<unknown> =>
    assertRejects(t, redis.restore('kept', 0, payload, 'REPLACE'), { message });
  await rejects(seal('\x00\x01a').fill('b', 2, 3), /checksum are wrong/);
  await rejects(Buffer.of(1), /checksum are wrong/);
  await rejects(seal('\x02\x02\x01a\x01a'), /^ERR Bad data format$/);
  await rejects(seal('\x02\x00'), /^ERR Bad data format$/);
  await rejects(seal('\x01\x81\xff\xff\xff\xff\xff\xff\xff\xff\x01a'), /^ERR Bad data format$/);
  await rejects(seal('\x05\x01\x01a\x00\x00\x00\x00\x00\x00\xf8\x7f'), /^ERR Bad data format$/);
  await rejects(seal('\x07\x00'), /RDB type 7 is not supported/);
  await rejects(seal('\x00\xc3\x01\x80\x7f\xff\xff\xffa'), /at most 16777216 can be decompressed/);
  // A hash of Valkey 9, and one of Redis 7.4, whose field expires.
  await rejects(seal('\x16\x01\x01a\x01b\xb0\xe7\x3e\xb1\xa2\x01\x00\x00'), /run HPERSIST/);
  await rejects(seal('\x18\xb0\xe7\x3e\xb1\xa2\x01\x00\x00\x01\x01\x01a\x01b'), /run HPERSIST/);
  t.equal(await redis.get('kept'), 'old');
});

t.test('RESTORE accepts a hash whose fields no longer expire', async (t) => {
  const listpack = '\x0f\x00\x00\x00\x03\x00\x81a\x02\x81b\x02\x00\x01\xff';
  await redis.restore('persisted', 0, seal(`\x19\xf4\xe5\x3e\xb1\xa2\x01\x00\x00\x0f${listpack}`));
  t.strictSame(await redis.hgetall('persisted'), { a: 'b' });
});

t.test('a corrupt payload with a valid checksum never causes an internal error', async (t) => {
  const bodies = ['redis-6.2.txt', 'valkey-9.1.txt']
    .flatMap((file) => [...readPayloads(file).values()])
    .map((payload) => payload.subarray(0, -10))
    .filter(({ length }) => length < 400);
  const pipeline = redis.pipeline();
  for (const body of bodies) {
    for (let at = 0; at < body.length; at += 1 + (at >>> 2)) {
      const changed = Buffer.from(body).fill((37 * at + body.length) % 256, at, at + 1);
      for (const corrupt of [changed, body.subarray(0, at)]) pipeline.restore('corrupt', 0, seal(corrupt), 'REPLACE');
    }
  }
  const errors = ((await pipeline.exec()) ?? []).flatMap(([error]) => error?.message ?? []);
  t.ok(errors.length > 300);
  t.strictSame(
    errors.filter((message) => !/^ERR (Bad data format|the payload contains|hash fields)/.test(message)),
    [],
  );
});

furtherTest(t, 'a payload can be larger than a value, but a string in it cannot', async (t) => {
  const value = Buffer.alloc(valueBytesMax, 'v');
  await redis.set('largest', value);
  await redis.restore('largest', 0, await redis.dumpBuffer('largest'), 'REPLACE');
  t.equal(await redis.strlen('largest'), valueBytesMax);
  const tooLong = seal(Buffer.concat([Buffer.of(0, 0x80, 0, 0x80, 0, 1), value, Buffer.of(0)]));
  await assertRejects(t, redis.restore('tooLong', 0, tooLong), { message: /^ERR .*8388608/ });
});

t.test('FUNCTION RESTORE applies its policy to all libraries or to none', async (t) => {
  const load = (library: string, name: string, result: string): Promise<unknown> =>
    redis.function(
      'LOAD',
      'REPLACE',
      `#!lua name=${library}\nredis.register_function('${name}', function() return '${result}' end)`,
    );
  const restore = (...policy: string[]): Promise<unknown> => redis.call('FUNCTION', 'RESTORE', payload, ...policy);
  await load('one', 'first', 'dumped');
  await load('two', 'second', 'dumped');
  const payload = (await redis.callBuffer('FUNCTION', 'DUMP')) as Buffer;
  await redis.function('DELETE', 'one');
  await load('two', 'second', 'changed');
  await load('three', 'third', 'added');
  await assertRejects(t, restore(), { message: "ERR Library 'two' already exists" });
  await assertRejects(t, redis.fcall('first', 0), { message: 'ERR Function not found' });
  await restore('REPLACE');
  t.strictSame(await Promise.all(['first', 'second', 'third'].map((name) => redis.fcall(name, 0))), [
    'dumped',
    'dumped',
    'added',
  ]);
  await restore('FLUSH');
  await assertRejects(t, redis.fcall('third', 0), { message: 'ERR Function not found' });
  t.strictSame(await redis.function('STATS'), [
    'running_script',
    null,
    'engines',
    ['LUA', ['libraries_count', 2, 'functions_count', 2]],
  ]);
  await assertRejects(t, load('other', 'first', ''), { message: 'ERR Function first already exists' });
});
