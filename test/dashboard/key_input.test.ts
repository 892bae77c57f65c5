import fc from 'fast-check';
import t from 'tap';
import { KeyCodec } from '../../src/client/kv/key_codec.js';
import { prefixOf } from '../../src/dashboard/key_input.js';

t.test('encodes search input as the client encodes keys', async (t) => {
  const encoded = (key: Parameters<KeyCodec['encode']>[0]): string => KeyCodec.whole.encode(key).toString('hex');
  const part = fc.oneof(
    fc.string({ unit: 'binary' }),
    fc.double({ noNaN: true, noDefaultInfinity: true }),
    fc.boolean(),
  );
  fc.assert(
    fc.property(fc.array(part, { minLength: 1, maxLength: 4 }), (parts) => {
      return prefixOf(JSON.stringify(parts)) === encoded(parts);
    }),
  );
  for (const text of ['user/7', '[', '[]', '7', 'true', '"a"', '0x', '0xabc', '[null]', '[[1]]', 'é'])
    t.equal(prefixOf(text), encoded(text), text);
  t.equal(prefixOf('0xF801'), 'f801');
});
