import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { Prng } from '../../../../src/base/prng.js';
import { connect, type Kv, SkerryError } from '../../../../src/client/index.js';
import { moveLeader } from '../../../sim/scenarios/stage.js';
import { rounds } from '../../../support/rounds.js';
import { listSeeds } from '../../../support/seeds.js';
import { SimWorld } from '../../support/sim_world.js';
import { collect, times } from './support.js';

/* Writes that share only a counter commit together, whatever else they read. All times are virtual. */

const world = await SimWorld.start({ splitKeys: ['g', 'm'] });
const { clock, cluster } = world;
for (const [at, shard] of cluster.shards().entries())
  await moveLeader(cluster, shard, must(cluster.stores[at], 'a store'));
cluster.net.setConditions(0, 0, 2);

await world.test(t, 'writes in one shard that check a key of no write take few rounds', async (t, kv) => {
  const save = (at: number): Promise<unknown> =>
    kv.atomic().check({ key: 'h-state', revision: null }).set(`h-row${at}`, 1).sum('h-total', 1).commit();
  await save(-1);
  const beganMs = clock.nowMs;
  await save(-2);
  const roundMs = clock.nowMs - beganMs;
  await times(100, save);
  t.ok(clock.nowMs - beganMs < 10 * roundMs, `${clock.nowMs - beganMs} ms, at ${roundMs} ms for one write`);
  t.equal(Number((await kv.get('h-total')).value), 102);
});

/**
 * One client adds to a counter in bursts. Its writes also check and change flags, so their outcomes depend on
 * their order, and must be those of a serial execution. Another client keeps locking keys that they only check.
 */
async function checkRandomRuns(other: Kv, seed: number): Promise<string[]> {
  const prng = new Prng(seed);
  await using kv = await connect({ ...world.options(undefined, `runs-${seed}`), timeoutMs: 60_000 });
  const total = `h-total${seed}`;
  const pick = (name: string): string => `h-${name}${seed}/${prng.int(0, 2)}`;
  const flags = new Set<string>();
  const expected: boolean[] = [];
  const writes: Promise<string | null>[] = [];
  const lockers: Promise<unknown>[] = [];
  for (let burst = 0; burst < 8; burst++) {
    lockers.push(other.atomic().set(`a-primary${seed}`, 1).delete(pick('locked')).delete(`z-slow${seed}`).commit());
    await world.pass(prng.int(0, 8));
    for (let left = prng.int(2, 12); left > 0; left--) {
      const write = kv.atomic().sum(total, 1);
      const checked = prng.chance(0.5) ? pick(prng.chance(0.6) ? 'locked' : 'flag') : null;
      if (checked !== null) write.check({ key: checked, revision: null });
      const isApplied = checked === null || !flags.has(checked);
      if (prng.chance(0.2)) {
        const [flag, isSet] = [pick('flag'), prng.chance(0.5)];
        if (isSet) write.set(flag, 1);
        else write.delete(flag);
        if (isApplied && isSet) flags.add(flag);
        else if (isApplied) flags.delete(flag);
      }
      expected.push(isApplied);
      writes.push(write.commit().then((result) => (result.ok ? result.revision : null)));
    }
    await world.pass(prng.int(0, 60));
  }
  const revisions = await Promise.all(writes);
  await Promise.all(lockers);
  const problems = expected.flatMap((ok, at) => (ok === (revisions[at] !== null) ? [] : [`outcome of write ${at}`]));
  const applied = revisions.filter((revision) => revision !== null);
  if (applied.some((revision, at) => at > 0 && revision <= must(applied[at - 1], 'a revision'))) problems.push('order');
  if (Number((await other.get(total)).value) !== applied.length) problems.push('total');
  return problems;
}

for (const seed of listSeeds(rounds(12))) {
  await world.test(t, `a locked check holds up the later writes of its run, seed ${seed}`, async (t, kv) => {
    t.strictSame(await checkRandomRuns(kv, seed), []);
  });
}

for (const total of ['h-listed', 'z-listed']) {
  await world.test(t, `transactions that list a range and add to ${total} take few rounds`, async (t, kv) => {
    const order = (at: number): Promise<void> =>
      kv.transaction(async (tx) => {
        const items = await collect(tx.list({ prefix: `h-cart${at}/` }));
        tx.set(`h-order${at}`, items.length).sum(total, 1);
      });
    await order(-1);
    const beganMs = clock.nowMs;
    await order(-2);
    const aloneMs = clock.nowMs - beganMs;
    await times(50, order);
    t.ok(clock.nowMs - beganMs < 10 * aloneMs, `${clock.nowMs - beganMs} ms, at ${aloneMs} ms for one transaction`);
    t.equal(Number((await kv.get(total)).value), 52);
  });
}

