import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { must } from '../../src/base/assert.js';
import { connect } from '../../src/client/index.js';
import type { LocalCluster } from '../../src/tools/local_cluster/local_cluster.js';
import type { ServerProcess } from '../../src/tools/local_cluster/server_process.js';
import { runSkerry } from '../tools/cli/support/run_skerry.js';
import { clusterFor, eventually, metric, shardId, shardsOf } from './support.js';

const shards = 24;
const twoSites = `voters: 3
spread: { over: [region, zone] }
leader: [{ zone: a }, { zone: b }]
never_lead: { zone: tie }
`;

async function startSites(t: Test): Promise<LocalCluster> {
  const first = 'region=eu,zone=a,host=h1';
  const storeFlags = ['--labels', first];
  const cluster = await clusterFor(t, { stores: 1, storeFlags });
  for (const labels of ['region=eu,zone=b,host=h2', 'region=us,zone=tie,host=h3']) {
    storeFlags[1] = labels;
    await cluster.addStore();
  }
  // Only the first store is restarted.
  storeFlags[1] = first;
  return cluster;
}

/** Runs a command whose last argument is a file with the policy, if there is one. */
async function skerry(cluster: LocalCluster, command: string, policy?: string): Promise<string> {
  const file = join(cluster.dataDir, 'policy.yaml');
  if (policy !== undefined) writeFileSync(file, policy);
  const args = [...command.split(' '), ...(policy === undefined ? [] : [file])];
  const { code, stdout, stderr } = await runSkerry(args, { env: { SKERRY_PLACEMENT: cluster.placement } });
  return code === 0 ? stdout.toString() : `failed: ${stderr}`;
}

async function read(store: ServerProcess, name: string): Promise<number> {
  return must([...(await metric(must(store.ready.metrics, 'an address'), name)).values()][0], name);
}

function untilLeadsAll(store: ServerProcess): Promise<boolean> {
  return eventually(
    `${store.name} leads all shards`,
    async () => (await read(store, 'skerry_leaders')) === shards || null,
  );
}

void t.test('the second site takes over from the first without placement, and hands back', async (t) => {
  const cluster = await startSites(t);
  const [a, b, tie] = cluster.stores as [ServerProcess, ServerProcess, ServerProcess];
  await cluster.createKeyspace('default', { shards });
  const set = 'keyspace policy set default --file';
  t.match(await skerry(cluster, set, twoSites.replace('tie', 'tei')), /^failed: .*the values of zone are a, b, tie/);
  t.match(await skerry(cluster, set, twoSites), /place-leader/);
  t.match(await skerry(cluster, 'keyspace policy get default'), /never_lead:\n {2}zone: tie/);
  await untilLeadsAll(a);
  const [shard] = await cluster.withAdmin((admin) => shardsOf(admin, 'default'));
  const why = await skerry(cluster, `shard why ${shardId(must(shard, 'a shard'))}`);
  t.match(why, /store 1 in eu\/a, .*store 3 in us\/tie/);
  t.match(why, /store 1 \(preference 1: zone=a.*store 2 \(preference 2: zone=b\), store 3 \(never: zone=tie\)/);

  const kv = await connect({ ...cluster.connection, timeoutMs: 60_000 });
  t.teardown(() => kv.close());
  const write = (value: number) => Promise.all(Array.from({ length: 200 }, (_, i) => kv.set(`k${i}`, value)));
  await write(1);
  // Once both followers have every entry, each of them could win.
  await cluster.withAdmin(async (admin) => {
    for (const one of await shardsOf(admin, 'default')) await admin.verifyShard(shardId(one));
  });
  const campaigns = await read(tie, 'skerry_elections_started_total');
  const placement = must(cluster.placements[0], 'a member');
  await Promise.all([placement.kill(), a.kill()]);
  await untilLeadsAll(b);
  t.equal(await read(tie, 'skerry_elections_started_total'), campaigns, 'the tie-breaker did not campaign');
  await write(2);

  await placement.start();
  await a.start();
  await untilLeadsAll(a);
  t.equal((await kv.get('k7')).value, 2);
});
