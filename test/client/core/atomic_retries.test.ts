import t, { type Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import type { SkerryClient } from '../../../src/client/index.js';
import { assertMatch } from '../../support/assertions.js';
import { SimWorld } from '../support/sim_world.js';

/* Atomic writes that share a counter, with real stores on virtual time. */

async function start(t: Test) {
  const world = await SimWorld.start({ splitKeys: ['m'] });
  const client = await world.connect({ timeoutMs: 50_000 });
  t.teardown(() => client.close());
  await world.resolve(client.set('first', '1'));
  const shardId = must(world.shardIds()[0], 'a shard');
  const split = async (): Promise<void> => {
    await world.clock.advance(100);
    await world.admin((admin) => admin.splitShard({ shardId, splitKey: 'f', wait: true }));
    world.leaderOf(shardId).kill();
    world.cluster.net.healAll();
  };
  return { world, client, shardId, split };
}

const upTo = (count: number): number[] => Array.from({ length: count }, (_, at) => at + 1);

/** Stores orders and counts them. Returns the count that each has seen. */
function order(client: SkerryClient, count: number): Promise<unknown[]> {
  return Promise.all(
    upTo(count).map(async (number) => {
      const mutations = [
        { type: 'set', key: `a${number}`, value: '' },
        { type: 'fold', key: 'k', by: 'sum', operand: 1n },
      ] as const;
      const answer = await client.write({ mutations, report: true });
      return answer.ok && Number(answer.findings[1]?.counter.readBigInt64BE());
    }),
  );
}

await t.test('writes with one common key share Raft entries and keep their order', async (t) => {
  const { world, client, shardId } = await start(t);
  const machine = must(world.leaderOf(shardId).store?.replicas.machine(shardId), 'the shard');
  const before = machine.applied.index;
  t.strictSame(await world.resolve(order(client, 100)), upTo(100));
  t.ok(machine.applied.index - before <= 4, `${machine.applied.index - before} entries`);
});

await t.test('no write of a run overtakes one whose own key is locked', async (t) => {
  const { world, client, shardId } = await start(t);
  const { locks } = must(world.leaderOf(shardId).store?.replicas.machine(shardId), 'the shard').state;
  const crashing = await world.connectSilent();
  const mutations = ['x', 'y', 'a3'].map((key) => ({ type: 'set', key, value: '' }) as const);
  const ended = Promise.allSettled([crashing.write({ mutations })]);
  while (locks.isEmpty) await world.clock.advance(1);
  crashing.close();
  await ended;
  t.strictSame(await world.resolve(order(client, 6)), upTo(6));
});

for (const lost of ['response', 'request']) {
  await t.test(`writes are applied once if a split separates their keys after a lost ${lost}`, async (t) => {
    const { world, client, split } = await start(t);
    if (lost === 'response') world.dropResponses('client-1');
    else for (const { name } of world.cluster.stores) world.cluster.net.cut('client-1', name);
    const counts = order(client, 3);
    await split();
    t.strictSame(await world.resolve(counts), upTo(3));
    t.strictSame(await world.resolve(order(client, 1)), [4]);
  });
}

await t.test('a failed check of a lost run is not evaluated again after the later writes', async (t) => {
  const { world, client, split } = await start(t);
  await world.resolve(client.set('a', 'old'));
  world.dropResponses('client-1');
  const mutations = ['a', 'k'].map((key) => ({ type: 'set', key, value: 'new' }) as const);
  const creation = client.write({ checks: [{ key: 'a', revision: 0 }], mutations });
  const deletion = client.delete('a');
  await split();
  const [outcome] = await world.resolve(Promise.all([creation, deletion]));
  t.strictSame(outcome, { ok: false, conflicts: [Buffer.from('a')] });
  t.equal(await world.resolve(client.get('a')), null);
});

await t.test('a write learns its outcome if its condition failed in a lost response, and holds now', async (t) => {
  const { world, client } = await start(t);
  const other = await world.connect();
  t.teardown(() => other.close());
  const create = async (key: string, ...keys: string[]): Promise<boolean> => {
    const mutations = keys.map((one) => ({ type: 'set', key: one, value: 'new' }) as const);
    return (await client.write({ checks: [{ key, revision: 0 }], mutations })).ok;
  };
  const writes: Record<string, (key: string) => Promise<unknown>> = {
    check: (key) => create(key, key),
    'first of two shards': (key) => create(key, key, 'z'),
    'last of two shards': (key) => create(key, 'z', key),
    'compare-and-swap': async (key) => (await client.compareAndSwap(key, null, 'new')).swapped,
    counter: (key) => client.write({ mutations: [{ type: 'fold', key, by: 'sum', operand: 1n }] }),
  };
  const shardId = must(world.shardIds()[0], 'a shard');
  for (const [key, write] of Object.entries(writes)) {
    await world.resolve(client.set(key, 'old'));
    world.cluster.net.cut(world.leaderOf(shardId).name, 'client-1');
    const written = write(key).catch((error: unknown) => error);
    await world.clock.advance(100);
    await world.resolve(other.delete(key));
    // The client gives up its connection meanwhile.
    await world.clock.advance(20_000);
    world.cluster.net.healAll();
    const outcome = await world.resolve(written);
    // A session keeps the rejection of a check or a counter. The other writes are evaluated again.
    const isApplied = key !== 'check' && key !== 'counter';
    if (key === 'counter') assertMatch(t, outcome, { code: 'FAILED_PRECONDITION' });
    else t.equal(outcome, isApplied, key);
    t.equal((await world.resolve(client.get(key))) !== null, isApplied, `${key}: the key agrees with the outcome`);
  }
});