await world.test(t, 'an unreachable range of a later member does not fail the earlier ones', async (t, other) => {
  await using kv = await connect(world.options(undefined, 'cut-off'));
  const prefixes = ['a-cut0/', 'a-cut1/', 'h-cut/', 'a-cut3/'];
  const gate = world.pass(200).then(() => {
    cluster.net.cut('cut-off', world.leaderOf(must(world.shardIds()[1], 'a shard')).name);
  });
  const outcomes = prefixes.map((prefix, at) =>
    kv
      .transaction(
        async (tx) => {
          await collect(tx.list({ prefix }));
          await gate;
          // They commit in one burst, and in this order.
          for (let turn = 0; turn < 20 * at; turn++) await Promise.resolve();
          tx.sum('z-cut', 1);
        },
        { timeoutMs: at < 3 ? 1_000 : 30_000 },
      )
      .then(
        () => 'ok',
        (error: unknown) => (error instanceof SkerryError ? error.code : String(error)),
      ),
  );
  t.strictSame(await Promise.all(outcomes.slice(0, 3)), ['ok', 'ok', 'DEADLINE_EXCEEDED']);
  cluster.net.healAll();
  t.equal(await outcomes[3], 'ok');
  t.equal(Number((await other.get('z-cut')).value), 3);
  await other.atomic().set('a-cut0/row', 1).set('a-cut3/row', 1).commit({ timeoutMs: 500 });
});

/**
 * Each transaction counts the rows of one list, and stores that number in a new row of another list. Blind
 * writes add rows too. In the order of their revisions, every count must be that of a serial execution.
 */
async function checkRandomGroups(reader: Kv, seed: number): Promise<string[]> {
  const prng = new Prng(seed);
  const clients = await times(2, (at) =>
    connect({ ...world.options(undefined, `lists-${seed}-${at}`), timeoutMs: 60_000 }),
  );
  const total = `${'ahz'.charAt(seed % 3)}-sum${seed}`;
  const lists = Array.from({ length: 12 }, (_, at) => `${'ahz'.charAt(at % 3)}-list${seed}/${at}/`);
  const pick = (): string => must(lists[prng.int(0, lists.length - 1)], 'a list');
  const rows: { key: string; list: string; counted: string | null }[] = [];
  const writes: Promise<unknown>[] = [];
  for (let burst = 0; burst < 5; burst++) {
    const kv = must(clients[prng.int(0, 1)], 'a client');
    for (let left = prng.int(4, 12); left > 0; left--) {
      const [list, counted] = [pick(), prng.chance(0.7) ? pick() : null];
      const key = `${list}${rows.length}`;
      rows.push({ key, list, counted });
      // A blind write commits when the transactions of its burst have read their ranges.
      const blind = (): Promise<unknown> => kv.atomic().set(key, 0).sum(total, 1).commit();
      writes.push(
        counted === null
          ? world.pass(prng.int(0, 6)).then(blind)
          : kv.transaction(async (tx) => {
              tx.set(key, (await collect(tx.list({ prefix: counted }))).length).sum(total, 1);
            }),
      );
    }
    await world.pass(prng.int(0, 80));
    if (prng.chance(0.2)) {
      world.dropResponses(`lists-${seed}-${prng.int(0, 1)}`);
      await world.pass(prng.int(1, 1_500));
      cluster.net.healAll();
    }
  }
  await Promise.all(writes);
  for (const client of clients) await client.close();
  const entries = await reader.getMany(rows.map(({ key }) => key));
  const stored = rows.map((row, at) => ({ ...row, entry: must(entries[at], 'an entry') }));
  const revisionOf = ({ entry }: (typeof stored)[number]): string => must(entry.revision, 'a revision');
  const problems = stored.flatMap((row) => {
    const earlier = stored.filter((one) => one.list === row.counted && revisionOf(one) < revisionOf(row));
    return row.entry.value === earlier.length ? [] : [`${row.key} has not counted ${earlier.length} rows`];
  });
  if (Number((await reader.get(total)).value) !== rows.length) problems.push('total');
  return problems;
}

for (const seed of listSeeds(rounds(12))) {
  await world.test(t, `groups with ranges are serializable, seed ${seed}`, async (t, kv) => {
    t.strictSame(await checkRandomGroups(kv, seed), []);
  });
}
