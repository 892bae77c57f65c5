import t from 'tap';
import type { Kv } from '../../../../src/client/index.js';
import { feedPageBytesMax } from '../../../../src/client/core/history/limits.js';
import { SimWorld } from '../../support/sim_world.js';
import { createRandom } from '../../../support/random.js';
import { cursorNow, dayMs, take } from './support.js';

const world = await SimWorld.start({ splitKeys: ['m/5'] });

await world.test(t, 'a feed of transactions that is resumed after every batch never tears its copy', async (t, kv) => {
  await kv.raw.history.setRetention(dayMs);
  const setUp = kv.atomic().set('a', 100).set('z', 100);
  for (let at = 0; at < 2_500; at++) setUp.set(`m/${at}`, 0);
  await setUp.commit();
  const copy = new Map<unknown, number>();
  let cursor: string | undefined;
  let moved = 0;
  const totals: number[] = [];
  const halves: unknown[] = [];
  while (totals.length < 3) {
    for await (const batch of kv.changes<number>({}, { after: cursor, snapshot: true, transactions: true })) {
      for (const change of batch.changes) {
        if (change.type === 'set') copy.set(change.key, change.entry.value);
        else if (change.type === 'delete') copy.delete(change.key);
      }
      if (!batch.initial) totals.push((copy.get('a') ?? 0) + (copy.get('z') ?? 0));
      halves.push(...batch.transactions.filter(({ changes }) => changes.length !== 3));
      ({ cursor } = batch);
      break;
    }
    moved++;
    await kv
      .atomic()
      .set('a', 100 - moved)
      .set('z', 100 + moved)
      .delete(`m/${moved}`)
      .commit();
  }
  t.ok(moved > 5, 'the initial entries were interrupted several times');
  t.strictSame([totals, halves], [[200, 200, 200], []]);
  t.equal(copy.size, 2_502 - (100 - (copy.get('a') ?? 0)), 'it has the deletions of the same transactions');
});

/** Writes values of about one page each with one revision. Returns a cursor from before. */
async function writePages(kv: Kv, keys: readonly string[]): Promise<string> {
  const cursor = await cursorNow(kv);
  const random = createRandom();
  const write = kv.atomic();
  for (const key of keys) write.set(key, 'v'.repeat(random.int(feedPageBytesMax / 2, feedPageBytesMax * 1.25)));
  await write.commit();
  return cursor;
}

async function takeOneBatch(kv: Kv, after: string, transactions = false): Promise<{ keys: unknown[]; cursor: string }> {
  const feed = kv.changes({}, { after, transactions });
  const { changes, cursor } = await take(feed, 1);
  await feed.return?.();
  return { keys: changes.map((change) => change.type === 'set' && change.key), cursor };
}

await world.test(
  t,
  'a feed that is resumed after every batch gets each change of a large write once',
  async (t, kv) => {
    const keys = ['b', 'c', 'd', 'x', 'y'];
    let cursor = await writePages(kv, keys);
    const delivered: unknown[] = [];
    while (delivered.length < keys.length) {
      const batch = await takeOneBatch(kv, cursor);
      delivered.push(...batch.keys);
      ({ cursor } = batch);
    }
    t.strictSame(delivered.toSorted(), keys);
  },
);

await world.test(t, 'a feed of transactions does not resume within a write', async (t, kv) => {
  const keys = ['b', 'c', 'd'];
  const first = await takeOneBatch(kv, await writePages(kv, keys));
  t.ok(first.keys.length < keys.length, 'the cursor is within the write');
  t.strictSame((await takeOneBatch(kv, first.cursor, true)).keys, keys);
});
