import * as fc from 'fast-check';
import { deepStrictEqual } from 'node:assert';
import t from 'tap';
import { flattenPages } from '../../../src/client/kv/flatten_pages.js';

type Pages = AsyncIterable<Generator<number, void, undefined>>;
type Items = AsyncGenerator<number, void, undefined>;

async function* flattenPlainly(pages: Pages): Items {
  for await (const page of pages) for (const item of page) yield item;
}

/** Makes the calls, and returns their outcomes and the cleanups of the source. An item of 0 throws. */
async function observe(flatten: (pages: Pages) => Items, pages: number[][], calls: [string, boolean][]) {
  let cleanups = 0;
  function* decode(page: number[]): Generator<number, void, undefined> {
    for (const item of page) {
      if (item === 0) throw new Error('unreadable');
      yield item;
    }
  }
  async function* source(): Pages {
    try {
      for (const page of pages) yield decode(await Promise.resolve(page));
    } finally {
      cleanups++;
    }
  }
  const items = flatten(source());
  const outcomes: Promise<unknown>[] = [];
  for (const [name, isAwaited] of calls) {
    const call = name === 'next' ? items.next() : name === 'return' ? items.return() : items.throw(new Error('stop'));
    outcomes.push(call.catch(String));
    if (isAwaited) await outcomes.at(-1);
  }
  return { outcomes: await Promise.all(outcomes), cleanups };
}

void t.test('behaves like an async generator, also with overlapping calls, errors and early exits', async (t) => {
  const pages = fc.array(fc.array(fc.integer({ min: 0, max: 30 }), { maxLength: 5 }), { maxLength: 5 });
  const name = fc.constantFrom('return', 'throw', ...Array<string>(14).fill('next'));
  const calls = fc.array(fc.tuple(name, fc.boolean()), { maxLength: 25, size: 'max' });
  const property = fc.property(pages, calls, async (pages, calls) => {
    const input = [pages, calls] as const;
    deepStrictEqual(await observe(flattenPages, ...input), await observe(flattenPlainly, ...input));
  });
  await t.resolves(fc.assert(property, { numRuns: 500 }));
});
