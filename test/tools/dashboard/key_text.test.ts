import t from 'tap';
import { codecTags } from '../../../src/model/text_form/values.js';
import { KeyCodec } from '../../../src/client/kv/key_codec.js';
import { prefixOf } from '../../../src/tools/dashboard/key_input.js';
import { keyText, valueText } from '../../../src/tools/dashboard/key_text.js';

const text = (key: Buffer, isHash = false): string => keyText({ hex: key.toString('hex'), isCut: false }, isHash);

t.test('the search field finds every key that the table shows', async (t) => {
  for (const key of ['user/7', ' a ', '0xabcdef', '[7]', [7], ['order', 8n, Buffer.of(0)], Buffer.of(1)]) {
    const encoded = KeyCodec.whole.encode(key);
    t.equal(prefixOf(` ${text(encoded)}\t`), encoded.toString('hex'), text(encoded));
  }
  t.equal(text(Buffer.alloc(0)), 'first key');
});

t.test('marks a key or value that was cut, even within a character', async (t) => {
  const cut = (whole: string): { hex: string; isCut: true } => ({
    hex: Buffer.from(whole).subarray(0, -1).toString('hex'),
    isCut: true,
  });
  t.equal(keyText(cut('abc'), false), 'ab…');
  t.equal(keyText(cut('ab€'), false), 'ab…');
  t.equal(valueText(cut('{"a":"€'), codecTags.json), '{"a":"…');
  t.equal(valueText({ hex: '0000000000000005', isCut: false }, codecTags.counter), '5');
});

t.test('shows the boundaries of a hash keyspace as slots', async (t) => {
  t.equal(text(Buffer.alloc(0), true), 'slot 0');
  t.equal(text(Buffer.of(0x10, 0), true), 'slot 1024');
  t.equal(text(Buffer.from('100161', 'hex'), true), 'slot 1024, in it');
});
