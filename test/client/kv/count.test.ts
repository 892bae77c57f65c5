import t from 'tap';
import type { Key, KeyRange, Kv, ListOptions } from '../../../src/client/index.js';
import { assertMatch } from '../../support/assertions.js';
import { errorOf } from '../support/set_up.js';
import { SimWorld } from '../support/sim_world.js';

const ordered = await SimWorld.start({ splitKeys: ['n/1', 'n/5'] });
const hashed = await SimWorld.start({ shards: 4 });
const entries = 5_000;

async function fill(kv: Kv): Promise<void> {
  await kv.raw.batchWrite(Array.from({ length: entries }, (_, i) => ({ type: 'set', key: `n/${i}`, value: '' })));
  for (let i = 0; i < 6; i++) await kv.set(['{orders}', i], i);
  await kv.set('short', 1, { expireIn: 100 });
  await kv.lock('migrate');
}

/** Returns the size of each page, following `hasMore`. */
async function pageSizes(kv: Kv, range: KeyRange, options: ListOptions): Promise<number[]> {
  const sizes: number[] = [];
  for (let after: string | undefined, hasMore = true; hasMore;) {
    const list = kv.list(range, { ...options, after });
    const keys: Key[] = [];
    for await (const key of list.keys()) keys.push(key);
    sizes.push(keys.length);
    ({ cursor: after, hasMore } = list);
  }
  return sizes;
}

for (const [name, world] of Object.entries({ ordered, hashed })) {
  await world.test(t, `${name}: count() covers all shards, without locks or expired entries`, async (t, kv) => {
    await fill(kv);
    await world.pass(200);
    t.equal(await kv.count({}), entries + 6);
    t.equal(await kv.count({ prefix: 'n/', fullScan: true }), entries);
    t.equal(await kv.count({ prefix: ['{orders}'] }, { consistency: 'follower' }), 6);
    t.equal(await kv.at('{orders}').count({}), 6);
    t.equal(await kv.at('{none}').count({}), 0);
    t.equal(await kv.locks.count({ fullScan: true }), 1);
    t.equal(await kv.raw.count({ prefix: 'n/49' }), 111);
  });

  await world.test(t, `${name}: hasMore is false on the last page, even if that page is full`, async (t, kv) => {
    await kv.lock('other');
    for (const reverse of [false, true]) {
      t.strictSame(await pageSizes(kv.at('{orders}'), {}, { limit: 3, reverse }), [3, 3]);
      t.strictSame(await pageSizes(kv.at('{orders}'), {}, { limit: 4, reverse }), [4, 2]);
    }
    t.strictSame(await pageSizes(kv, {}, { limit: (entries + 6) / 2 }), [2_503, 2_503]);
    t.strictSame(await pageSizes(kv.at('{orders}'), {}, {}), [6]);
    t.strictSame(await pageSizes(kv.at('{none}'), {}, { limit: 1 }), [0]);
  });
}

await ordered.test(t, 'count() accepts bounds and rejects the options of a list', async (t, kv) => {
  t.equal(await kv.count({ start: 'n/0', end: 'n/2' }), 1_112);
  t.equal(await kv.count({ start: 'z', end: 'a' }), 0);
  t.equal(await kv.at('{orders}').count({ start: [2] }), 4);
  assertMatch(t, await errorOf(kv.count({}, { limit: 1 } as never)), { details: { reason: 'UNKNOWN_OPTION' } });
});

await hashed.test(t, 'count() needs fullScan for a prefix without a hash tag', async (t, kv) => {
  assertMatch(t, await errorOf(kv.count({ prefix: 'n/' })), { details: { reason: 'NEEDS_FULL_SCAN' } });
});
