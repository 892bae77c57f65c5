import t from 'tap';
import * as fc from 'fast-check';
import { assert } from '../../src/base/assert.js';
import { CachedEngine } from '../../src/storage/cached_engine.js';
import { type Engine, type EngineBatch, EngineError } from '../../src/storage/engine.js';
import { cacheBytesMin, heldBytesMax, heldOperationsMax, heldOperationsMin } from '../../src/storage/limits.js';
import { MemoryEngine } from '../../src/storage/memory/memory_engine.js';
import { assertMatch, assertRejects } from '../support/assertions.js';
import type { Fixture } from './contract_support.js';
import { testEngineContract } from './engine_contract.js';

const cached = (inner: Engine): CachedEngine => new CachedEngine(inner, cacheBytesMin);
const bytes = (text: string): Buffer => Buffer.from(text, 'latin1');

testEngineContract(t, () => {
  let inner = new MemoryEngine();
  let engine = cached(inner);
  const fixture: Fixture = {
    engine,
    reopen: async () => {
      await engine.close();
      inner = inner.reopen();
      engine = cached(inner);
      return engine;
    },
    dispose: async (closed) => {
      if (!closed) await engine.close();
    },
  };
  return Promise.resolve(fixture);
});

/** Creates an engine whose calls settle in order when the test says so, like a storage thread. */
function delayed(): { inner: MemoryEngine; engine: CachedEngine; answer: (count: number) => Promise<void> } {
  const waiting: (() => void)[] = [];
  const inner = new MemoryEngine({ settle: (run) => waiting.push(run) });
  const answer = async (count: number): Promise<void> => {
    for (const run of waiting.splice(0, count)) run();
    // Let the chains of dependent promises run.
    for (let i = 0; i < 5; i++) await Promise.resolve();
  };
  return { inner, engine: cached(inner), answer };
}

function put(engine: Engine, key: string, value: string): void {
  const batch = engine.newBatch();
  batch.put(bytes(key), bytes(value));
  void engine.write(batch);
}

const now = (engine: CachedEngine, key: string): string | null | undefined => {
  const values = engine.getNow([bytes(key)]);
  return values === null ? undefined : (values[0]?.toString('latin1') ?? null);
};

void t.test('a written value is cached as soon as write() is called', (t) => {
  const { engine } = delayed();
  t.equal(now(engine, 'a'), undefined);
  put(engine, 'a', '1');
  t.equal(now(engine, 'a'), '1');
  t.end();
});

void t.test('a read that started before a write does not cache the stale value', async (t) => {
  const { engine, answer } = delayed();
  const read = engine.getMany([bytes('a')]);
  const batch = engine.newBatch();
  batch.put(bytes('a'), bytes('new'));
  // This value is too large to cache, so no cached entry would block the stale value.
  batch.put(bytes('a'), Buffer.alloc(64 * 1024, 1));
  void engine.write(batch);
  await answer(100);
  t.strictSame(await read, [null]);
  t.equal(now(engine, 'a'), undefined);
});

void t.test('a read that started before a range delete does not cache the deleted value', async (t) => {
  const { engine, answer } = delayed();
  put(engine, 'a', '1');
  const drop = engine.newBatch();
  drop.put(bytes('a'), Buffer.alloc(64 * 1024, 1));
  void engine.write(drop);
  const read = engine.getMany([bytes('a')]);
  const batch = engine.newBatch();
  batch.deleteRange(bytes('a'), bytes('b'));
  void engine.write(batch);
  await answer(100);
  await read;
  t.not(now(engine, 'a'), '1');
  t.ok((now(engine, 'a') ?? null) === null, 'the value is absent or not cached');
});

void t.test('the cache serves nothing after the engine fails or is closed', async (t) => {
  const inner = new MemoryEngine();
  const engine = cached(inner);
  put(engine, 'a', '1');
  inner.failWrites();
  await assertRejects(t, engine.sync(), EngineError);
  t.equal(now(engine, 'a'), undefined);
  await assertRejects(t, engine.getMany([bytes('a')]), EngineError);

  const other = cached(new MemoryEngine());
  put(other, 'a', '1');
  await other.close();
  t.equal(now(other, 'a'), undefined);
  await assertRejects(t, other.getMany([bytes('a')]), EngineError);
});

void t.test('hits and misses are counted by value', async (t) => {
  const engine = cached(new MemoryEngine());
  put(engine, 'a', '1');
  await engine.getMany([bytes('a'), bytes('b')]);
  assertMatch(t, engine.cacheStats, { hits: 1, misses: 1, entries: 2 });
  t.equal(now(engine, 'b'), null, 'that there is none is kept, too');
  assertMatch(t, engine.cacheStats, { hits: 2, misses: 1 });
});

