import * as fc from 'fast-check';
import t from 'tap';
import { KvU64, openKv } from '../../../src/frontends/deno_kv/adapter.js';
import { startCluster } from '../../../src/testing/index.js';

/** A database that spans several shards must behave like a single map. */
const names = ['a', 'b', 'c', 'd', 'e', 'f'];
const splitKeys = ['b', 'd', 'e'].map((name) => Buffer.concat([Buffer.of(2), Buffer.from(name)]));
const cluster = await startCluster({ keyspace: { splitKeys } });
const kv = await openKv({ ...cluster.connection, keyspace: 'default' });
t.teardown(async () => {
  kv.close();
  await cluster.stop();
});

type Value = KvU64 | string;
type Model = Map<string, { readonly value: Value; readonly versionstamp: string }>;

type Change = { readonly name: string } & (
  | { readonly type: 'set'; readonly value: string }
  | { readonly type: 'delete' }
  | { readonly type: 'sum' | 'min' | 'max'; readonly n: bigint }
);

interface Write {
  readonly checks: readonly { readonly name: string; readonly holds: boolean }[];
  readonly changes: readonly Change[];
}

interface Listing {
  readonly bounds: readonly [string, string];
  readonly reverse: boolean;
  readonly limit: number;
  readonly batchSize: number;
}

const name = fc.constantFrom(...names);
const n = fc.bigInt(0n, 2n ** 64n - 1n);
const change: fc.Arbitrary<Change> = fc.oneof(
  fc.record({ type: fc.constant('set' as const), name, value: fc.constantFrom('x', 'y') }),
  fc.record({ type: fc.constant('delete' as const), name }),
  fc.record({ type: fc.constantFrom('sum' as const, 'min' as const, 'max' as const), name, n }),
);
const write: fc.Arbitrary<Write> = fc.record({
  checks: fc.array(fc.record({ name, holds: fc.boolean() }), { maxLength: 2 }),
  changes: fc.array(change, { maxLength: 4 }),
});
const listing: fc.Arbitrary<Listing> = fc.record({
  bounds: fc.tuple(name, name),
  reverse: fc.boolean(),
  limit: fc.integer({ min: 1, max: 6 }),
  batchSize: fc.integer({ min: 1, max: 3 }),
});

/**
 * Returns the value after a change, or undefined if it is deleted.
 * @throws TypeError
 */
function changed(present: Value | undefined, one: Change): Value | undefined {
  if (one.type === 'set') return one.value;
  if (one.type === 'delete') return undefined;
  if (typeof present === 'string') throw new TypeError('not a number');
  if (present === undefined) return new KvU64(one.n);
  if (one.type === 'sum') return new KvU64(BigInt.asUintN(64, present.value + one.n));
  return (one.type === 'min') === one.n < present.value ? new KvU64(one.n) : present;
}

/** Returns the versionstamp, or the reason why nothing was applied. */
async function execute(model: Model, { checks, changes }: Write): Promise<string> {
  const operation = kv.atomic();
  for (const { name, holds } of checks) {
    const present = model.get(name)?.versionstamp ?? null;
    const other = present === null ? '1'.padStart(20, '0') : null;
    operation.check({ key: [name], versionstamp: holds ? present : other });
  }
  for (const one of changes) {
    const key = [one.name];
    if (one.type === 'set') operation.set(key, one.value);
    else if (one.type === 'delete') operation.delete(key);
    else operation[one.type](key, one.n);
  }
  try {
    const result = await operation.commit();
    return result.ok ? result.versionstamp : 'stale';
  } catch (error) {
    if (error instanceof TypeError) return 'impossible';
    throw error;
  }
}

/** Applies the write to the model and returns the expected outcome. */
function follow(model: Model, { checks, changes }: Write, versionstamp: string): 'done' | 'stale' | 'impossible' {
  if (checks.some(({ holds }) => !holds)) return 'stale';
  const values = new Map<string, Value | undefined>();
  try {
    for (const one of changes) {
      const before = values.has(one.name) ? values.get(one.name) : model.get(one.name)?.value;
      values.set(one.name, changed(before, one));
    }
  } catch {
    return 'impossible';
  }
  for (const [name, value] of values) {
    if (value === undefined) model.delete(name);
    else model.set(name, { value, versionstamp });
  }
  return 'done';
}

t.test('writes, checks, lists and versionstamps match a model across shards', async (t) => {
  const model: Model = new Map();
  let last = '';
  const rowsOf = (from: string, to: string): unknown[] =>
    [...model].filter(([name]) => name >= from && name < to).sort(([a], [b]) => (a < b ? -1 : 1));
  const step = async (one: Write | Listing): Promise<void> => {
    if ('changes' in one) {
      const outcome = await execute(model, one);
      const expected = follow(model, one, outcome);
      t.equal(outcome.length === 20 ? 'done' : outcome, expected);
      if (expected === 'done') t.ok(outcome > last, `${outcome} follows ${last}`);
      if (expected === 'done') last = outcome;
      return;
    }
    const { bounds, ...options } = one;
    const [start = '', end = ''] = [...bounds].sort();
    const found = [];
    for await (const { key, value, versionstamp } of kv.list({ start: [start], end: [end] }, options)) {
      found.push([key[0], { value, versionstamp }]);
    }
    const rows = options.reverse ? rowsOf(start, end).reverse() : rowsOf(start, end);
    t.strictSame(found, rows.slice(0, options.limit));
  };
  const run = async (steps: readonly (Write | Listing)[]): Promise<boolean> => {
    for (const one of steps) await step(one);
    const all = await kv.getMany(names.map((name) => [name]));
    const found = all.flatMap(({ key, value, versionstamp }) =>
      value === null ? [] : [[key[0], { value, versionstamp }]],
    );
    t.strictSame(found, rowsOf('', '~'));
    return t.passing();
  };
  const steps = fc.array(fc.oneof({ arbitrary: write, weight: 3 }, { arbitrary: listing, weight: 1 }), {
    maxLength: 30,
  });
  await fc.assert(fc.property(steps, run), { numRuns: 15, endOnFailure: true });
});

t.test('a later write has a greater versionstamp, regardless of the load on each shard', async (t) => {
  for (let round = 0; round < 20; round++) {
    const many = await Promise.all(Array.from({ length: 200 }, (_, at) => kv.set(['a', at], round)));
    const { versionstamp } = await kv.set(['f'], round);
    t.ok(many.every((one) => one.versionstamp < versionstamp));
  }
});

t.test('getMany() reads a consistent snapshot across shards', async (t) => {
  // Exactly one of these entries exists at any time.
  const places = ['a', 'c', 'd', 'f'].map((name) => [name, 'token']);
  await kv.set(places[0] ?? [], 0);
  let isOver = false;
  const moving = (async () => {
    for (let moves = 0; !isOver; moves++) {
      const [from = [], to = []] = [places[moves % 4], places[(moves + 1) % 4]];
      await kv.atomic().delete(from).set(to, moves).commit();
    }
  })();
  for (let reads = 0; reads < 100; reads++) {
    const many = await kv.getMany(places);
    t.equal(many.filter(({ versionstamp }) => versionstamp !== null).length, 1);
  }
  isOver = true;
  await moving;
});
