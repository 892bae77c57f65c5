import t from 'tap';
import { Prng } from '../../../src/base/prng.js';
import type { Key, KeyRange, Kv } from '../../../src/client/index.js';
import { assertRejects, assertThrows } from '../../support/assertions.js';
import { rounds } from '../../support/rounds.js';
import { listSeeds } from '../../support/seeds.js';
import { SimWorld } from '../support/sim_world.js';

const ordered = await SimWorld.startSingle({ splitKeys: ['m'] });
const hashed = await SimWorld.startSingle({ shards: 2 });
const unbounded = { code: 'INVALID_ARGUMENT', details: { reason: 'RANGE_UNBOUNDED' } };
const keys: Key[] = ['a', 'n', Buffer.from('b'), ['a', 1], ['z', 2]];

async function fill(...views: Kv[]): Promise<void> {
  for (const view of views) await Promise.all(keys.map((key) => view.set(key, 1)));
}

for (const seed of listSeeds(2)) {
  await ordered.test(
    t,
    `a deletion is refused if a bound is missing, or it names no range, seed ${seed}`,
    async (t, kv) => {
      const prng = new Prng(seed);
      const pick = <T>(items: readonly T[]): T => items[prng.int(0, items.length - 1)] as T;
      const [view, nested] = [kv.at('cart'), kv.at('cart', 'ada')];
      const targets = Object.entries({ kv, view, nested, tuples: kv.at(), raw: kv.raw });
      await fill(kv, view, nested);
      const count = await kv.count({});
      for (let round = 0; round < rounds(200); round++) {
        const [name, target] = pick(targets);
        const range: Record<string, unknown> = prng.chance(0.3) ? { fullScan: true } : {};
        if (prng.chance(0.5)) {
          for (const [field, key] of Object.entries({ prefix: 'a', start: 'a', end: 'z' })) {
            if (prng.chance(0.5)) range[field] = key;
          }
          range[pick(['prefix', 'start', 'end'])] = undefined;
        } else {
          for (const field of ['prefix', 'start']) if (prng.chance(0.5)) range[field] = pick(['', [], Buffer.alloc(0)]);
        }
        await assertRejects(t, target.deleteRange(range), unbounded);
        t.equal(await kv.count({}), count, `${name} ${JSON.stringify(Object.entries(range))}`);
      }
    },
  );
}

await ordered.test(t, 'an empty prefix, a missing part and a key instead of a range are refused', async (t, kv) => {
  const view = kv.at('slips');
  await fill(view);
  for (const prefix of ['', []]) await assertRejects(t, view.deleteRange({ prefix, end: 'z' }), unbounded);
  await assertRejects(t, kv.deleteRange({ start: '', end: 'z' }), unbounded);
  const wrongType = { details: { reason: 'WRONG_TYPE' } };
  for (const range of [{ prefix: [undefined] }, undefined, '', 'a', [], ['a'], Buffer.from('a')]) {
    await assertRejects(t, view.deleteRange(range as KeyRange), wrongType);
  }
  assertThrows(t, () => view.at(undefined as never), wrongType);
  for (const wide of [kv, kv.at(), view.at()]) await assertRejects(t, wide.clear(), unbounded);
  t.equal(await view.count({}), keys.length);
  await view.deleteRange({ start: 'n' });
  await view.deleteRange({ end: 'a' });
  t.strictSame(await Array.fromAsync(view.list({}).keys()), [['a'], ['a', 1]], 'an absent bound leaves its side open');
});

for (const [kind, world] of Object.entries({ ordered, hashed })) {
  await world.test(t, `clear() deletes the entries of a view and nothing else: ${kind}`, async (t, kv) => {
    const [view, sibling] = [kv.at('cleared'), kv.at('cleared too')];
    await fill(view, sibling);
    await kv.set(['cleared'], 1);
    await view.enqueue('jobs', 1);
    await using lock = await view.lock('lock');
    await view.clear();
    const counts = [view.count({ fullScan: true }), sibling.count({ fullScan: true }), view.queue('jobs').count()];
    t.strictSame(await Promise.all(counts), [0, keys.length, 1]);
    t.ok(
      (
        await kv
          .atomic()
          .holding(lock)
          .check(await kv.get(['cleared']))
          .commit()
      ).ok,
    );
    t.equal((await kv.get(['cleared'])).value, 1);
  });
}