void t.test('an uncached write evicts the cached value of its key', async (t) => {
  const engine = cached(new MemoryEngine());
  put(engine, 'a', '1');
  const batch = engine.newBatch();
  batch.put(bytes('b'), bytes('1'));
  batch.keep = false;
  batch.put(bytes('a'), bytes('2'));
  batch.put(bytes('c'), bytes('2'));
  void engine.write(batch);
  t.strictSame([now(engine, 'a'), now(engine, 'b'), now(engine, 'c')], [undefined, '1', undefined]);
  t.strictSame(await engine.getMany([bytes('a')]), [bytes('2')]);
  t.equal(now(engine, 'a'), '2', 'a read value is kept');
});

void t.test('getMany() returns copies of cached values', async (t) => {
  const engine = cached(new MemoryEngine());
  put(engine, 'a', 'first');
  const [value] = await engine.getMany([bytes('a')]);
  for (let i = 0; i < 2_000; i++) put(engine, `key-${String(i)}`, 'x'.repeat(100));
  t.equal(value?.toString(), 'first');
});

const key = fc.integer({ min: 0, max: 400 }).map((n) => `key-${String(n).padStart(3, '0')}`);
const step = fc.oneof(
  {
    weight: 5,
    arbitrary: fc.record({
      kind: fc.constant('put' as const),
      key,
      size: fc.integer({ min: 0, max: 900 }),
      keep: fc.boolean(),
    }),
  },
  {
    weight: 1,
    arbitrary: fc.record({
      kind: fc.constant('put' as const),
      key,
      size: fc.constant(9_000),
      keep: fc.constant(true),
    }),
  },
  { weight: 2, arbitrary: fc.record({ kind: fc.constant('delete' as const), key }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('deleteRange' as const), key, end: key }) },
  { weight: 6, arbitrary: fc.record({ kind: fc.constant('read' as const), keys: fc.array(key, { maxLength: 8 }) }) },
  { weight: 4, arbitrary: fc.record({ kind: fc.constant('now' as const), keys: fc.array(key, { maxLength: 3 }) }) },
  { weight: 4, arbitrary: fc.record({ kind: fc.constant('answer' as const), count: fc.integer({ min: 1, max: 6 }) }) },
);

void t.test('random writes, reads, range deletes and delayed replies match an uncached model', async (t) => {
  let hits = 0;
  await fc.assert(
    fc.property(fc.array(step, { minLength: 100, maxLength: 400 }), async (steps) => {
      const { engine, answer } = delayed();
      const model = new Map<string, Buffer>();
      const valueOf = (name: string): Buffer | null => model.get(name) ?? null;
      const same = (found: readonly (Buffer | null)[], wanted: readonly (Buffer | null)[]): boolean =>
        found.length === wanted.length &&
        found.every((value, i) => (value === null ? wanted[i] === null : wanted[i]?.equals(value) === true));
      const reads: Promise<boolean>[] = [];
      for (const [at, next] of steps.entries()) {
        const batch = engine.newBatch();
        switch (next.kind) {
          case 'put': {
            const value = Buffer.alloc(next.size, at % 251);
            batch.keep = next.keep;
            batch.put(bytes(next.key), value);
            model.set(next.key, value);
            break;
          }
          case 'delete':
            batch.delete(bytes(next.key));
            model.delete(next.key);
            break;
          case 'deleteRange':
            batch.deleteRange(bytes(next.key), bytes(next.end));
            for (const name of [...model.keys()]) if (name >= next.key && name < next.end) model.delete(name);
            break;
          case 'read': {
            const wanted = next.keys.map(valueOf);
            const asked = next.keys.map(bytes);
            reads.push(engine.getMany(asked).then((found) => same(found, wanted)));
            // The caller may reuse its key buffers immediately.
            for (const buffer of asked) buffer.fill(1);
            break;
          }
          case 'now': {
            const found = engine.getNow(next.keys.map(bytes));
            if (found !== null && !same(found, next.keys.map(valueOf))) return false;
            break;
          }
          case 'answer':
            await answer(next.count);
        }
        if (batch.count > 0) void engine.write(batch);
      }
      await answer(1_000_000);
      hits += engine.cacheStats.hits;
      return (await Promise.all(reads)).every((right) => right);
    }),
    { numRuns: 150 },
  );
  t.ok(hits > 1_000, 'the cache was in use');
});

