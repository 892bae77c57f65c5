import { setTimeout as sleep } from 'node:timers/promises';
import t, { type Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { nodeRuntime } from '../../../src/base/node_runtime.js';
import { KeyspaceClient } from '../../../src/client/core/keyspace_client.js';
import { AdminClient } from '../../../src/client/index.js';
import { keyRow } from '../../../src/frontends/redis/data/rows.js';
import { requestMsMax } from '../../../src/frontends/redis/limits.js';
import { startCluster, type TestCluster } from '../../../src/testing/index.js';
import { changeShard, leaderOf, shardId } from '../../cluster/support.js';
import { until } from '../../placement/support/running_members.js';
import { createUnreplicatedKeyspace } from '../../support/keyspaces.js';
import { redisFor, serveRedis } from './support.js';
import { WireClient } from './wire_client.js';

t.test('a pipeline that waits for an unavailable shard does not delay other connections', async (t) => {
  const { cluster, connect } = await redisFor(t, {}, 2);
  const client = await KeyspaceClient.connect({ ...cluster.connection, keyspace: 'redis', runtime: nodeRuntime() });
  const names = Array.from({ length: 100 }, (_, at) => `key:${at}`);
  const keysAt = (storeId: number): string[] =>
    names.filter((name) => client.leaderOf(keyRow(Buffer.from(name), 0)) === storeId);
  const [[before = '', after = '', afterScript = ''], [lost = '']] = [keysAt(1), keysAt(2)];
  client.close();
  const [waiting, scripting, other] = [connect(), connect(), connect()];
  await Promise.all([waiting, scripting, other].map((redis) => redis.ping()));
  const store = must(cluster.stores[1], 'the second store');
  await store.kill();
  const script = scripting.eval("return redis.call('set', KEYS[1], 1)", 1, `{${lost}}script`);
  await other.ping();
  const late = [script, scripting.set(afterScript, 'late')];
  const pipeline = waiting.pipeline().set(before, 'early').set(lost, 'late').set(after, 'late').exec();
  await until('the first write is applied', async () => (await other.get(before)) !== null);
  t.strictSame(await other.pipeline().getset(after, 1).getset(afterScript, 1).get(before).exec(), [
    [null, null],
    [null, null],
    [null, 'early'],
  ]);
  await store.start();
  // Whether these succeed depends on how long the restart takes.
  await Promise.allSettled([pipeline, ...late]);
  t.strictSame(await other.mget(after, afterScript), ['late', 'late']);
});

/** Sends a pipeline on a new connection. An error is reduced to its first word. */
async function send(t: Test, port: number, pipeline: string): Promise<string> {
  const client = new WireClient(port);
  t.teardown(() => client.close());
  const lines = pipeline.split('; ');
  client.write([...lines, ''].join('\r\n'));
  return (await Promise.all(lines.map(() => client.next())))
    .map((reply) => reply.replace(/^(-\w+).*/, '$1'))
    .join('; ');
}

/** Advances the cluster's time until the work has finished, and returns its result and that time. */
async function finish<T>(cluster: TestCluster, work: Promise<T>): Promise<[T, number]> {
  const beganMs = cluster.now();
  const finished = work.then(() => true);
  while (!(await Promise.race([finished, sleep(5, false)]))) await cluster.advance(50);
  return [await work, cluster.now() - beganMs];
}

for (const fault of ['kill', 'stall'] as const) {
  t.test(`after ${fault}() of a shard that has just responded, only its own commands fail`, async (t) => {
    const {
      cluster,
      ports: [port = 0],
    } = await redisFor(t, {}, 2);
    const client = await KeyspaceClient.connect({ ...cluster.connection, keyspace: 'redis' });
    const tags = Array.from({ length: 100 }, (_, at) => `{${at}}`);
    const [[a, b, c, d, e] = [], [x, y, z, w] = []] = [1, 2].map((id) =>
      tags.filter((tag) => client.leaderOf(keyRow(Buffer.from(tag), 0)) === id),
    );
    client.close();
    const script = (key = ''): string => `EVAL "return redis.call('incr','${key}')" 0`;
    await send(t, port, [script(`${a}warm`), ...[a, b, c, d, e, x, y, z, w].map((key) => `SET ${key} 0`)].join('; '));
    await send(t, port, `MGET ${[a, b, c, d, e].join(' ')}`);
    const store = must(cluster.stores[1], 'the second store');
    await store[fault]();
    const expected = new Map([
      [`INCR ${a}n; INCR ${x}; INCR ${a}n; INCR ${x}2; INCR ${a}n`, ':1; -CLUSTERDOWN; :2; -CLUSTERDOWN; :3'],
      // The lost shard would be the primary of the first commit, and a secondary of the second.
      [`SET ${y} 1; SET ${y}2 1; SET ${b} 5`, '-CLUSTERDOWN; -CLUSTERDOWN; +OK'],
      [`MULTI; MSET ${c} 5 ${c}2 5 ${z} 5; EXEC; GET ${z}`, '+OK; +QUEUED; -CLUSTERDOWN; -CLUSTERDOWN'],
      [`${script(w)}; INCR ${d}n`, '-CLUSTERDOWN; :1'],
      [`GET ${e}; GET ${x}; GET ${e}; GET ${x}`, '$1 0; -CLUSTERDOWN; $1 0; -CLUSTERDOWN'],
    ]);
    const stuck = Promise.all([...expected.keys()].map((pipeline) => send(t, port, pipeline)));
    await send(t, port, 'PING');
    const [others, othersMs] = await finish(
      cluster,
      send(t, port, [a, b, c, d].map((key) => `INCR ${key}`).join('; ')),
    );
    t.equal(others, ':1; :1; :1; :1');
    t.ok(othersMs < requestMsMax, 'another connection does not wait for a timeout');
    const [replies, restMs] = await finish(cluster, stuck);
    t.strictSame(replies, [...expected.values()]);
    t.ok(othersMs + restMs < 2 * requestMsMax, 'the commands of a pipeline share one timeout');
    const resumed = send(t, port, `INCR ${y}; INCR ${b}; INCR ${z}; INCR ${c}`);
    await store.start();
    t.equal((await finish(cluster, resumed))[0], ':1; :6; :1; :2', 'the failed commands have had no effect');
  });
}

t.test('a leader that has a lease but no quorum does not get the commit of a pipeline', async (t) => {
  const {
    cluster,
    ports: [port = 0],
  } = await redisFor(t, {}, 3);
  const admin = await AdminClient.connect(cluster.connection);
  await changeShard(
    admin,
    'redis',
    ([first]) => first,
    (shard) => admin.removeReplica({ shardId: shardId(shard), storeId: 1, wait: true }),
  );
  const leader = await changeShard(
    admin,
    'redis',
    ([first]) => first,
    async (shard) => leaderOf(shard),
  );
  admin.close();
  // This tag is in slot 0.
  await send(t, port, 'SET {06S}1 0');
  const follower = must(
    cluster.stores.find(({ id }) => id !== 1 && id !== leader),
    'the other voter',
  );
  await follower.stall();
  const stuck = send(t, port, 'SET {06S}1 1; SET {06S}2 1; SET a 5');
  await send(t, port, 'PING');
  t.equal((await finish(cluster, send(t, port, 'INCR a')))[0], ':1');
  await follower.start();
  t.match((await finish(cluster, stuck))[0], /; \+OK$/);
});

t.test('without the keyspace, commands fail with the remedy, and a silent connection is served later', async (t) => {
  const cluster = await startCluster({ stores: 1 });
  const server = await serveRedis(cluster, 1);
  const [early, silent] = [new WireClient(server.port), new WireClient(server.port)];
  t.teardown(async () => {
    for (const client of [early, silent]) client.close();
    await server.close();
    await cluster.stop();
  });
  early.write('PING\r\nSET a 1\r\n');
  const [replies] = await finish(cluster, Promise.all([early.next(), early.next()]));
  for (const reply of replies) t.match(reply, /^-CLUSTERDOWN .*skerry keyspace create redis --replicas 1/);
  await createUnreplicatedKeyspace(cluster, 'redis', {});
  t.equal((await finish(cluster, send(t, server.port, 'PING')))[0], '+PONG');
  t.equal(await silent.call('GET', 'a'), '$-1');
});
