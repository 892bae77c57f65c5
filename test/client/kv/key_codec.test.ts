import { deepStrictEqual } from 'node:assert/strict';
import * as fc from 'fast-check';
import t from 'tap';
import { keyBytesMax } from '../../../src/base/limits.js';
import { SkerryError } from '../../../src/client/errors.js';
import { KeyCodec, type Key, type KeyPart } from '../../../src/client/kv/key_codec.js';

const text = fc.string({ unit: 'binary', maxLength: 12 });
const bytes = fc.uint8Array({ maxLength: 12 }).map((part) => Buffer.from(part));
const number = fc.oneof(fc.double({ noNaN: true }), fc.integer(), fc.constantFrom(0, 1.5, 2, Infinity, -Infinity));
const bigint = fc.oneof(fc.bigInt(), fc.bigInt({ min: -300n, max: 300n }), fc.constantFrom(-(2n ** 64n), 2n ** 1000n));
const part: fc.Arbitrary<KeyPart> = fc.oneof(text, bytes, number, bigint, fc.boolean());
const tuple = fc.array(part, { minLength: 1, maxLength: 4 });
const key: fc.Arbitrary<Key> = fc.oneof(
  text.filter((it) => it !== ''),
  bytes,
  tuple,
);

/** The documented sort order of the types. */
const ranks: readonly unknown[] = ['object', 'string', 'number', 'bigint', 'boolean'];

function compareParts(a: KeyPart, b: KeyPart): number {
  if (typeof a !== typeof b) return ranks.indexOf(typeof a) - ranks.indexOf(typeof b);
  if (typeof a === 'object' && typeof b === 'object') return Buffer.compare(a, b);
  if (typeof a === 'string' && typeof b === 'string') return Buffer.from(a).compare(Buffer.from(b));
  const [x, y] = [a, b] as [number, number];
  return x < y ? -1 : x > y ? 1 : 0;
}

function compareTuples(a: readonly KeyPart[], b: readonly KeyPart[]): number {
  for (const [i, part] of a.entries()) {
    const other = b[i];
    if (other === undefined) return 1;
    const order = compareParts(part, other);
    if (order !== 0) return order;
  }
  return a.length - b.length;
}

const { whole } = KeyCodec;

t.test('a prefix covers its entries, its locks and their wait queues', async (t) => {
  const reaches = (prefix: string | readonly KeyPart[], encoded: Buffer): boolean =>
    KeyCodec.grantPrefixes(prefix).some((one) => encoded.subarray(0, one.length).equals(one));
  const web = whole.at(['web']);
  const keys: readonly [string | readonly KeyPart[], Buffer, boolean][] = [
    ['web/', whole.encode('web/1'), true],
    ['web/', whole.locks.encode('web/1'), true],
    ['web/', whole.waitQueue('web/1').encode('place'), true],
    ['web/', whole.encode('web'), false],
    ['web/', whole.locks.encode('web'), false],
    ['web/', whole.waitQueue('web').encode('place'), false],
    ['web/', whole.queuePrefix('web/mail'), true],
    ['web/', whole.queuePrefix('web'), false],
    [['web'], web.queuePrefix('mail'), true],
    [['web'], whole.queuePrefix(['web2', 'mail']), false],
    [['web'], web.encode([1]), true],
    [['web'], web.locks.encode('lock'), true],
    [['web'], web.waitQueue('lock').encode('place'), true],
    [['web'], whole.locks.encode(['web', 1]), true],
    [['web'], whole.waitQueue(['web', 1]).encode('place'), true],
    [['web'], whole.encode(['web2', 1]), false],
    [['web'], whole.encode('web/1'), false],
  ];
  for (const [prefix, encoded, expected] of keys) t.equal(reaches(prefix, encoded), expected, encoded.toString('hex'));
  t.strictSame(
    KeyCodec.grantPrefixes(['web', 7]).map((one) => KeyCodec.decodeGrantPrefix(one)),
    [['web', 7], null, null, null, null],
  );
});
/** Keys do not distinguish -0 from 0. */
const plain = (key: Key): Key =>
  typeof key === 'string' || key instanceof Uint8Array ? key : key.map((it) => (it === 0 ? 0 : it));

function reasonOf(run: () => unknown): unknown {
  try {
    run();
  } catch (error) {
    if (error instanceof SkerryError) return error.details['reason'] ?? error.code;
    throw error;
  }
  return null;
}

t.test('keys round-trip, also in a subspace', async () => {
  await fc.assert(
    fc.property(key, fc.array(part, { maxLength: 2 }), tuple, (key, prefix, below) => {
      deepStrictEqual(whole.decode(whole.encode(key)), plain(key));
      const subspace = whole.at(prefix);
      deepStrictEqual(subspace.decode(subspace.encode(below)), plain(below));
      deepStrictEqual(subspace.encode(below), whole.encode([...prefix, ...below]), 'a subspace is a part of the whole');
      deepStrictEqual(subspace.at(below).encode(prefix.concat(1)), whole.encode([...prefix, ...below, ...prefix, 1]));
    }),
  );
});

