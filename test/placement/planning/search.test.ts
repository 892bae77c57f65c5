import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { finish } from '../../../placement/paced_work.js';
import { forecastDrains } from '../../../placement/planning/drain_forecast.js';
import { type PlacementRules, plainRules } from '../../../placement/planning/rules/placement_rules.js';
import { planPolicy } from '../../../placement/planning/rules/policy_plan.js';
import { resolvePolicy } from '../../../placement/planning/rules/resolved_policy.js';
import { ShardLayout } from '../../../placement/planning/shard_layout.js';
import type { PlanningContext } from '../../../placement/planning/planning_context.js';
import { fixedView, type StoreSpec } from '../support/fixed_view.js';

const inTier = (count: number, tier: string) => ({ count, on: [{ key: 'tier', values: [tier] }] });
const rules: PlacementRules = {
  ...plainRules(7),
  spread: 'zone',
  spreadOver: 7,
  locations: { rules: [inTier(1, 'first'), inTier(5, 'middle'), inTier(1, 'last')] },
};

const store = (tier: string, host: string, zone: string): StoreSpec => ({ labels: { tier, host, zone } });

/**
 * Store 1 shares its host with one store of the last tier and its zone with the other, so no layout has it.
 * The search notices that only at the last seat, and therefore tries every choice from the middle tier.
 */
function createContext(middleStores: number, second = store('first', 'c', 'c')): PlanningContext {
  const ends = [store('first', 'a', 'b'), second, store('last', 'a', 'a'), store('last', 'b', 'b')];
  const middle = Array.from({ length: middleStores }, (_, at) => store('middle', `m${at}`, `m${at}`));
  const replicas = { 2: 'v', 5: 'v', 6: 'v', 7: 'v', 8: 'v', 9: 'v', 10: 'v' };
  return fixedView({ stores: [...ends, ...middle], shards: [{ replicas }], rules }).context();
}

function preview(context: PlanningContext): string {
  const keyspace = context.view.state.keyspaces.find(1);
  return finish(planPolicy(context, keyspace, resolvePolicy(keyspace))).join('\n');
}

t.test('a search that runs out of steps proves no shortage', async (t) => {
  const context = createContext(20);
  t.equal(context.findShortage(rules), null);
  t.equal(finish(forecastDrains(context, { storeIds: [5], isForced: false })).rejection, null);
  t.match(preview(context), /gave up its search for a layout/);
});

t.test('a shard still searches from its own replicas, and finds the layout', async (t) => {
  const context = createContext(20);
  const found = new ShardLayout(context, context.view.state.shards.find(1)).search('voters');
  t.strictSame(
    must(found, 'a layout').voters.map(({ storeId }) => storeId),
    [2, 5, 6, 7, 8, 9, 3],
  );
});

t.test('a complete search decides whether there is a layout', async (t) => {
  const possible = createContext(6);
  t.equal(possible.findShortage(rules), null);
  t.notMatch(preview(possible), /gave up/);
  t.match(createContext(6, store('first', 'b', 'a')).findShortage(rules), /cannot meet all of these at once/);
});
