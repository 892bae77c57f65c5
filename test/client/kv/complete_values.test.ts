import { deepStrictEqual, equal, ok } from 'node:assert/strict';
import { createSecretKey } from 'node:crypto';
import { EventEmitter } from 'node:events';
import { deserialize } from 'node:v8';
import { runInNewContext } from 'node:vm';
import t from 'tap';
import { z } from 'zod';
import { hasErrorCode } from '../../../src/client/errors.js';
import { type Codec, codecs } from '../../../src/client/kv/codecs.js';
import { ValueCodec } from '../../../src/client/kv/value_codec.js';
import { serializeValue } from '../../../src/frontends/deno_kv/kv/value_codec.js';
import { assertThrows } from '../../support/assertions.js';
import { createRandom } from '../../support/random.js';

/** A codec stores a value completely, or refuses it. */

const random = createRandom();
const pick = <T>(items: readonly T[]): T => items[random.int(0, items.length - 1)] as T;

class Money {
  readonly #cents = 1999;
  get cents(): number {
    return this.#cents;
  }
}
class List extends Array<number> {}
class Table extends Map<number, number> {}
class Failure extends Error {}

const viewClasses = [
  ...[Int8Array, Uint8Array, Uint8ClampedArray, Int16Array, Uint16Array, Int32Array, Uint32Array],
  ...[Float16Array, Float32Array, Float64Array, BigInt64Array, BigUint64Array, DataView],
] as readonly (new (buffer: ArrayBuffer, offset: number, length: number) => ArrayBufferView)[];
const views = viewClasses.map((type) => new type(new Uint8Array(4_096).fill(7).buffer, 8, 2));
const temporal = runInNewContext(`[
  Temporal.Instant.from('2027-02-01T10:00Z'), Temporal.ZonedDateTime.from('2027-02-01T10:00[Europe/Oslo]'),
  Temporal.PlainDate.from('2027-02-01'), Temporal.PlainTime.from('10:00'), Temporal.PlainDateTime.from('2027-02-01T10:00'),
  Temporal.PlainYearMonth.from('2027-02'), Temporal.PlainMonthDay.from('02-01'), Temporal.Duration.from('PT1H'),
]`) as unknown[];

const leaves: readonly unknown[] = [
  ...['', 'é😀', '\ud800', 0, -1.5, 2 ** 70, NaN, Infinity, true, null, undefined, 1n, 2n ** 64n, Symbol('a'), () => 1],
  ...[Object(1) as object, Object('ab') as object, Object(true) as object, Object(1n) as object],
  ...[new Date(0), Object.assign(new Date(0), { zone: 'UTC' }), /a/g, Object.assign(/a/g, { lastIndex: 1 })],
  ...[new Error('a'), new TypeError('a', { cause: new Money() }), new RangeError('a', { cause: 1 }), new Failure('a')],
  ...[Object.assign(new Error('a'), { code: 1 }), new AggregateError([1], 'a'), new DOMException('a', 'AbortError')],
  ...[new SuppressedError(1, 2), new WeakMap(), new WeakSet(), new WeakRef({}), Promise.resolve(1), [1].values()],
  ...[Buffer.from('ab'), new ArrayBuffer(2), new SharedArrayBuffer(2), ...views, ...temporal],
  ...[new URL('http://127.0.0.1/a'), new URLSearchParams('a=1'), new Headers({ a: '1' }), new FormData()],
  ...[new Blob(['a']), new File(['a'], 'a'), new Request('http://127.0.0.1/'), new Response('a'), new Event('a')],
  ...[new AbortController(), AbortSignal.abort(), new TextEncoder(), new TextDecoder(), new ReadableStream()],
  ...[new EventTarget(), new EventEmitter(), new DisposableStack(), createSecretKey('a', 'utf8'), Math, JSON],
  ...[new Intl.Locale('nb'), new Intl.NumberFormat('nb'), new Money(), List.of(1), new Table([[1, 2]])],
  ...[Object.assign([], { 1: 1 }), Object.assign([1], { total: 5 }), Object.assign(new Map(), { total: 5 })],
  ...[Object.create({ inherited: 1 }) as object, JSON.parse('{"__proto__":{"a":1}}') as object],
  { [Symbol('field')]: 1 },
];

function nest(value: unknown): unknown {
  return pick([
    () => ({ before: 1, value }),
    () => ['a', value],
    () => new Map([['a', value]]),
    () => new Map([[value, 'a']]),
    () => new Set([value]),
    () => ({ toJSON: () => ({ value }) }),
    () => new Error('a', { cause: value }),
  ])();
}

/** Strict equality also compares prototypes, so an instance never equals the plain object that is left of it. */
function toExpectedJson(value: unknown): unknown {
  const hasToJson = typeof value === 'object' && value !== null && 'toJSON' in value;
  const data = hasToJson ? (value.toJSON as () => unknown)() : value;
  if (typeof data !== 'object' || data === null) return data;
  const prototype: unknown = Object.getPrototypeOf(data);
  if (prototype !== Object.prototype && prototype !== Array.prototype) return data;
  if (Symbol.toStringTag in data) return data;
  const copy = Array.isArray(data) ? new Array<unknown>(data.length) : {};
  for (const name of Reflect.ownKeys(data)) {
    const field: unknown = Reflect.get(data, name);
    if (Array.isArray(data) ? name === 'length' : field === undefined) continue;
    Object.defineProperty(copy, name, { value: toExpectedJson(field), enumerable: true });
  }
  return copy;
}

