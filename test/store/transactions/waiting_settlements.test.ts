import t from 'tap';
import { must } from '../../../src/base/assert.js';
import type { SkerryClient } from '../../../src/client/index.js';
import { settleWaitMs } from '../../../src/client/limits.js';
import { SimWorld } from '../../client/support/sim_world.js';

const world = await SimWorld.start({ splitKeys: ['m'] });
const client = await world.connect();
t.teardown(() => client.close());

const listLeaders = () =>
  world.shardIds().map((shardId) => {
    const { replicas } = must(world.leaderOf(shardId).store, 'a store');
    return { machine: must(replicas.machine(shardId), 'a replica'), group: must(replicas.group(shardId), 'a group') };
  });
const countEntries = (): number => listLeaders().reduce((sum, { group }) => sum + group.status().applied, 0);
const countLeft = (): number => listLeaders().reduce((sum, { machine }) => sum + machine.locks.size, 0);
const hasLocks = (): boolean => listLeaders().some(({ machine }) => machine.locks.hasLocks);

const commit = (from: SkerryClient, value: string): Promise<unknown> =>
  from.write({ mutations: ['a', 'z'].map((side) => ({ type: 'set', key: `${side}${value}`, value })) });

/** Commits twice, and returns shortly after the second commit, whose locks may wait. */
async function commitSteadily(value: string): Promise<void> {
  await world.clock.advance(1_000);
  await world.resolve(commit(client, 'first'));
  await world.clock.advance(settleWaitMs / 2);
  await world.resolve(commit(client, value));
  await world.clock.advance(settleWaitMs / 2);
}

await t.test('steady commits need two entries each, and leave nothing behind', async (t) => {
  await world.resolve(commit(client, 'warm'));
  await world.clock.advance(1_000);
  const [before, commits] = [countEntries(), 50];
  for (let at = 0; at < commits; at++) {
    await world.resolve(commit(client, String(at)));
    await world.clock.advance(10);
  }
  await world.clock.advance(1_000);
  t.equal(countLeft(), 0);
  t.ok(countEntries() - before <= 2 * commits + 4, `${countEntries() - before} entries`);
});

await t.test('a lone commit is resolved at once', async (t) => {
  await world.clock.advance(1_000);
  await world.resolve(commit(client, 'lone'));
  await world.clock.advance(settleWaitMs / 2);
  t.notOk(hasLocks());
});

await t.test('locks on an idle shard are resolved after the wait', async (t) => {
  await commitSteadily('idle');
  t.ok(hasLocks());
  await world.clock.advance(settleWaitMs);
  t.notOk(hasLocks());
});

await t.test('a read that meets a lock ends the wait', async (t) => {
  await commitSteadily('read');
  const runtime = world.newProcess();
  const beganMs = runtime.nowMs();
  t.strictSame((await world.resolve(client.batchGet(['aread', 'zread']))).map(String), ['read', 'read']);
  t.ok(runtime.nowMs() - beganMs < settleWaitMs / 2, `it took ${runtime.nowMs() - beganMs} ms`);
});

await t.test('a watched shard does not wait', async (t) => {
  const watch = client.watch(['a', 'z']);
  await world.resolve(watch.next());
  await commitSteadily('watched');
  t.notOk(hasLocks());
  await world.resolve(Promise.resolve(watch[Symbol.asyncDispose]()));
});
