import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { keyspaceName } from '../../sim/workload.js';
import { assertMatch } from '../../support/assertions.js';
import { startWholeCluster } from '../support/whole_cluster.js';

const hourMs = 3_600_000;

for (const [before, after] of [
  [0, hourMs],
  [hourMs, 0],
  [hourMs, 2 * hourMs],
] as const) {
  t.test(`a recovered shard that missed the change of the retention from ${before} to ${after} gets it`, async (t) => {
    const { admin, clock, cluster, connect, store } = await startWholeCluster(t, { stores: 3, placements: 1 });
    const [survivor, lost] = [store(0), [store(1), store(2)]];
    const deadIds = lost.map(({ storeId }) => storeId);
    const client = await connect();
    t.teardown(() => client.close());
    await clock.resolve(client.history.setRetention(before));
    // The first shard keeps its majority, because the survivor is its only voter.
    await admin(async (one) => {
      const [first] = await one.listShards(keyspaceName);
      const { shardId } = must(first?.route?.shard, 'a shard');
      for (const storeId of deadIds) await one.removeReplica({ shardId, storeId, force: true, wait: true });
    });
    for (const { name } of lost) {
      cluster.net.cut(name, survivor.name);
      cluster.net.cut(survivor.name, name);
    }
    await clock.advance(3_000);
    await clock.resolve(client.history.setRetention(after));
    for (const machine of lost) machine.kill();
    await clock.advance(20_000);
    const confirmation = 'I accept that acknowledged writes may be lost';
    await admin(async (one) =>
      one.applyRecovery(deadIds, (await one.planRecovery(deadIds)).planId, confirmation, { wait: true }),
    );
    const expected = { retainMs: after, shards: 2, loggingShards: after === 0 ? 0 : 2 };
    assertMatch(t, await clock.resolve(client.history.status()), expected);
    survivor.powerCut();
    survivor.boot();
    await clock.advance(5_000);
    assertMatch(t, await clock.resolve(client.history.status()), expected, 'it is durable');
    if (after === 0) return;
    const closed = await clock.resolve(client.history.closeRevision());
    await clock.resolve(client.set('z', 'logged'));
    const upTo = await clock.resolve(client.history.closeRevision());
    const countChanges = async (): Promise<number> => {
      let count = 0;
      for await (const { changes } of client.history.changes({ after: closed, upTo })) count += changes.length;
      return count;
    };
    t.equal(await clock.resolve(countChanges()), 1, 'the recovered shard logs its changes');
  });
}
