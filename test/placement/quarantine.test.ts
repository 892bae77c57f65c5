import t from 'tap';
import { must } from '../../src/base/assert.js';
import type { GetClusterStatusResponse, ShardStatus } from '../../src/gen/skerry/v1/admin.js';
import { AdminService } from '../../src/gen/skerry/v1/admin.js';
import { ReplicaRole } from '../../src/gen/skerry/v1/meta.js';
import type { Replica } from '../../src/gen/skerry/v1/meta.js';
import { assertMatch } from '../support/assertions.js';
import { ScriptedCluster } from './support/scripted_cluster.js';

t.test('a replica that its store reports as corrupt is replaced, and its store is told to destroy it', async (t) => {
  const cluster = await ScriptedCluster.start(3);
  await cluster.createKeyspace('ks', { shards: 1 });
  const shard = async (): Promise<ShardStatus> => must((await cluster.shards('ks'))[0], 'the shard');
  const status = (): Promise<GetClusterStatusResponse> => cluster.call(AdminService.getClusterStatus, {});
  const { route } = await shard();
  const { shardId, epoch, replicas } = must(route?.shard, 'the shard');
  const damaged = must(
    cluster.stores.find((store) => store.storeId !== route?.leaderStoreId),
    'a store that does not lead',
  );
  const onDamaged = (all: readonly Replica[]): Replica | undefined => all.find((r) => r.storeId === damaged.storeId);
  const { replicaId } = must(onDamaged(replicas), 'its replica');
  damaged.quarantined = [{ shardId, replicaId, epoch, keyspaceId: 0 }];

  await cluster.until('another replica is there', async () => {
    const now = onDamaged((await shard()).route?.shard?.replicas ?? []);
    return now !== undefined && now.replicaId !== replicaId && now.role === ReplicaRole.VOTER;
  });
  assertMatch(t, (await status()).findings, [`store ${damaged.storeId} has 1 replica that lost data`]);
  await cluster.until('the operator has ended', async () => (await status()).operatorsRunning === 0);
  t.strictSame((await status()).cures, [`skerry shard why ${shardId}`]);
  const destroys = (): unknown[] =>
    damaged.commands.flatMap(({ command }) => (command?.$case === 'destroyReplica' ? [command.value] : []));
  await cluster.until('the store gets the command', () => destroys().length > 0);
  assertMatch(t, destroys()[0], { shardId, replicaId });
  damaged.quarantined = [];
  await cluster.until('no finding is left', async () => (await status()).findings.length === 0);
  t.pass('no health issue remains');
});