/**
 * Holds a batch with one cached and one uncached key. Returns the batch and a count of the engine's requests
 * to write it.
 */
function holding(engine: CachedEngine, key: string): { batch: EngineBatch; asked: () => number } {
  const batch = engine.newBatch();
  let asked = 0;
  batch.put(bytes(key), bytes('held'));
  batch.keep = false;
  batch.put(bytes('unkept'), bytes('held'));
  batch.keep = true;
  engine.hold(batch, () => {
    asked++;
    batch.put(bytes('position'), bytes('7'));
    void engine.write(batch);
  });
  return { batch, asked: () => asked };
}

void t.test('a held batch is visible to reads without being written', (t) => {
  const { inner, engine } = delayed();
  const { batch, asked } = holding(engine, 'a');
  t.equal(now(engine, 'a'), 'held');
  batch.put(bytes('b'), bytes('later'));
  t.equal(now(engine, 'b'), undefined, 'not yet handed over');
  engine.hold(batch, () => t.fail('no call depends on the batch'));
  t.equal(now(engine, 'b'), 'later');
  t.equal(asked(), 0);
  t.equal(inner.contents.get(bytes('a')), null);
  t.end();
});

const readers: Record<string, (engine: Engine) => Promise<unknown>> = {
  'a read of its key that is not at hand': (engine) => engine.getMany([bytes('elsewhere'), bytes('unkept')]),
  'a scan': (engine) => engine.scan({ start: bytes('a'), end: bytes('z'), limit: 9, maxBytes: 999, reverse: false }),
  'a view': (engine) => engine.openView().then((view) => view.close()),
  'a loader': (engine) => engine.openLoader([]).then((loader) => loader.close()),
  'a sync': (engine) => engine.sync(),
  'the end': (engine) => engine.close(),
  'another write': (engine) => {
    const batch = engine.newBatch();
    batch.put(bytes('z'), bytes('1'));
    return engine.write(batch);
  },
};

for (const [what, ask] of Object.entries(readers)) {
  void t.test(`${what} forces the held batch to be completed and written first`, async (t) => {
    const inner = new MemoryEngine();
    const engine = cached(inner);
    const { asked } = holding(engine, 'a');
    const answer = ask(engine);
    t.equal(asked(), 1);
    await answer;
    t.equal(inner.contents.get(bytes('a'))?.toString(), 'held');
    t.equal(inner.contents.get(bytes('position'))?.toString(), '7');
    engine.writeHeld();
    t.equal(asked(), 1, 'once');
  });
}

void t.test('a read of other keys does not flush a held batch unless it has a range delete', async (t) => {
  const inner = new MemoryEngine();
  const engine = cached(inner);
  const { batch, asked } = holding(engine, 'a');
  t.strictSame(await engine.getMany([bytes('elsewhere'), bytes('a')]), [null, bytes('held')]);
  t.equal(asked(), 0);
  batch.deleteRange(bytes('x'), bytes('y'));
  engine.hold(batch, () => void engine.write(batch));
  await engine.getMany([bytes('xx')]);
  t.equal(inner.contents.get(bytes('a'))?.toString(), 'held');
});

/** Holds batches in sequence, one put at a time, and returns the sizes at which they were written. */
function heldSizes(engine: CachedEngine, batches: number, value: Buffer): number[] {
  const sizes: number[] = [];
  while (sizes.length < batches) {
    const batch = engine.newBatch();
    do batch.put(bytes('key'), value);
    while (engine.hold(batch, () => assert(false, 'no call depends on the batch')));
    sizes.push(batch.count);
    void engine.write(batch);
  }
  return sizes;
}

void t.test('a held batch is written at a size limit that grows while there are no cache misses', async (t) => {
  const engine = cached(new MemoryEngine());
  const [min, max] = [heldOperationsMin, heldOperationsMax];
  const growing = Array.from({ length: 8 }, (_, i) => Math.min(2 ** i * min, max));
  t.strictSame(heldSizes(engine, 8, bytes('v')), growing);
  t.strictSame(heldSizes(engine, 1, Buffer.alloc(heldBytesMax / 8)), [8]);
  await engine.getMany([bytes('elsewhere')]);
  t.strictSame(heldSizes(engine, 1, bytes('v')), [min]);
});

void t.test('only one batch can be held at a time', (t) => {
  const { engine } = delayed();
  holding(engine, 'a');
  t.throws(() => engine.hold(engine.newBatch(), () => undefined), /one batch is held at a time/);
  t.end();
});