t.test('tuples sort by their parts, after strings and bytes', async (t) => {
  await fc.assert(
    fc.property(tuple, tuple, fc.nat(3), text, bytes, (a, b, common, text, bytes) => {
      const other = [...a.slice(0, common), ...b];
      const order = Math.sign(whole.encode(a).compare(whole.encode(other)));
      if (order !== Math.sign(compareTuples(a, other))) throw new Error(`order ${order}`);
      if (whole.encode(text).compare(whole.encode(bytes)) !== -1) throw new Error('a string after bytes');
      if (whole.encode(bytes).compare(whole.encode(a)) !== -1) throw new Error('bytes after a tuple');
    }),
    { numRuns: 2_000 },
  );
  const sorted = [
    ['a'],
    ['a', 'b'],
    ['a\0'],
    ['b'],
    ['é'],
    ['\ufffd'],
    ['😀'],
    [-2],
    [1],
    [1.5],
    [2],
    [10],
    [-1n],
    [2n],
  ];
  t.strictSame(
    [...sorted].reverse().sort((a, b) => whole.encode(a).compare(whole.encode(b))),
    sorted,
  );
});

t.test('a tuple prefix matches exactly the longer tuples that begin with its parts', async (t) => {
  const has = (codec: KeyCodec, prefix: Key, key: Key): boolean => {
    const bytes = codec.encodeRange({ prefix }).prefix;
    return codec.encode(key).subarray(0, bytes.length).equals(bytes);
  };
  await fc.assert(
    fc.property(tuple, tuple, (prefix, key) => {
      if (!has(whole, prefix, [...prefix, ...key])) throw new Error('a longer tuple is missing');
      const begins = key.length > prefix.length && compareTuples(key.slice(0, prefix.length), prefix) === 0;
      if (has(whole, prefix, key) !== begins) throw new Error('a stranger');
    }),
  );
  t.equal(has(whole, ['user'], ['user']), false);
  t.equal(has(whole, ['user'], ['users', 1]), false);
  t.equal(has(whole, [], ['user']), true, 'all tuples');
  t.equal(has(whole, [], 'user'), false);
  t.equal(has(whole, 'us', 'us'), true);
  t.equal(has(whole, 'us', 'user'), true);
  t.equal(has(whole.at(['x']), 'us', 'user'), true, 'a string is the beginning of a part in a subspace');
  t.equal(has(whole.at(['x']), ['us'], ['user', 1]), false);
});

t.test('the three kinds of key are distinct, and strings are stored as plain UTF-8', async (t) => {
  t.strictSame(whole.encode('greeting'), Buffer.from('greeting'));
  const kinds = ['a', Buffer.from('a'), ['a'], [Buffer.from('a')]].map((key) => whole.encode(key).toString('hex'));
  t.strictSame(kinds, ['61', 'f861', 'f9026100', 'f9016100']);
  t.strictSame(whole.encode(['a', -0]), whole.encode(['a', 0]));
  const users = whole.at(['users']);
  t.strictSame(users.encode('ada'), users.encode(['ada']), 'in a subspace every key is a tuple');
});

t.test('an invalid key is rejected with a reason', async (t) => {
  const rejections: readonly (readonly [unknown, string])[] = [
    [[], 'KEY_EMPTY'],
    [[NaN], 'OUT_OF_RANGE'],
    [[2n ** 1016n], 'OUT_OF_RANGE'],
    [7, 'WRONG_TYPE'],
    [null, 'WRONG_TYPE'],
    [[null], 'WRONG_TYPE'],
    [[['nested']], 'WRONG_TYPE'],
    ['\ud800', 'NOT_UNICODE'],
    [['\ud800'], 'NOT_UNICODE'],
    [['\0\ud800'], 'NOT_UNICODE'],
    [['x'.repeat(keyBytesMax - 2)], 'KEY_TOO_LARGE'],
    [[Buffer.alloc(keyBytesMax / 2)], 'KEY_TOO_LARGE'],
    [Array.from({ length: keyBytesMax }, () => 2n ** 1015n), 'KEY_TOO_LARGE'],
    [Array.from({ length: keyBytesMax }, () => 1), 'KEY_TOO_LARGE'],
  ];
  for (const [key, reason] of rejections)
    t.equal(
      reasonOf(() => whole.encode(key as Key)),
      reason,
    );
  t.equal(
    reasonOf(() => whole.encodeRange({ prefix: '' })),
    'KEY_EMPTY',
  );
  const longest = ['x'.repeat(keyBytesMax - 3)];
  t.equal(whole.encode(longest).length, keyBytesMax);
});

t.test('a key in a foreign encoding is rejected, whatever its bytes', async (t) => {
  await fc.assert(
    fc.property(fc.uint8Array({ minLength: 1 }), fc.boolean(), (bytes, asTuple) => {
      const key = Buffer.from(asTuple ? [0xf9, ...bytes] : bytes);
      const reason = reasonOf(() => whole.decode(key));
      if (reason !== null && reason !== 'UNREADABLE') throw new Error('it was expected to be refused as unreadable');
    }),
  );
  for (const hex of ['ff', 'f9', 'f90261', 'f9026100ff', 'f902ff00', 'f903', 'f90482', 'f90482ff', 'f907', 'f90502']) {
    t.equal(
      reasonOf(() => whole.decode(Buffer.from(hex, 'hex'))),
      'UNREADABLE',
      hex,
    );
  }
});
