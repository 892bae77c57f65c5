import t from 'tap';
import { compareReplicas, killAllStores, kills } from './scenario/kill_all.js';
import { clusterFor } from './support.js';

/* The scenario's kills of all stores, on their own. harper_binding.long.test.ts runs this file. */

t.setTimeout(300_000 + kills * 60_000);

void t.test('repeated kill -9 of all stores under load loses no acknowledged write', async (t) => {
  const cluster = await clusterFor(t);
  await cluster.createKeyspace('default', { shards: 16 });
  await killAllStores(t, cluster);
  await compareReplicas(t, cluster, 'default');
});
