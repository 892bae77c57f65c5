import t from 'tap';
import { AdminService } from '../../../src/gen/skerry/v1/admin.js';
import { KeyspaceState } from '../../../src/gen/skerry/v1/meta.js';
import { ScriptedCluster } from '../support/scripted_cluster.js';

t.test('a keyspace of 16,384 shards is created and listed', async (t) => {
  const cluster = await ScriptedCluster.start(3);
  const created = await cluster.createKeyspace('large', { shards: 16_384 });
  t.equal(created.error, undefined);
  t.equal(created.keyspace?.state, KeyspaceState.READY);
  const { shards, more } = await cluster.call(AdminService.listShards, { keyspace: 'large', limit: 16_384 });
  t.equal(shards.length, 16_384);
  t.equal(more, false);
  const led = [1, 2, 3].map((id) => shards.filter((s) => s.route?.leaderStoreId === id).length);
  t.ok(Math.max(...led) - Math.min(...led) <= 1, led.join(' '));
});
