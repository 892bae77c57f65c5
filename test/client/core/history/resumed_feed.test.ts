import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { Prng } from '../../../../src/base/prng.js';
import { cursorSpansMax } from '../../../../src/client/core/history/limits.js';
import { listSeeds } from '../../../support/seeds.js';
import { SimWorld } from '../../support/sim_world.js';
import { cursorNow, dayMs, take } from './support.js';

const world = await SimWorld.start({ shards: cursorSpansMax + 8 });
const setup = await world.connect();
await world.resolve(setup.history.setRetention(dayMs));
setup.close();

for (const seed of listSeeds(2)) {
  await world.test(t, `seed ${seed}: a feed that is resumed after every batch repeats nothing`, async (t, kv) => {
    const random = new Prng(seed);
    const range = { prefix: `resumed${seed}/` };
    let after = await cursorNow(kv, range);
    const [written, delivered]: [string[], string[]] = [[], []];
    for (let round = 0; round < 3; round++) {
      // The large values make a shard return its changes in several pages.
      const [count, keys, valueBytes] = round % 2 === 0 ? [random.int(1, 30), 100, 1] : [12, 2, 100_000];
      for (let left = count; left > 0; left--) {
        const key = `${range.prefix}${random.int(1, keys)}`;
        written.push(`${key}@${await kv.set(key, 'x'.repeat(valueBytes))}`);
      }
      while (delivered.length < written.length) {
        const feed = kv.changes(range, { after });
        const { changes, cursor } = await take(feed, 1);
        await feed.return?.();
        after = cursor;
        delivered.push(...changes.map((one) => `${one.type === 'set' ? String(one.key) : ''}@${one.revision}`));
      }
    }
    t.strictSame(delivered.sort(), written.sort());
  });
}

await world.test(t, 'a shard that does not respond delays only the first batch of a resumed feed', async (t, kv) => {
  const range = { prefix: 'silent/' };
  const after = await cursorNow(kv, range);
  const keys = Array.from({ length: 20 }, (_, at) => `${range.prefix}${at}`);
  await Promise.all(keys.map((key) => kv.set(key, 1)));
  const silentId = world.shardIds()[5];
  const services = world.cluster.running().map(({ store }) => store.kv);
  let isSilent = true;
  for (const service of services) {
    const execute = service.execute.bind(service);
    service.execute = (op, caller) => {
      if (!isSilent || op.shardId !== silentId) execute(op, caller);
    };
  }
  const feed = kv.changes(range, { after });
  const first = await take(feed, 1);
  t.not(first.cursor, after);
  const startMs = world.clock.nowMs;
  await kv.set(must(first.changes.find((one) => one.type === 'set')?.key, 'a key'), 2);
  await take(feed, 1);
  t.ok(world.clock.nowMs - startMs < 1_000);
  isSilent = false;
  await feed.return?.();
});
