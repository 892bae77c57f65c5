import t from 'tap';
import { ShardHealth } from '../../../src/client/core/router/shard_health.js';
import { serviceIntervalMs } from '../../../src/client/limits.js';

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
