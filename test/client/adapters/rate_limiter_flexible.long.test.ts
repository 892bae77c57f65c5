import { RateLimiterRes } from 'rate-limiter-flexible';
import t from 'tap';
import { RateLimiterSkerry } from '../../../src/client/adapters/rate_limiter_flexible.js';
import { startCluster } from '../../../src/testing/index.js';
import { assertMatch, assertRejects } from '../../support/assertions.js';
import { kvsFor } from './support.js';

/** Runs the real rate-limiter-flexible against real servers. Each client stands for one process. */

const clients = await kvsFor(t, 3);

/** The same limiter in three processes. */
function limiters(name: string, options: { points: number; duration: number; blockDuration?: number }) {
  return clients.map((kv) => new RateLimiterSkerry({ storeClient: kv.at('limits', name), ...options }));
}

t.test('concurrent processes share the points exactly', async (t) => {
  const all = limiters('shared', { points: 50, duration: 3_600 });
  const calls = all.flatMap((limiter) => Array.from({ length: 40 }, () => limiter.consume('a')));
  const outcomes = await Promise.allSettled(calls);
  const refused = outcomes.flatMap((outcome) => (outcome.status === 'rejected' ? [outcome.reason as unknown] : []));
  t.equal(refused.length, 70);
  t.ok(refused.every((reason) => reason instanceof RateLimiterRes && reason.msBeforeNext > 0));
  assertMatch(t, await all[0]?.get('a'), { consumedPoints: 120, remainingPoints: 0 });
});

t.test('a new window begins when the old one has expired', async (t) => {
  // This test advances the clock, so it has a cluster of its own.
  await using cluster = await startCluster();
  const limiter = new RateLimiterSkerry({ storeClient: await cluster.connect(), points: 1, duration: 60 });
  assertMatch(t, await limiter.consume('a'), { isFirstInDuration: true, remainingPoints: 0 });
  const refused = await limiter.consume('a').catch((reason: unknown) => reason);
  if (!(refused instanceof RateLimiterRes)) throw refused;
  // The margin covers the difference between the clocks of the client and the stores.
  await cluster.advance(refused.msBeforeNext + 1_000);
  assertMatch(t, await limiter.consume('a'), { isFirstInDuration: true });
  assertMatch(t, await limiter.get('a'), { consumedPoints: 1 });
});

t.test('a block that begins during a burst rejects all further requests', async (t) => {
  const all = limiters('burst', { points: 10, duration: 60, blockDuration: 60 });
  const calls = Array.from({ length: 100 }, () => all.map((limiter) => limiter.consume('a'))).flat();
  const outcomes = await Promise.allSettled(calls);
  t.equal(outcomes.filter(({ status }) => status === 'fulfilled').length, 10);
});

t.test('rewarding, setting, blocking and deleting points affects all processes', async (t) => {
  const [one, two] = limiters('changes', { points: 5, duration: 0 });
  if (one === undefined || two === undefined) throw new Error('no limiters');
  await one.consume('a', 3);
  assertMatch(t, await two.reward('a', 2), { consumedPoints: 1 });
  assertMatch(t, await two.penalty('a', 3), { consumedPoints: 4, msBeforeNext: -1 });
  await one.set('a', 2, 60);
  assertMatch(t, await two.get('a'), { consumedPoints: 2, remainingPoints: 3 });
  await one.block('a', 60);
  await assertRejects(t, two.consume('a'), { remainingPoints: 0 });
  t.equal(await two.delete('a'), true);
  t.equal(await two.delete('a'), false);
  t.equal(await one.get('a'), null);
  for await (const { expiresAt } of one.client.list({})) t.not(expiresAt, null, 'no counter is left behind for ever');
});
