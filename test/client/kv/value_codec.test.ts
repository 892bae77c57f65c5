import { inspect } from 'node:util';
import t from 'tap';
import { z } from 'zod';
import { SkerryError } from '../../../src/client/errors.js';
import { codecs, type Codec } from '../../../src/client/kv/codecs.js';
import { type Schema, ValueCodec } from '../../../src/client/kv/value_codec.js';
import { schemaIssueLimits } from '../../../src/client/limits.js';
import { assertMatch } from '../../support/assertions.js';

const byJson = new ValueCodec(codecs.json, null);

function errorOf(run: () => unknown): SkerryError {
  try {
    run();
  } catch (error) {
    if (error instanceof SkerryError) return error;
    throw error;
  }
  throw new Error('it was expected to fail');
}

t.test('each codec has the tag from the row format, and round-trips its values', async (t) => {
  const now = new Date();
  const cases: readonly (readonly [Codec<unknown>, number, unknown])[] = [
    [codecs.bytes, 0, Buffer.from([0, 255])],
    [codecs.json, 1, { name: 'Ada', born: [1815, 12, 10], died: null }],
    [codecs.text, 2, 'é\0😀'],
    [codecs.v8, 3, new Map<unknown, unknown>([[now, 1n]])],
    [codecs.counter, 4, -(2n ** 63n)],
  ];
  for (const [codec, tag, value] of cases) {
    const values = new ValueCodec(codec, null);
    const stored = values.encode(value);
    t.equal(stored.tag, tag);
    t.strictSame(values.decode(stored), value);
    t.strictSame(byJson.decode(stored), value, 'a client with another codec decodes by the tag');
  }
  t.strictSame(codecs.counter.encode(258n), Buffer.from([0, 0, 0, 0, 0, 0, 1, 2]));
});

t.test('a custom codec has its own tag, which is reported if the codec is missing', async (t) => {
  const hex: Codec<string> = {
    tag: 16,
    encode: (value) => Buffer.from(value, 'hex'),
    decode: (stored) => stored.toString('hex'),
  };
  const values = new ValueCodec(hex, null);
  t.equal(values.decode(values.encode('00ff')), '00ff');
  assertMatch(
    t,
    errorOf(() => byJson.decode(values.encode('00ff'))),
    { code: 'UNREADABLE', details: { tag: 16 } },
  );
  for (const tag of [-1, 5, 15, 16.5, 256]) {
    assertMatch(
      t,
      errorOf(() => byJson.typed({ ...hex, tag })),
      { details: { field: 'codec', reason: 'OUT_OF_RANGE' } },
    );
  }
});

t.test('the name of a codec is rejected with the remedy', async (t) => {
  const name = 'json' as unknown as Codec<unknown>;
  for (const use of [() => new ValueCodec(name, null), () => byJson.typed(name)]) {
    assertMatch(t, errorOf(use), { code: 'INVALID_ARGUMENT', message: /such as codecs\.json/ });
  }
});

t.test('a value that cannot be stored is rejected before it is sent', async (t) => {
  for (const value of [null, undefined])
    t.equal(errorOf(() => byJson.encode(value)).details['reason'], 'VALUE_MISSING');
  const refused: readonly (readonly [Codec<unknown>, unknown])[] = [
    [codecs.json, 1n],
    [codecs.json, () => 1],
    [codecs.json, Buffer.from('bytes')],
    [codecs.json, new Map()],
    [codecs.json, new ArrayBuffer(1)],
    [codecs.json, NaN],
    [codecs.json, new Date(NaN)],
    [codecs.json, { tags: new Set(['a']) }],
    [codecs.json, [{ logo: Buffer.from('bytes') }]],
    [codecs.json, { sum: { of: -Infinity } }],
    [codecs.bytes, 'text'],
    [codecs.text, 7],
    [codecs.counter, 2n ** 63n],
    [codecs.v8, () => 1],
  ];
  for (const [codec, value] of refused) {
    assertMatch(
      t,
      errorOf(() => new ValueCodec(codec, null).encode(value)),
      {
        code: 'INVALID_ARGUMENT',
        details: { reason: 'CODEC' },
      },
    );
  }
  t.equal(errorOf(() => byJson.decode({ tag: 1, value: Buffer.from('{') })).code, 'UNREADABLE');
  const own = Object.assign(new Map([['a', 1]]), { toJSON: () => ({ a: 1 }) });
  t.strictSame(
    byJson.decode(byJson.encode({ own })),
    { own: { a: 1 } },
    'a value with toJSON() controls its own encoding',
  );
});

