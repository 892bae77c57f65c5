import t, { type Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { wholeKeyspace } from '../../../src/client/core/history/history_calls.js';
import { KeyspaceClient } from '../../../src/client/core/keyspace_client.js';
import { outsideCallbacks } from '../../../src/client/core/nested_writes.js';
import { connect, type ConnectOptions } from '../../../src/client/index.js';
import { serverIsBusy } from '../../../src/model/wire_errors.js';
import { ListRoutesRequest, PlacementService, WatchRoutesResponse } from '../../../src/gen/skerry/v1/placement.js';
import type { RpcChannel } from '../../../src/net/rpc/channel.js';
import { assertMatch } from '../../support/assertions.js';
import { errorOf } from '../support/set_up.js';
import { SimWorld } from '../support/sim_world.js';
import { dayMs, mergeFirstTwo, split, until } from './history/support.js';

/* Clients whose cache holds two routes, in a keyspace with a shard for each of these keys. */

const keys = ['a', 'b', 'c', 'd', 'e', 'f'];
const tiny = { listedShards: 1, cachedRoutes: 2 };
const world = await SimWorld.start({ splitKeys: keys.slice(1) });

function test(name: string, body: (test: Test) => Promise<void>): void {
  void t.test(name, (t) => world.resolve(body(t)));
}

/** `adapt` can change the client's channels. */
async function open(options: Partial<ConnectOptions> = {}, adapt?: (channel: RpcChannel) => void) {
  const base = world.options();
  const dial = (address: string): RpcChannel => {
    const channel = must(base.dial, 'a dial')(address);
    adapt?.(channel);
    return channel;
  };
  const client = await KeyspaceClient.connect({ ...base, ...tiny, dial, ...options });
  t.teardown(() => client.close());
  return client;
}

async function collect(rows: AsyncIterable<{ readonly key: Buffer }>): Promise<string[]> {
  const found: string[] = [];
  for await (const { key } of rows) found.push(String(key));
  return found;
}

test('a client fetches only the routes that it uses, and evicts the least recently used', async (t) => {
  const client = await open();
  const cached = (): string[] => client.shards().map(({ startKey }) => String(startKey));
  t.strictSame(cached(), []);
  await Promise.all([client.set('b', '1'), client.set('f', '1')]);
  t.strictSame(cached(), ['b', 'f']);
  await client.get('b');
  await client.get('d');
  await until(world, () => cached().length === 2);
  t.strictSame(cached(), ['b', 'd']);
});

test('calls on more shards than the cache holds have complete results', async (t) => {
  const client = await open();
  await client.history.setRetention(dayMs);
  const after = await client.history.closeRevision();
  await client.write({ mutations: keys.map((key) => ({ type: 'set', key, value: key })) });
  await split(world, 'cc');
  t.strictSame((await client.batchGet(keys)).map(String), keys);
  t.strictSame(await collect(client.scan()), keys);
  await mergeFirstTwo(world);
  t.strictSame(await collect(client.scan({ reverse: true })), keys.toReversed());
  t.equal(await client.count(), keys.length);
  t.equal((await client.listShards()).length, world.shardIds().length);
  const watched: string[] = [];
  for await (const changes of client.watch({ prefix: '' })) {
    if (watched.push(...changes.map(({ key }) => String(key))) >= keys.length) break;
  }
  t.strictSame(watched.sort(), keys);
  const logged: string[] = [];
  for await (const { changes } of client.history.changes({ after, upTo: await client.history.closeRevision() }))
    logged.push(...changes.map(({ key }) => String(key)));
  t.strictSame(logged.sort(), keys);
  const snapshot = await client.history.openSnapshot(wholeKeyspace, {});
  await client.deleteRangeByShard({ start: 'e' });
  await client.deleteRange({ start: 'b' });
  t.strictSame(await collect(client.scan()), ['a']);
  const scan = { ...wholeKeyspace, prefix: Buffer.alloc(0), limit: Infinity, pageSize: 10, keysOnly: true };
  const wait = { time: { timeoutMs: 10_000, endMs: Infinity }, signal: undefined };
  t.strictSame(await collect(snapshot.entries(scan, wait)), keys);
  await client.delete('a');
});

test('a transaction locks a range with more shards than the cache holds', async (t) => {
  await using kv = await connect({ ...world.options(), ...tiny });
  let runs = 0;
  await kv.transaction(async (transaction) => {
    let count = 0;
    for await (const entry of transaction.list({})) count += Number(entry.value);
    if (++runs === 1) await outsideCallbacks(() => kv.set('e', 5));
    transaction.set('a', count);
  });
  t.strictSame([runs, (await kv.get('a')).value], [2, 5]);
});

test('cachedRoutes: Infinity keeps every route that was used', async (t) => {
  const client = await open({ cachedRoutes: Infinity });
  await client.count();
  t.equal(client.shards().length, world.shardIds().length);
});

test('a keyspace that grows past the threshold stops pushing routes', async (t) => {
  const client = await open({ listedShards: world.shardIds().length });
  t.strictSame([client.isOnDemand, client.shards().length], [false, world.shardIds().length]);
  await split(world, 'ee');
  await until(world, () => client.isOnDemand);
  t.equal(await client.count({ start: 'e' }), await (await open()).count({ start: 'e' }));
});

test('lookups work with a member that ignores their keys and returns short pages', async (t) => {
  const client = await open({}, (channel) => {
    const unary = channel.unary.bind(channel);
    channel.unary = (method, request, options) => {
      if (method.path !== PlacementService.listRoutes.path) return unary(method, request, options);
      return unary(method, { ...request, ...ListRoutesRequest.create({ ...request, keys: [], limit: 2 }) }, options);
    };
  });
  t.strictSame(await client.batchGet(['b', 'bb', 'd', 'f']), [null, null, null, null]);
  t.equal(client.stats().lookUps, 1);
});

test('a rejected subscription is repeated after the hint, and calls work meanwhile', async (t) => {
  const times: number[] = [];
  const client = await open({}, (channel) => {
    channel.serverStream = (method, _request, handlers) => {
      times.push(world.clock.nowMs);
      const frame = WatchRoutesResponse.create({ error: serverIsBusy('placement.watchers', 2_000) });
      const bytes = PlacementService.watchRoutes.responseSerialize(frame);
      world.clock.addTimer(1, () => handlers.frame(method.responseDeserialize(bytes)));
      return { write: () => true, end: () => undefined, cancel: () => undefined };
    };
  });
  t.equal(await client.get('f'), null);
  await until(world, () => times.length === 2);
  t.ok(must(times[1], 'a retry') - must(times[0], 'an attempt') >= 2_000);
});

test('a call at a leader that is cut off from its peers moves to its successor', async (t) => {
  const client = await open();
  await client.set('f', '1');
  const shardId = client.shardOf('f');
  const leader = world.leaderOf(shardId);
  // The store still answers pings, so only placement can name the new leader.
  const peers = [...world.cluster.stores, ...world.cluster.placements].filter(({ name }) => name !== leader.name);
  for (const { name } of peers)
    for (const [from, to] of [
      [name, leader.name],
      [leader.name, name],
    ] as const)
      world.cluster.net.cut(from, to);
  const { lookUps } = client.stats();
  await client.set('f', '2');
  t.ok(client.stats().lookUps > lookUps);
  t.not(client.leaderOf('f'), 0);
  world.cluster.net.healAll();
});

test('without placement, cached routes work and a missing route fails every kind of call', async (t) => {
  const client = await open({ timeoutMs: 4_000 });
  await client.set('f', '3');
  for (const member of world.cluster.placements) member.kill();
  await client.set('f', '4');
  t.equal(String(await client.get('f')), '4');
  const calls = [
    client.get('a'),
    client.count(),
    collect(client.scan()),
    client.history.openSnapshot(wholeKeyspace, {}),
  ];
  for (const error of await Promise.all(calls.map((call) => errorOf(call))))
    assertMatch(t, error, { code: 'DEADLINE_EXCEEDED', retryable: true });
  assertMatch(t, await errorOf(client.listShards()), { code: 'PLACEMENT_UNAVAILABLE', retryable: true });
});
