import t from 'tap';
import { SimWorld } from '../../support/sim_world.js';
import { dayMs } from './support.js';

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
