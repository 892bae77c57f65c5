import t, { type Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { SimWorld } from '../support/sim_world.js';
import { furtherTest } from '../../support/rounds.js';

/* A leader that is cut off from the other servers, but not from the client, holds the writes it accepts. */

for (const hasPlacement of [true, false]) {
  const title = `writes that a deposed leader holds move to its successor, ${hasPlacement ? 'with' : 'without'} placement`;
  t.test(title, async (t) => {
    const world = await SimWorld.start({});
    const { clock, cluster } = world;
    const client = await world.connect();
    t.teardown(() => client.close());
    const increment = () =>
      client.write({ mutations: [{ type: 'fold', key: 'counter', by: 'sum', operand: 1n }] }).then(() => clock.nowMs);
    await world.resolve(increment());
    const leader = world.leaderOf(must(world.shardIds()[0], 'a shard'));
    if (!hasPlacement) for (const member of cluster.placements) member.kill();
    const peers = [...cluster.stores, ...cluster.placements].filter(({ name }) => name !== leader.name);
    // The followers still get the next entries, so a retry that was not deduplicated would count twice.
    for (const { name } of peers) cluster.net.cut(name, leader.name);
    const held = Promise.all([increment(), increment(), increment()]);
    await clock.advance(20);
    for (const { name } of peers) cluster.net.cut(leader.name, name);

    const others: Promise<number>[] = [];
    for (let at = 0; at < 100; at++) {
      others.push(client.set(`other/${at}`, '').then(() => clock.nowMs));
      await clock.advance(50);
    }
    const servedAgainMs = Math.min(...(await world.resolve(Promise.all(others))));
    const lateMs = Math.max(...(await world.resolve(held))) - servedAgainMs;
    t.ok(lateMs < 100, `they completed ${lateMs} ms after the shard's first other write`);
    t.equal((await world.resolve(client.get('counter')))?.readBigInt64BE(), 4n, 'each was applied once');
  });
}

async function loseLeader(t: Test, fault: 'pause' | 'kill') {
  const world = await SimWorld.start({});
  const runtime = world.newProcess();
  const client = await world.connect(world.options(runtime));
  t.teardown(() => client.close());
  await world.resolve(client.set('key', ''));
  world.leaderOf(must(world.shardIds()[0], 'a shard'))[fault]();
  return { world, clock: world.clock, client, runtime };
}

for (const fault of ['pause', 'kill'] as const) {
  t.test(`after a ${fault} of the leader, all waiting calls continue as soon as its successor is known`, async (t) => {
    const { world, clock, client } = await loseLeader(t, fault);
    const calls = Array.from({ length: 40 }, (_, at) =>
      (at % 2 === 0 ? client.set(`key/${at}`, '') : client.get('key')).then(() => clock.nowMs),
    );
    const times = await world.resolve(Promise.all(calls));
    const spreadMs = Math.max(...times) - Math.min(...times);
    t.ok(spreadMs < 60, `they completed within ${spreadMs} ms`);
  });
}

t.test('a client learns of a new leader directly after the election', async (t) => {
  const { world, clock, client } = await loseLeader(t, 'pause');
  const write = client.set('key', '');
  const countLeaders = () => world.cluster.stores.filter(({ store }) => store?.multi.leaderCount === 1).length;
  await clock.until(() => countLeaders() === 2, 'a successor of the frozen leader');
  const electedMs = clock.nowMs;
  await world.resolve(write);
  t.ok(clock.nowMs - electedMs < 35, `the write completed ${clock.nowMs - electedMs} ms after the election`);
});

furtherTest(t, 'a client with a busy event loop resumes its backlog as quickly as an idle one', async (t) => {
  const { world, clock, client, runtime } = await loseLeader(t, 'kill');
  const times: number[] = [];
  const calls = Array.from({ length: 1_500 }, () => client.get('key').then(() => times.push(clock.nowMs)));
  await clock.until(() => times.length > 0, 'the first response');
  runtime.pause();
  await clock.advance(60);
  runtime.resume();
  const resumedMs = clock.nowMs;
  await world.resolve(Promise.all(calls));
  const lateMs = Math.max(...times) - resumedMs;
  t.ok(lateMs < 10, `the last call completed ${lateMs} ms after the event loop became free`);
});

t.test('calls that backpressure keeps from a frozen leader also move to its successor', async (t) => {
  const { world, clock, client } = await loseLeader(t, 'pause');
  const calls: Promise<number>[] = [];
  for (let at = 0; at < 8; at++) {
    calls.push(client.set(`key/${at}`, Buffer.alloc(at < 5 ? 2 ** 20 : 1)).then(() => clock.nowMs));
    await clock.advance(10);
  }
  const times = await world.resolve(Promise.all(calls));
  const spreadMs = Math.max(...times) - Math.min(...times);
  t.ok(spreadMs < 200, `they completed within ${spreadMs} ms`);
});
