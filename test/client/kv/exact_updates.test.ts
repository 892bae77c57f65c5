import { equal } from 'node:assert/strict';
import { runInThisContext } from 'node:vm';
import t from 'tap';
import { z } from 'zod';
import { type Codec, codecs } from '../../../src/client/kv/codecs.js';
import { type EncodedValue, type Schema, ValueCodec } from '../../../src/client/kv/value_codec.js';
import { assertThrows } from '../../support/assertions.js';
import { createRandom } from '../../support/random.js';

/** An update changes exactly what its callback has changed. */

const random = createRandom();
const pick = <T>(items: readonly T[]): T => items[random.int(0, items.length - 1)] as T;
const { rawJSON } = JSON as unknown as { rawJSON: (text: string) => unknown };

function update(values: ValueCodec, stored: EncodedValue, change: (old: never) => unknown): EncodedValue {
  const old = values.decode(stored, true);
  return values.beginUpdate(stored, old)(change(old as never));
}

function updateJson(json: string, change: (old: never) => unknown, schema: Schema<unknown> | null = null): string {
  return String(update(new ValueCodec(codecs.json, schema), { tag: 1, value: Buffer.from(json) }, change).value);
}

/** These ids are the same double. */
const [a, b, c] = ['1234567890123456789', '1234567890123456790', '1234567890123456791'];
const numbers = [a, b, c, `-${a}`, '9007199254740993', `1${'0'.repeat(25)}`, '0.12345678901234567890123', '1e-400'];
numbers.push('0.10000000000000001', '0.1', '2.0', '2', '-0', '1E5', '0.0000001', '1.50', '0.30000000000000004');

interface Item {
  id: unknown;
  rank: number;
  on: boolean;
}
interface Order {
  id: unknown;
  count: number;
  items: Item[];
}

const OrderSchema = z.object({
  id: z.number(),
  count: z.number(),
  items: z.array(z.object({ id: z.number(), rank: z.number(), on: z.boolean() })),
});

/** The expected result is that of the same callback on a value whose numbers are raw text. */
const changes: readonly ((old: Order) => Order)[] = [
  (old) => old,
  (old) => ({ ...old, count: old.count + 1 }),
  (old) => ({ ...old, items: old.items.toReversed() }),
  (old) => ({ ...old, items: old.items.filter(({ on }) => on) }),
  (old) => ({ ...old, items: [{ id: 99, rank: 99, on: true }, ...old.items] }),
  (old) => ({ ...old, items: old.items.toSorted((one, other) => one.rank - other.rank) }),
  (old) => {
    for (const item of old.items.reverse()) item.on = !item.on;
    return old;
  },
];

t.test('an update leaves all other fields as they were stored, with and without a schema', async (t) => {
  const createUnknown = (depth: number): unknown =>
    depth === 0
      ? rawJSON(pick([...numbers, 'null', `" ${a},"`]))
      : pick([(one: unknown[]) => one, (one: unknown[]) => ({ x: one[0], y: one[1] })])(
          [1, 2].map(() => createUnknown(random.int(0, depth - 1))),
        );
  for (let round = 0; round < 2_000; round++) {
    const items = Array.from({ length: random.int(0, 4) }, () => ({
      ...{ id: rawJSON(pick(numbers)), rank: random.int(3, 4), on: random.chance(0.5) },
      unknown: createUnknown(1),
    }));
    const order = { id: rawJSON(pick(numbers)), count: 5, items, unknown: createUnknown(3) };
    const json = JSON.stringify(order);
    const change = pick(changes);
    const results = [updateJson(json, change), updateJson(json, change, OrderSchema)];
    const expected = JSON.stringify(change(order));
    for (const result of results) equal(result, expected, `${String(change)} of ${json}: ${result}`);
  }
  t.pass();
});

t.test('the text of a number follows it into copies and through arrays', async (t) => {
  type Ids = { ids: number[] };
  const toggle = (old: Item[]): Item[] => old.map((item) => ({ ...item, on: !item.on }));
  const cases: [string, (old: never) => unknown, string][] = [
    [`{"id":${a}}`, ({ id }: Item) => ({ seen: [{ by: id }] }), `{"seen":[{"by":${a}}]}`],
    [`{"id":${a}}`, () => ({ id: 5 }), '{"id":5}'],
    [`{"id":${a}}`, () => ({ id: rawJSON(b) }), `{"id":${b}}`],
    [` ${a} `, (old: number) => [old], `[${a}]`],
    [`{"ids":[${a},2.0,7]}`, ({ ids }: Ids) => ({ ids: ids.toReversed() }), `{"ids":[7,2.0,${a}]}`],
    [`{"ids":[${a},7,${b}]}`, ({ ids }: Ids) => ({ ids: [1, ...ids.filter((id) => id > 7)] }), `{"ids":[1,${a},${b}]}`],
    [`[{"id":${a},"on":true},{"id":${b},"on":false}]`, toggle, `[{"id":${a},"on":false},{"id":${b},"on":true}]`],
    ['[{"id":1.0,"on":true}]', toggle, '[{"id":1.0,"on":false}]'],
    [`[{"id":${a}},{"id":${b}}]`, (old: Item[]) => [...structuredClone(old), 1], `[{"id":${a}},{"id":${b}},1]`],
    [
      `{"x":{"id":${a}},"y":{"id":${b}}}`,
      ({ x, y }: Record<string, Item>) => ({ x: { ...y }, y: { ...x } }),
      `{"x":{"id":${b}},"y":{"id":${a}}}`,
    ],
  ];
  for (const [json, change, expected] of cases) {
    for (const schema of [null, z.json()]) t.equal(updateJson(json, change, schema), expected);
  }
});

