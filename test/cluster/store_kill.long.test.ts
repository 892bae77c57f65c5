import t from 'tap';
import { SkerryClient } from '../../src/client/index.js';
import { RegisterLoad } from './register_load.js';
import { clusterFor, eventually, shardsOf, storesOf } from './support.js';

// The timeout only detects hangs. It is generous because the machine may be busy.
t.setTimeout(300_000);

t.test('kill -9 of a store under load loses nothing, and the store comes back and catches up', async (t) => {
  const cluster = await clusterFor(t);
  await cluster.createKeyspace('default', { shards: 16 });
  const client = await SkerryClient.connect({ placement: cluster.placement });
  t.teardown(() => client.close());
  const load = new RegisterLoad(client, 'kill', 40);
  load.start();
  await load.ackedMore(500);

  for (const victim of cluster.stores.slice(0, 2)) {
    await victim.kill('SIGKILL');
    // Two of three stores are a majority, so writes continue on every register.
    await load.ackedMore(500);
    await victim.start();
    await cluster.withAdmin((admin) =>
      eventually('every replica of every shard has caught up', async () => {
        const shards = await shardsOf(admin, 'default');
        const healthy = shards.every(
          (shard) =>
            shard.route?.leaderStoreId !== 0 &&
            storesOf(shard).length === 3 &&
            shard.progress.length === 3 &&
            shard.progress.every((replica) => !replica.down && !replica.pending),
        );
        return healthy ? true : null;
      }),
    );
    await load.ackedMore(200);
  }

  const report = await load.stop();
  t.strictSame(report.violations, [], 'no read was stale and no acknowledged write is missing');
  t.strictSame([...report.failures], [], 'no operation failed');
  t.comment(`${report.writes} writes, ${report.reads} reads, longest gap ${Math.round(report.longestGapMs)} ms`);

  // Check the content of every replica with follower reads at each store.
  const fresh = await SkerryClient.connect({ placement: cluster.placement });
  t.teardown(() => fresh.close());
  await load.verify(fresh);
  t.strictSame(load.report().violations, []);
});
