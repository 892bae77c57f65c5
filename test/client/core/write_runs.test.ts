import t, { type Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import type { SkerryClient } from '../../../src/client/index.js';
import { assertMatch, assertRejects } from '../../support/assertions.js';
import { SimWorld } from '../support/sim_world.js';
import { furtherTest } from '../../support/rounds.js';

/* Concurrent writes of one client to one key, with real stores on virtual time. */

function sets(client: SkerryClient, count: number, key = 'key'): Promise<number[]> {
  return Promise.all(Array.from({ length: count }, (_, i) => client.set(key, `${i}`, { timeoutMs: 50_000 })));
}

function isAscending(revisions: readonly number[]): boolean {
  return revisions.every((revision, i) => revision > (revisions[i - 1] ?? 0));
}

async function start(t: Test): Promise<{ world: SimWorld; client: SkerryClient; shardId: number }> {
  const world = await SimWorld.start({ splitKeys: ['m'] });
  const client = await world.connect();
  t.teardown(() => client.close());
  await world.resolve(client.set('key', 'first'));
  return { world, client, shardId: must(world.shardIds()[0], 'a shard') };
}

furtherTest(t, '10,000 concurrent sets are all applied, in order, in few Raft entries', async (t) => {
  const { world, client, shardId } = await start(t);
  const machine = must(world.leaderOf(shardId).store?.replicas.machine(shardId), 'the shard');
  const before = { index: machine.applied.index, writes: machine.writeCount };
  const revisions = await world.resolve(sets(client, 10_000));
  t.ok(isAscending(revisions));
  t.equal(machine.writeCount - before.writes, 10_000);
  t.ok(machine.applied.index - before.index <= 20, `${machine.applied.index - before.index} entries`);
  assertMatch(t, await world.resolve(client.getEntry('key')), {
    value: Buffer.from('9999'),
    revision: revisions.at(-1),
  });
});

await t.test('two clients never get the same revision', async (t) => {
  const { world, client } = await start(t);
  const other = await world.connect();
  const both = await world.resolve(Promise.all([sets(client, 200), sets(other, 200)]));
  t.ok(both.every(isAscending));
  t.equal(new Set(both.flat()).size, 400);
  other.close();
});

await t.test('deletes, swaps and large values keep their order among sets', async (t) => {
  const { world, client } = await start(t);
  const large = Buffer.alloc(400_000);
  const before = [...Array.from({ length: 6 }, () => client.set('key', large)), client.set('key', 'a')];
  const swap = client.compareAndSwap('key', 'a', 'b');
  const after = [client.set('key', 'c'), client.delete('key')];
  t.ok(isAscending(await world.resolve(Promise.all([...before, ...after]))));
  t.equal((await swap).swapped, true);
  t.equal(await world.resolve(client.get('key')), null);
});

await t.test('a retried run takes effect once, and returns the revisions of its first attempt', async (t) => {
  const { world, client, shardId } = await start(t);
  const other = await world.connect();
  world.dropResponses('client-1');
  const pending = sets(client, 200);
  await world.clock.advance(100);
  const later = await world.resolve(other.set('key', 'later'));
  world.leaderOf(shardId).kill();
  world.cluster.net.healAll();
  const revisions = await world.resolve(pending);
  t.ok(isAscending([...revisions, later]));
  t.equal(String(await world.resolve(client.get('key'))), 'later');
  other.close();
});

await t.test('runs stay in order across a split and a leader change', async (t) => {
  const { world, client, shardId } = await start(t);
  const pending: Promise<number[]>[] = [];
  const writer = world.newProcess().every(20, () => void pending.push(sets(client, 5)));
  await world.admin((admin) => admin.splitShard({ shardId, splitKey: Buffer.from('e'), wait: true }));
  world.leaderOf(must(world.shardIds()[1], 'the shard of the key')).kill();
  await world.clock.advance(3_000);
  writer.cancel();
  const revisions = (await world.resolve(Promise.all(pending))).flat();
  t.ok(isAscending(revisions));
  t.equal((await world.resolve(client.getEntry('key')))?.revision, revisions.at(-1));
});

await t.test('a run waits for the lock of a transaction', async (t) => {
  const { world, client } = await start(t);
  const crashed = await world.connect();
  const mutations = ['x', 'y', 'key'].map((key) => ({ type: 'set', key, value: 'locked' }) as const);
  const answer = await world.resolve(crashed.write({ mutations }).finally(() => crashed.close()));
  t.ok(isAscending([answer.ok ? answer.revision : Infinity, ...(await world.resolve(sets(client, 50)))]));
});

await t.test('a write that is aborted before it is sent is left out of the run', async (t) => {
  const { world, client } = await start(t);
  const abort = new AbortController();
  const kept = sets(client, 3);
  const aborted = client.set('key', 'aborted', { signal: abort.signal });
  abort.abort();
  await assertRejects(t, world.resolve(aborted), { code: 'ABORTED' });
  t.ok(isAscending(await world.resolve(kept)));
  t.equal(String(await world.resolve(client.get('key'))), '2');
});
