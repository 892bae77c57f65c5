import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { ShardHealth } from '../../../src/client/core/router/shard_health.js';
import { connect } from '../../../src/client/index.js';
import { serviceIntervalMs } from '../../../src/client/limits.js';
import { moveLeader } from '../../sim/scenarios/stage.js';
import { SimWorld } from '../support/sim_world.js';

/** Returns the first letter of the verdict on shard 1 after each sweep that finds it awaited. */
function waitFor(health: ShardHealth, sweeps: number, latencyMs = 0): string {
  const letters = { responsive: '.', suspected: '?', silent: '!' };
  return Array.from({ length: sweeps }, (_, at) => {
    health.beginSweep(at * serviceIntervalMs);
    health.recordShardWait(1, latencyMs);
    // A probe and the requests of callers may both be in flight.
    health.recordShardWait(1);
    return letters[health.judgeShard(1)];
  }).join('');
}

t.test('an awaited shard becomes suspected and then silent, until it responds', async (t) => {
  const health = new ShardHealth();
  t.equal(waitFor(health, 7), '.????!!');
  t.strictSame([...health.silentSinceMs], [[1, 0]]);
  t.equal(health.judgeShard(2), 'responsive');
  health.recordResponse(1, 1);
  t.equal(health.judgeShard(1), 'responsive');
  t.equal(health.silentSinceMs.size, 0);
});

t.test('a distant shard gets twice its latency in addition', async (t) => {
  t.equal(waitFor(new ShardHealth(), 9, 150), '.???????!');
});

t.test('a silence does not grow while nothing is awaited, and is forgotten after a while', async (t) => {
  const health = new ShardHealth();
  waitFor(health, 3);
  for (let sweep = 0; sweep < 20; sweep++) health.beginSweep(0);
  t.equal(health.judgeShard(1), 'suspected');
  for (let sweep = 0; sweep < 40; sweep++) health.beginSweep(0);
  t.strictSame(health.listDoubtful(), []);
});

const world = await SimWorld.start({ splitKeys: ['g', 'm'] });
const { clock, cluster } = world;
for (const [at, shard] of cluster.shards().entries())
  await moveLeader(cluster, shard, must(cluster.stores[at], 'a store'));

await world.test(t, 'a group commit does not wait for a shard that other calls have found silent', async (t) => {
  await using kv = await connect(world.options(undefined, 'cut-off'));
  const add = (row: string): Promise<unknown> => kv.atomic().set(row, 1).sum('z-total', 1).commit({ timeoutMs: 3_000 });
  await add('a-warm');
  cluster.net.cut('cut-off', world.leaderOf(must(world.shardIds()[1], 'a shard')).name);
  const read = kv.get('h-read', { timeoutMs: 3_000 });
  await world.pass(800);
  const beganMs = clock.nowMs;
  const writes = [add('a-row1'), add('a-row2')];
  const ended = Promise.allSettled([read, add('h-row')]);
  await Promise.all(writes);
  t.ok(clock.nowMs - beganMs < 400, `the earlier members took ${clock.nowMs - beganMs} ms`);
  t.ok((await ended).every(({ status }) => status === 'rejected'));
});
