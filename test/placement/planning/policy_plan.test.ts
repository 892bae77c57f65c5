import assert from 'node:assert/strict';
import t from 'tap';
import { finish } from '../../../placement/paced_work.js';
import { plainRules } from '../../../placement/planning/rules/placement_rules.js';
import { planPolicy } from '../../../placement/planning/rules/policy_plan.js';
import { ResolvedPolicy } from '../../../placement/planning/rules/resolved_policy.js';
import { fixedView, type ViewSpec } from '../support/fixed_view.js';
import { startWholeCluster } from '../support/whole_cluster.js';

const three = { 1: 'v', 2: 'v', 3: 'v' };

function preview(spec: ViewSpec, voters: number): string[] {
  const context = fixedView(spec).context();
  return finish(planPolicy(context, context.view.state.keyspaces.find(1), new ResolvedPolicy(plainRules(voters))));
}

t.test('a dry run omits the repairs that happen under any policy', async (t) => {
  for (const state of ['down', 'draining'] as const) {
    const spec = { stores: [{}, {}, { state }, {}, {}], shards: [{ replicas: three }] };
    t.strictSame(preview(spec, 3), [], state);
    t.strictSame(preview(spec, 4), ['1 shard: add-replica', 'store 5 gets 1 replica'], state);
  }
  const spec = { stores: [{}, {}, {}, {}], shards: [{ replicas: { ...three, 4: 'l' } }] };
  t.strictSame(preview(spec, 3), [], 'a learner that was left behind');
  t.strictSame(preview(spec, 4), ['1 shard: promote-learner'], 'unless the policy has a use for it');
  const rules = { ...plainRules(3), learners: [{ count: 1, on: [] }] };
  t.strictSame(preview({ ...spec, rules }, 3), ['1 shard: remove-learner'], 'a learner of the old policy');
});

t.test('a dry run starts from the result of a running move, at each of its steps', async (t) => {
  const { admin, clock } = await startWholeCluster(t, { stores: 4, placements: 1 });
  // The stores first have to report their links.
  await clock.advance(5_000);
  await admin(async (client) => {
    await client.createKeyspace('k', { replicas: 3, wait: true });
    const [status] = await client.listShards('k');
    assert(status !== undefined);
    const { shardId = 0, replicas = [] } = status.route?.shard ?? {};
    const fromStoreId = replicas[1]?.storeId ?? 0;
    const toStoreId = 1 + 2 + 3 + 4 - replicas.reduce((sum, { storeId }) => sum + storeId, 0);
    await client.moveReplica({ shardId, fromStoreId, toStoreId, wait: false });
    const previews = new Set<string>();
    while ((await client.listOperators({ shardId })).length > 0) {
      for (const voters of [3, 4])
        previews.add((await client.applyKeyspacePolicy('k', { voters }, { dryRun: true })).changes.join('; '));
    }
    t.strictSame([...previews], ['', `1 shard: add-replica; store ${fromStoreId} gets 1 replica`]);
  });
});
