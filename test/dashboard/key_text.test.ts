import fc from 'fast-check';
import t from 'tap';
import { type KeyPart, KeyCodec } from '../../src/client/kv/key_codec.js';
import { keyText } from '../../src/dashboard/key_text.js';

const text = (key: Buffer, isHash = false): string => keyText({ hex: key.toString('hex'), isCut: false }, isHash);

t.test('shows keys as the tuples and strings that they encode', async (t) => {
  const { whole } = KeyCodec;
  t.equal(text(whole.encode('city/IS/5')), 'city/IS/5');
  const tuple = ['user', 7, -1.5, 12n, -300n, true, false, 'a\0b', Buffer.from('ab')];
  t.equal(text(whole.encode(tuple)), "['user', 7, -1.5, 12n, -300n, true, false, 'a\\x00b', 0x6162]");
  t.equal(text(Buffer.alloc(0)), 'first key');
});

t.test('shows a key that a split has cut at any byte', async (t) => {
  const part = fc.oneof<fc.Arbitrary<KeyPart>[]>(fc.string(), fc.double({ noNaN: true }), fc.bigInt(), fc.boolean());
  fc.assert(
    fc.property(fc.array(part, { minLength: 1, maxLength: 4 }), fc.nat(), (parts, cut) => {
      const key = KeyCodec.whole.encode(parts);
      return text(key.subarray(0, 1 + (cut % key.length))).startsWith('[');
    }),
  );
  t.equal(text(KeyCodec.whole.encode(['user', 7]).subarray(0, 4)), "['us…");
  t.equal(keyText({ hex: '6162', isCut: true }, false), 'ab…');
});

t.test('escapes characters that would affect the surrounding text', async (t) => {
  t.equal(text(Buffer.from('a\u202eb')), 'a\\xe2\\x80\\xaeb', 'this one would turn it round');
  t.equal(text(Buffer.from('a\nb')), 'a\\x0ab');
  t.equal(text(Buffer.of(0xff, 0x41, 0x5c)), '\\xffA\\x5c');
  t.equal(text(Buffer.from('<script>')), '<script>', 'markup is text like any other');
});

t.test('shows the boundaries of a hash keyspace as slots', async (t) => {
  t.equal(text(Buffer.alloc(0), true), 'slot 0');
  t.equal(text(Buffer.of(0x10, 0), true), 'slot 1024');
  t.equal(text(Buffer.from('100161', 'hex'), true), 'slot 1024, in it');
});
