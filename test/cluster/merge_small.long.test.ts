import t from 'tap';
import { type AdminClient, SkerryClient } from '../../src/client/index.js';
import { RegisterLoad } from './register_load.js';
import { clusterFor, eventually, shardsOf, storesOf } from './support.js';

// The timeout only detects hangs. It is generous because the machine may be busy.
t.setTimeout(600_000);

const keyspace = 'default';
const rows = 600;

/**
 * Small thresholds for the test: a shard with more than 100 rows is split, and two shards with fewer than 50
 * rows in total are merged. The cooldown is 0, so that oscillation between splits and merges would show.
 */
const placementFlags = [
  ...['--shards-split-keys', '100', '--shards-merge-keys', '25', '--shards-rest-ms', '0'],
  ...['--shards-split-bytes', '0', '--shards-split-work', '0'],
];

/** Describes what is blocking placement, to diagnose a timeout. */
async function reasonsOf(admin: AdminClient): Promise<string> {
  const shards = await shardsOf(admin, keyspace);
  const explanations = await Promise.all(
    shards.map(async (shard) => ({ shard, why: await admin.whyShard(shard.route?.shard?.shardId ?? 0) })),
  );
  return JSON.stringify(explanations, null, 1);
}

t.test('shards split as rows are added and merge as they are deleted, without client errors', async (t) => {
  const cluster = await clusterFor(t, { stores: 4, placementFlags });
  await cluster.createKeyspace(keyspace, { shards: 2 });
  const client = await SkerryClient.connect({ placement: cluster.placement });
  t.teardown(() => client.close());
  const load = new RegisterLoad(client, 'small', 12);
  load.allowsMerges = true;
  load.start();
  await load.ackedMore(50);
  const names = Array.from({ length: rows }, (_, at) => `row/${at}`);
  await Promise.all(names.map((name) => client.set(name, name)));
  await cluster.withAdmin(async (admin) => {
    const most = await eventually(
      'the keyspace has split',
      async () => {
        const { length } = await shardsOf(admin, keyspace);
        return length >= 6 ? length : null;
      },
      240_000,
    );
    const places = new Set((await shardsOf(admin, keyspace)).map((shard) => storesOf(shard).join()));
    t.comment(`${most} shards on ${places.size} sets of stores`);
    await Promise.all(names.map((name) => client.delete(name)));
    await eventually(
      'the keyspace has as many shards as it began with',
      async () => ((await shardsOf(admin, keyspace)).length === 2 ? true : null),
      240_000,
    ).catch(async (error: unknown) => {
      t.comment(await reasonsOf(admin));
      throw error;
    });
    await load.ackedMore(100);
    t.equal((await shardsOf(admin, keyspace)).length, 2, 'and stays there');
  });
  const report = await load.stop();
  t.strictSame(report.violations, [], 'no read was stale and no acknowledged write is missing');
  t.strictSame([...report.failures], [], 'no operation failed');
  t.comment(`${report.writes} writes, ${report.reads} reads, longest gap ${Math.round(report.longestGapMs)} ms`);
});
