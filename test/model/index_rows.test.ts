import { strictEqual } from 'node:assert';
import * as fc from 'fast-check';
import t from 'tap';
import { KeyCodec, type KeyPart } from '../../src/client/kv/key_codec.js';
import { encodeKey, inRange, partitioningHash, partitioningRange } from '../../src/model/encoded_key.js';
import { findIndexSpan, isIndexRow, mustHideIndexRows } from '../../src/model/index_rows.js';

const { whole } = KeyCodec;
const text = fc.array(fc.constantFrom('#indexes', 'a', 'é', '\0', '\x01', '\x02'), { maxLength: 4 });
const part: fc.Arbitrary<KeyPart> = fc.oneof(
  text.map((pieces) => pieces.join('')),
  text.map((pieces) => Buffer.from(pieces.join(''))),
  fc.double({ noNaN: true }),
  fc.bigInt(),
  // Its bytes look like the end of a part with the suffix, and the start of another.
  fc.constant(BigInt(`0x${Buffer.from('\x02#indexes\0\x01\x05').toString('hex')}`)),
  fc.boolean(),
);
const hasSuffix = (one: KeyPart): boolean => typeof one === 'string' && one.endsWith('#indexes');

t.test('the encoded key tells whether a string part other than the last has the suffix', async (t) => {
  const property = fc.property(fc.array(part, { minLength: 1, maxLength: 4 }), (parts) => {
    const key = whole.encode(parts);
    const expected = parts.slice(0, -1).some(hasSuffix);
    strictEqual(isIndexRow(key), expected);
    strictEqual(mustHideIndexRows(whole.encodePrefix(parts)), !parts.some(hasSuffix));
    for (const partitioning of [partitioningRange, partitioningHash]) {
      const encoded = encodeKey(partitioning, key);
      const span = findIndexSpan(partitioning, encoded);
      strictEqual(span !== null && inRange(encoded, span.startKey, span.endKey), expected);
    }
  });
  await fc.assert(property, { numRuns: 2_000, seed: 147 });
  t.notOk(isIndexRow(whole.encode('\x02a#indexes\0\x01\x05')), 'a string key is no tuple');
  t.notOk(isIndexRow(whole.locks.encode(['a#indexes', 1])), 'nor is the name of a lock');
  t.notOk(mustHideIndexRows(whole.at(['t']).encodePrefix('a#indexes')), 'the string prefix of a view names the part');
});