for (const [name, codec] of Object.entries<Codec<unknown>>(codecs)) {
  t.test(`codecs.${name} reads a value of any class back equal, or refuses it`, async (t) => {
    const values = new ValueCodec(codec, null);
    let accepted = 0;
    for (let round = 0; round < leaves.length * 20; round++) {
      let value = leaves[round % leaves.length];
      for (let depth = round < leaves.length ? 0 : random.int(1, 3); depth > 0; depth--) value = nest(value);
      let stored;
      try {
        stored = values.encode(value);
      } catch (error) {
        ok(hasErrorCode(error, 'INVALID_ARGUMENT'));
        continue;
      }
      accepted++;
      const expected = codec === codecs.bytes ? Buffer.from(value as Uint8Array) : value;
      deepStrictEqual(values.decode(stored), codec === codecs.json ? toExpectedJson(value) : expected);
      ok(stored.value.length < 4_096 || stored.value.includes('Error'), 'no memory outside a view is stored');
    }
    t.ok(accepted > 0);
  });
}

t.test('the values that a codec can restore are accepted, also from another realm', async (t) => {
  const foreign: unknown = runInNewContext('({ list: [{ a: 1 }], date: new Date(0) })');
  const bare = Object.assign(Object.create(null) as object, { a: 1, b: undefined });
  t.equal(
    String(codecs.json.encode({ foreign, bare, at: temporal[0] })),
    '{"foreign":{"list":[{"a":1}],"date":"1970-01-01T00:00:00.000Z"},"bare":{"a":1},"at":"2027-02-01T10:00:00Z"}',
  );
  const cycle = new Map<unknown, unknown>([[foreign, [bare, views, /a/g, new TypeError('a'), new Set([1n])]]]);
  t.ok(codecs.v8.encode(cycle.set('self', cycle)));
  t.ok(codecs.bytes.encode(runInNewContext('new Uint8Array(1)') as Uint8Array));
});

t.test('a refusal names the path, the type and the remedy, but no data', async (t) => {
  const cycle: unknown[] = [];
  cycle.push({ cycle });
  const cases: [Codec<unknown>, unknown, RegExp][] = [
    [codecs.json, { a: [1, { 'b c': new Money() }] }, /: value\.a\[1\]\["b c"\] is an instance of Money, .*toJSON/],
    [codecs.json, { a: { toJSON: () => [undefined] } }, /: value\.a\[0\] is undefined or missing: .*null/],
    [codecs.json, { id: 1n }, /: value\.id is a bigint, .*codecs\.v8/],
    [codecs.json, cycle, /: value\[0\]\.cycle is a circular reference/],
    [codecs.json, { toJSON: () => null }, /: value is null in JSON/],
    [codecs.v8, { a: new Map([['secret', new Headers()]]) }, /: value\.a\[0\]\[1\] is an instance of Headers/],
    [codecs.v8, [Object.assign(new Error('secret'), { code: 1 })], /: value\[0\]\.code is a field of an instance/],
    [codecs.text, 'secret\ud800', /surrogate.*toWellFormed/],
    [codecs.counter, 5, /a number, not a bigint/],
  ];
  for (const [codec, value, message] of cases) {
    const encode = (): unknown => new ValueCodec(codec, null).encode(value);
    assertThrows(t, encode, { code: 'INVALID_ARGUMENT', message, details: { reason: 'CODEC' } });
    assertThrows(t, encode, { message: /^(?!.*secret)/ });
  }
});

t.test('a schema can read a value as an instance, and takes one whose public fields rebuild it', async (t) => {
  class User {
    readonly name: string;
    constructor(name: string) {
      this.name = name;
    }
  }
  for (const codec of [codecs.json, codecs.v8]) {
    const values = new ValueCodec(
      codec,
      z.object({ name: z.string() }).transform(({ name }) => new User(name)),
    );
    for (const input of [{ name: 'Ada' }, new User('Ada')]) {
      t.strictSame(values.withoutSchema.decode(values.encode(input)), { name: 'Ada' });
    }
    assertThrows(t, () => values.typed(z.any()).encode({ price: new Money() }), { message: /value\.price/ });
  }
});

t.test('the Deno KV adapter stores an instance as a plain object, and no memory outside a view', async (t) => {
  class Holder {
    readonly view: unknown;
    constructor(view: unknown) {
      this.view = view;
    }
  }
  for (const view of [...views, Buffer.from('hello')]) {
    const bytes = serializeValue(new Map([[1, new Error('a', { cause: [new Holder(view), view] })]]));
    const [holder, again] = (deserialize(bytes) as Map<1, Error>).get(1)?.cause as [Holder, ArrayBufferView];
    deepStrictEqual(holder, { view: Buffer.isBuffer(view) ? new Uint8Array(view) : view });
    equal(holder.view, again);
    t.equal(again.buffer.byteLength, view.byteLength);
  }
});
