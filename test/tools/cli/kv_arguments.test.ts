import t from 'tap';
import { resolveValue, type ValueFlags } from '../../../src/tools/cli/commands/kv_value.js';
import { resolveKey } from '../../../src/tools/cli/key_arguments.js';
import { formatStoredValue } from '../../../src/tools/cli/value_codecs.js';
import { must } from '../../../src/base/assert.js';
import { type Codec, codecs, SkerryError } from '../../../src/client/index.js';
import { KeyCodec } from '../../../src/client/kv/key_codec.js';
import { startCluster } from '../../../src/testing/index.js';

const cluster = await startCluster();
t.teardown(() => cluster.stop());
const kv = await cluster.connect();
const { raw } = kv;
const key = Buffer.from('k');
const custom: Codec<string> = { ...codecs.text, tag: 16 };

async function store<T>(codec: Codec<T>, value: T): Promise<string> {
  const stored = { value: Buffer.from(codec.encode(value)), tag: codec.tag };
  await raw.set(key, stored.value, { tag: stored.tag });
  return formatStoredValue(stored);
}

/** Returns what the application reads after `kv set`. */
async function set(argument: string, flags: ValueFlags = {}): Promise<unknown> {
  const { value, tag } = await resolveValue(raw, key, argument, flags);
  return must(
    [...Object.values(codecs), custom].find((codec) => codec.tag === tag),
    'a known codec',
  ).decode(value);
}

t.test('a value that kv scan printed can be written back over another value of its codec', async (t) => {
  const cases: [Codec<unknown>, unknown, unknown][] = [
    [codecs.json, false, true],
    [codecs.json, 'a\nb', { a: 1 }],
    [codecs.text, 'text("a")', 'b'],
    [codecs.bytes, Buffer.of(0, 255), Buffer.of(1)],
    [codecs.counter, 12_345_678n, 1n],
    [codecs.v8, new Map([['a, b', new Date(0)]]), 1],
    [custom, 'a\n', 'b'],
  ];
  for (const [codec, value, other] of cases) {
    const printed = await store(codec, value);
    await store(codec, other);
    t.strictSame(await set(printed), value, printed);
  }
  t.match(await store(codecs.v8, new Set([2n])), /^v8\(Set\(1\) \{ 2n \}, 0xff[0-9a-f]+\)$/);
  await t.rejects(set((await store(codecs.v8, 1)).replace('1', '2')), /does not match the bytes/);
});

t.test('a value that the codec of the entry cannot hold is refused, unless a flag names a codec', async (t) => {
  const cases: [Codec<unknown>, unknown][] = [
    [codecs.json, 1],
    [codecs.counter, 1n],
    [codecs.v8, 1],
    [custom, '1'],
  ];
  for (const [codec, value] of cases) {
    await store(codec, value);
    await t.rejects(set('hello'), /k has the codec \w+, .*nothing was written.*--codec text/);
    t.strictSame(await set('hello', { codec: codecs.text.tag }), 'hello');
  }
  await t.rejects(set('null', { json: true }), /null, which cannot be stored/);
  await t.rejects(set(String(2n ** 63n), { codec: codecs.counter.tag }), /at most 64 bits/);
});

t.test('plain words replace a JSON string, but a mistyped one does not', async (t) => {
  await store(codecs.json, 'hi');
  await t.rejects(set('"hello'), /k has the codec json/);
  t.equal(await set('hello'), 'hello');
});

t.test('a new entry is JSON or text, and mistyped JSON is refused', async (t) => {
  await raw.delete(key);
  for (const value of [false, 30, -1.5, { a: [1] }, []]) t.strictSame(await set(JSON.stringify(value)), value);
  for (const text of ['hello', '', '007', '1.10', '1e5', '1234567890123456789']) t.equal(await set(text), text);
  t.equal(await set('text("5")'), '5');
  t.equal(await set('5', { literal: true }), '5');
  t.strictSame(await set('bytes(0x61)'), Buffer.from('a'));
  t.strictSame(await set('YQ==', { base64: true }), Buffer.from('a'));
  for (const text of ['{a:1}', '[1,', 'null']) await t.rejects(set(text), /looks like JSON.*--codec text/);
  const large = '{"id":1234567890123456789}';
  t.equal(formatStoredValue(await resolveValue(raw, key, large, {})), large);
});

t.test('what kv get printed is never parsed as a text form', async (t) => {
  await raw.delete(key);
  t.strictSame(await set('bytes(0x00)', { literal: true }), 'bytes(0x00)');
  await store(codecs.text, 'bytes(0x00)');
  t.strictSame(await set('bytes(0x00)'), 'bytes(0x00)');
});

t.test('an existing string key that looks like a tuple keeps its meaning', async (t) => {
  const text = '["user",7]';
  const [string, tuple] = [Buffer.from(text), KeyCodec.whole.encode(['user', 7])];
  t.strictSame(await resolveKey(raw, text, {}), tuple);
  t.strictSame(await resolveKey(raw, text, { literal: true }), string);
  await kv.set(text, 1);
  t.strictSame(await resolveKey(raw, text, {}), string);
  await kv.set(['user', 7], 1);
  await t.rejects(resolveKey(raw, text, {}), /write text\(".+"\) or tuple\("user",7\)/);
  t.strictSame(await resolveKey(raw, 'tuple("user",7)', {}), tuple);
});

t.test('a user who may not read the entry is warned that its codec is not kept', async (t) => {
  t.capture(raw, 'getEntry', () => Promise.reject(new SkerryError('PERMISSION_DENIED', 'no grant')));
  const written = t.capture(process.stderr, 'write', () => true);
  t.equal(await set('hello'), 'hello');
  t.equal(await set('false', { json: true }), false);
  t.match(written.args().join(), /^warning: you may not read k, .* pass --codec\n$/);
});