t.test('an update is refused if a number could stand for several', async (t) => {
  const cases: [string, (old: never) => unknown, RegExp][] = [
    [`{"x":${a},"y":${b}}`, (old: { x: number }) => ({ ...old, z: old.x }), /value\.z is a number that could/],
    [`[${a},${b}]`, (old: number[]) => old.slice(1), /value\[0\] .*JSON\.rawJSON/],
    [`[${a},${b},7]`, (old: number[]) => old.toReversed(), /value\[1\]/],
    ['{"x":1.00000000000000000001}', (old: object) => ({ ...old, count: 1 }), /value\.count/],
  ];
  for (const [json, change, message] of cases) {
    assertThrows(t, () => updateJson(json, change), { code: 'INVALID_ARGUMENT', message });
  }
});

interface Instant {
  add(duration: { hours: number }): Instant;
}
const Instant = runInThisContext('Temporal.Instant') as { from(value: unknown): Instant };

t.test('a change of state that deep equality cannot see is stored', async (t) => {
  const Time = z.any().transform((at) => Instant.from(at));
  const schema = z.object({ times: z.array(z.object({ at: Time })) });
  type Times = z.output<typeof schema>;
  const [ten, eleven] = ['{"at":"2027-02-01T10:00+00:00","x":1}', '{"at":"2027-02-01T11:00+00:00","x":2}'];
  const stored = `{"times":[${ten},${eleven}]}`;
  t.equal(
    updateJson(stored, (old: Times) => ({ times: old.times.map((one) => ({ ...one })).reverse() }), schema),
    `{"times":[${eleven},${ten}]}`,
  );
  t.equal(
    updateJson(
      `{"times":[${ten}]}`,
      (old: Times) => ({ times: old.times.map(({ at }) => ({ at: at.add({ hours: 2 }) })) }),
      schema,
    ),
    '{"times":[{"at":"2027-02-01T12:00:00Z","x":1}]}',
  );
});

t.test('an instance without toJSON() keeps its stored form, and a change of it is never discarded', async (t) => {
  class Tally {
    #count: number;
    constructor(count: number) {
      this.#count = count;
    }
    get count(): number {
      return this.#count;
    }
    add(): this {
      this.#count++;
      return this;
    }
  }
  class Sealed {
    readonly #secret: number;
    constructor(secret: number) {
      this.#secret = secret;
    }
    reveal(): number {
      return this.#secret;
    }
  }
  const sealed = z.number().transform((secret) => new Sealed(secret));
  const schema = z.object({ tally: z.number().transform((n) => new Tally(n)), x: sealed, y: sealed, n: z.number() });
  type Value = z.output<typeof schema>;
  const stored = '{"tally":1,"x":2,"y":3,"n":4}';
  t.equal(
    updateJson(stored, (old: Value) => ({ ...old, n: 5 }), schema),
    '{"tally":1,"x":2,"y":3,"n":5}',
  );
  for (const change of [
    (old: Value) => ({ ...old, tally: old.tally.add() }),
    (old: Value) => ({ ...old, x: new Sealed(old.x.reveal() + 1) }),
    (old: Value) => ({ ...old, x: old.y, y: old.x }),
  ]) {
    assertThrows(t, () => updateJson(stored, change, schema), { code: 'INVALID_ARGUMENT' });
  }
});

t.test('an instance that is modified in place keeps its unknown fields', async (t) => {
  class User {
    name = '';
  }
  const schema = z.object({ name: z.string() }).transform((fields) => Object.assign(new User(), fields));
  const rename = (old: User): User => Object.assign(old, { name: 'b' });
  t.equal(updateJson(`{"name":"a","id":${a}}`, rename, schema), `{"name":"b","id":${a}}`);
});

t.test('an update does not degrade an entry of another codec', async (t) => {
  const byJson = new ValueCodec(codecs.json, null);
  const store = (codec: Codec<unknown>, value: unknown): EncodedValue => byJson.typed(codec).encode(value);
  const dated = store(codecs.v8, { at: new Date(0), n: 1 });
  const count = (old: object): object => ({ ...old, n: 2 });
  for (const values of [byJson, byJson.typed(z.object({ n: z.number() }))]) {
    t.strictSame(byJson.decode(update(values, dated, count)), { at: new Date(0), n: 2 });
  }
  t.strictSame(
    update(byJson, store(codecs.text, 'a'), (old: string) => `${old}b`),
    store(codecs.text, 'ab'),
  );
  const bytes = store(codecs.bytes, Buffer.of(1, 2));
  t.strictSame(
    update(byJson, bytes, (old: Buffer) => old.reverse()),
    store(codecs.bytes, Buffer.of(2, 1)),
  );
  t.equal(update(byJson, store(codecs.text, 'a'), (text: string) => ({ text })).tag, codecs.json.tag);

  const custom = byJson.typed({ ...codecs.json, tag: 16 });
  t.equal(update(custom, store(codecs.v8, { n: 1 }), count).tag, 16);
  assertThrows(t, () => update(custom, dated, count), { message: /stored with codecs\.v8/ });
  const large = { tag: codecs.json.tag, value: Buffer.from(`{"id":${a}}`) };
  assertThrows(t, () => update(byJson.typed(codecs.v8), large, count), { message: /another codec would round/ });
});