t.test('a schema validates each value on write and on read', async (t) => {
  const users = byJson.typed(z.object({ name: z.string(), since: z.coerce.date() }));
  const ada = { name: 'Ada', since: new Date(0) };
  const stored = users.encode({ ...ada, unknown: 'dropped' });
  t.strictSame(users.decode(stored), ada, 'the date is a date again');
  t.strictSame(byJson.decode(stored), { name: 'Ada', since: '1970-01-01T00:00:00.000Z' });
  const refused = errorOf(() => users.encode({ name: 7, since: 0 }));
  assertMatch(t, refused, { code: 'INVALID_ARGUMENT', message: /name: /, details: { reason: 'SCHEMA' } });
  assertMatch(
    t,
    errorOf(() => users.decode(byJson.encode({ name: 7 }))),
    { code: 'UNREADABLE', message: /name: .*; since: / },
  );
  const slow = byJson.typed(z.string().refine(async () => Promise.resolve(true)));
  t.equal(errorOf(() => slow.encode('x')).details['reason'], 'ASYNCHRONOUS');
});

/** Returns the errors of a write and of a read of the value. */
function errorsOf(schema: Schema<unknown>, value: unknown): SkerryError[] {
  const typed = byJson.typed(schema);
  return [errorOf(() => typed.encode(value)), errorOf(() => typed.decode(byJson.encode(value)))];
}

t.test('the error of a schema has only the messages and paths of its issues', async (t) => {
  const validate = (input: unknown) => {
    // The key of a Map can be any value.
    const path = [{ input, key: 'tags' }, 3, { input, key: [JSON.stringify(input)] as unknown as string }];
    const issues = [
      { input, message: 'expected a number', path },
      { input, message: 'too old' },
    ];
    return { issues };
  };
  for (const error of errorsOf({ '~standard': { version: 1, validate } }, { password: 'hunter2' })) {
    t.equal(error.message, 'the value does not match the schema: tags.3.?: expected a number; too old');
    t.strictSame(error.details['issues'], [
      { message: 'expected a number', path: [{ key: 'tags' }, 3, { key: '?' }] },
      { message: 'too old' },
    ]);
    t.notMatch(inspect(error, { depth: null }), /hunter2/);
  }
});

t.test('the error of a schema limits the number of issues, and their messages and paths', async (t) => {
  for (const error of errorsOf(z.array(z.string()), Array<number>(1_000).fill(1))) {
    t.match(error.message, /; 9: [^;]*; and 990 more$/);
    t.equal((error.details['issues'] as unknown[]).length, schemaIssueLimits.issues);
  }
  const long = 'x'.repeat(10_000);
  const validate = () => ({ issues: [{ message: long, path: Array<string>(1_000).fill(long) }] });
  const { messageLength, pathDepth, keyLength } = schemaIssueLimits;
  const path = [...Array<string>(pathDepth).fill(`${long.slice(0, keyLength)}...`), '...'];
  for (const error of errorsOf({ '~standard': { version: 1, validate } }, 1)) {
    t.strictSame(error.details['issues'], [{ message: `${long.slice(0, messageLength)}...`, path }]);
    t.ok(error.message.length < 2_000);
  }
});
