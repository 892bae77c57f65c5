import t from 'tap';
import { assertRejects, assertThrows, findMismatches } from './assertions.js';

t.test('a pattern rejects the values that t.match() accepts by mistake', async (t) => {
  for (const [found, pattern] of [
    [{ rows: [1] }, { rows: [] }],
    [{ fields: { a: 1 } }, { fields: {} }],
    [{ code: 'NOT_FOUND_X' }, { code: 'NOT_FOUND' }],
    [{ count: '1' }, { count: 1 }],
    [{ count: 0 }, { count: '' }],
    [{}, { value: null }],
    [undefined, /undefined/],
    [NaN, Number],
    [new Error('a'), RangeError],
    [Buffer.from('ab'), Buffer.from('a')],
  ]) {
    t.equal(findMismatches(found, pattern).length, 1);
  }
});

t.test('a pattern ignores the fields that it does not name', async (t) => {
  const found = { rows: [{ key: 'a', revision: 7 }], error: new RangeError('too large'), more: true };
  t.strictSame(findMismatches(found, { rows: [{ key: /^a/, revision: Number }], error: /large/ }), []);
  t.strictSame(findMismatches(found, { rows: [{ key: 'b' }] }), ["value.rows[0].key is 'a', but should be 'b'"]);
});

t.test('a call fails its assertion if it succeeds or has another error', async (t) => {
  const verdicts: boolean[] = [];
  const pass = (): boolean => verdicts.push(true) > 0;
  const fail = (): boolean => verdicts.push(false) < 0;
  const recorder = { pass, fail, currentAssert: undefined, waitOn: t.waitOn.bind(t) };
  for (const text of ['{', '1', 'null']) {
    const run = (): string => (JSON.parse(text) as number).toString();
    assertThrows(recorder, run, SyntaxError);
    await assertRejects(recorder, async () => run(), SyntaxError);
  }
  t.strictSame(verdicts, [true, true, false, false, false, false]);
});
