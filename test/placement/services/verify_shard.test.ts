import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { AdminService, ReplicaCheckState, VerifyOutcome } from '../../../src/gen/skerry/v1/admin.js';
import { placementRegistry } from '../../../placement/placement_metrics.js';
import { assertMatch } from '../../support/assertions.js';
import { ScriptedCluster } from '../support/scripted_cluster.js';

t.test('VerifyShard names the replica that differs, and so do the cluster status and the metrics', async (t) => {
  const cluster = await ScriptedCluster.start(3);
  await cluster.createKeyspace('ks', { shards: 1 });
  const { shardId } = must((await cluster.shards('ks'))[0]?.route?.shard, 'the shard');
  const verify = (id = shardId) => cluster.call(AdminService.verifyShard, { shardId: id });
  const findings = async (): Promise<string[]> => (await cluster.call(AdminService.getClusterStatus, {})).findings;
  const registry = placementRegistry(cluster.group.memberOf(cluster.group.leader));
  const counted = async (): Promise<string | undefined> =>
    /^skerry_placement_inconsistent_shards (.*)$/m.exec(await registry.metrics())?.[1];

  assertMatch(t, await verify(), { error: undefined, shardId, outcome: VerifyOutcome.CONSISTENT, index: 9 });
  t.strictSame([await findings(), await counted()], [[], '0']);

  const odd = cluster.store(2);
  odd.checksum = 8;
  const answer = await verify();
  t.equal(answer.outcome, VerifyOutcome.INCONSISTENT);
  t.strictSame(
    answer.replicas.filter((r) => r.state === ReplicaCheckState.ODD).map((r) => r.storeId),
    [odd.storeId],
  );
  assertMatch(t, await findings(), [
    new RegExp(`shard ${shardId} differs from most replicas: \\d+ on store ${odd.storeId} `),
  ]);
  t.equal(await counted(), '1');

  odd.checksum = 7;
  t.equal((await verify()).outcome, VerifyOutcome.CONSISTENT);
  t.strictSame([await findings(), await counted()], [[], '0']);
  assertMatch(t, (await verify(999)).error, { detail: { $case: 'shardNotFound' } });
});
