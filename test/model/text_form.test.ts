import * as fc from 'fast-check';
import t from 'tap';
import { formatKey, parseKey, parseKeyPrefix } from '../../src/model/text_form/keys.js';
import { isPrintable } from '../../src/model/text_form/literals.js';
import { codecTags, formatValue, parseValue } from '../../src/model/text_form/values.js';
import { codecs } from '../../src/client/kv/codecs.js';
import { type Key, KeyCodec, type KeyPart } from '../../src/client/kv/key_codec.js';

const encode = (key: Key): Buffer => KeyCodec.whole.encode(key);
const fragments = ['[', ']', '"', "'", '\\', ',', ' ', '7', '...', 'text(', 'raw(', 'v8(', ')', '0x00', '\0', '\n'];
const text = fc.oneof(fc.string({ unit: 'binary' }), fc.string({ unit: fc.constantFrom(...fragments) }));
const part = fc.oneof<fc.Arbitrary<KeyPart>[]>(
  text,
  fc.double({ noNaN: true }),
  fc.bigInt(),
  fc.boolean(),
  fc.uint8Array(),
);
const tuple = fc.array(part, { minLength: 1, maxLength: 4 });
const runs = { numRuns: 300 };

t.test('formats each kind of key', async (t) => {
  const cases: [Key, string][] = [
    ['city/IS/Reykjavík 1', 'city/IS/Reykjavík 1'],
    ['0xabcdef', '0xabcdef'],
    ['a\u202eb\n', 'text("a\\u202eb\\n")'],
    ['["user", 7]', 'text("[\\"user\\", 7]")'],
    [' a', 'text(" a")'],
    [Buffer.from('ab'), 'bytes(0x6162)'],
    [['user', 7, -1.5, -300n, true, 'a\0', Buffer.from('ab')], '["user", 7, -1.5, -300n, true, "a\\u0000", 0x6162]'],
  ];
  for (const [key, expected] of cases) t.equal(formatKey(encode(key)), expected);
  t.equal(formatKey(Buffer.of(0xff, 0)), 'raw(0xff00)');
  const cut = (length: number): string => formatKey(encode(['user', 7]).subarray(0, length));
  t.strictSame([1, 4, 8, 10].map(cut), ['[...]', '["us"...]', '["user", ...]', '["user", ...0x03c0]']);
});

t.test('every key is one printable line that parses to the same bytes', async () => {
  const cutTuple = fc.tuple(tuple, fc.nat(40)).map(([parts, length]) => encode(parts).subarray(0, length));
  const garbledTuple = fc.uint8Array({ max: 7 }).map((bytes) => Buffer.from([0xf9, ...bytes]));
  const key = fc.oneof(text.map(encode), tuple.map(encode), fc.uint8Array(), cutTuple, garbledTuple);
  const survives = (bytes: Uint8Array): boolean =>
    isPrintable(formatKey(bytes)) && Buffer.from(bytes).equals(parseKey(formatKey(bytes)));
  await fc.assert(fc.property(key, survives), runs);
  await fc.assert(
    fc.property(tuple, (parts) => /^\[.*[^.]\]$/.test(formatKey(encode(parts)))),
    runs,
  );
});

t.test('accepts tuples as JSON and JavaScript write them, and treats other text as a string', async (t) => {
  for (const typed of ['["user",7]', "[ 'user', 7.0 ]", 'tuple("user", 7)']) {
    t.strictSame(Buffer.from(parseKey(typed)), encode(['user', 7]), typed);
  }
  t.strictSame(Buffer.from(parseKey(`['it\\'s "x"']`)), encode([`it's "x"`]));
  const strings = [
    '[',
    '[]',
    '[user]',
    '[007]',
    '[null]',
    '[[1]]',
    '[1,]',
    '[1 2]',
    '"a"',
    '0xf8',
    'text(a)',
    'raw(0x0)',
  ];
  for (const typed of strings) t.strictSame(Buffer.from(parseKey(typed)), encode(typed), typed);
});

t.test('a prefix selects what it selects in the client', async (t) => {
  for (const prefix of ['user/', ['user'], ['user', 7], Buffer.of(1)]) {
    t.strictSame(Buffer.from(parseKeyPrefix(formatKey(encode(prefix)))), KeyCodec.whole.encodeRange({ prefix }).prefix);
  }
});

t.test('formats the values of each codec', async (t) => {
  t.strictSame(codecTags, Object.fromEntries(Object.entries(codecs).map(([name, { tag }]) => [name, tag])));
  const cases: [Uint8Array, number, string][] = [
    [Buffer.from('grüße 👩‍🚀'), codecTags.bytes, 'grüße 👩‍🚀'],
    [Buffer.of(0, 255), codecTags.bytes, 'bytes(0x00ff)'],
    [Buffer.from('a\tb'), codecTags.text, 'text("a\\tb")'],
    [Buffer.from('{\n"a":"\u202e"}'), codecTags.json, '{ "a":"\\u202e"}'],
    [Buffer.from('{'), codecTags.json, 'codec(1, "{")'],
    [codecs.counter.encode(-5n), codecTags.counter, '-5'],
    [Buffer.of(1), codecTags.counter, 'codec(4, 0x01)'],
    [Buffer.of(255, 15), codecTags.v8, 'v8(0xff0f)'],
    [Buffer.from('a'), 16, 'codec(16, "a")'],
  ];
  for (const [value, tag, expected] of cases) t.equal(formatValue(value, tag), expected);
});

t.test('every value is one printable line that parses to the same bytes', async () => {
  const value = fc.oneof(
    fc.uint8Array(),
    text.map((one) => Buffer.from(one)),
  );
  const survives = (bytes: Uint8Array, tag: number): boolean => {
    const shown = formatValue(bytes, tag);
    const parsed = parseValue(shown);
    return isPrintable(shown) && Buffer.from(bytes).equals(parsed.bytes) && (parsed.tag ?? tag) === tag;
  };
  await fc.assert(
    fc.property(value, fc.constantFrom(codecTags.bytes, codecTags.text, codecTags.v8, 200), survives),
    runs,
  );
});
