import { SimCluster } from '../../../../bench/support/placement_model/sim_cluster.js';
import { toKey } from '../../../../bench/support/placement_model/sim_traffic.js';
import { type PlacementRules, plainRules } from '../../../../placement/planning/rules/placement_rules.js';
import { must } from '../../../../src/base/assert.js';
import { Prng } from '../../../../src/base/prng.js';
import type { LabelRule } from '../../../../src/gen/skerry/v1/admin.js';

const mib = 2 ** 20;
const labelValues = { region: ['eu', 'us'], zone: ['a', 'b', 'c'], disk: ['ssd', 'hdd'] };

class Dice extends Prng {
  oneIn(count: number): boolean {
    return this.int(1, count) === 1;
  }

  oneOf<T>(items: readonly T[]): T {
    return must(items[this.int(0, items.length - 1)], 'an item');
  }

  listOf<T>(length: number, draw: () => T): T[] {
    return Array.from({ length }, draw);
  }
}

/** Draws stores, a policy, and a layout that has nothing to do with the policy. */
export function drawCluster(seed: number): SimCluster {
  const dice = new Dice(seed);
  const cluster = new SimCluster({ seed });
  const storeIds = addStores(dice, cluster);
  const dead = dice.oneIn(3) ? dice.oneOf(storeIds) : 0;
  // Shards that come from splits all start on the same stores.
  const layouts = dice.listOf(dice.oneOf([1, 1, 8]), () => drawLayout(dice, storeIds, dead));
  const placed = dice.listOf(dice.int(1, 12), () => dice.oneOf(layouts));
  const sizeMax = dice.oneOf([0, 2 * mib]);
  const keyspaceId = cluster.createPlacedKeyspace(
    placed.map(({ stores }) => stores),
    { isOrdered: true, learners: (at) => placed[at]?.learners ?? 0, bytes: () => dice.int(0, sizeMax) },
  );
  const list = [
    [0.3, 0.8],
    [0.5, 0.6],
  ]
    .slice(0, dice.oneOf([0, 0, 1, 2]))
    .map(([start = 0, end = 0], rules) => ({
      start: toKey(start).toString('hex'),
      end: toKey(end).toString('hex'),
      rules,
    }));
  // Odd seeds use only the rules of cluster version 10.
  const draw = (): PlacementRules => drawRules(dice, seed % 2 === 0);
  const ranges = { list, rules: list.map(() => ({ locations: { rules: [] }, ...draw() })), bytes: 0 };
  cluster.apply({ kind: 'setKeyspaceRules', keyspaceId, rules: draw(), ...(list.length > 0 && { ranges }) });
  for (const state of ['draining', 'draining', 'maintenance'] as const) {
    const storeId = dice.oneOf(storeIds);
    if (dice.oneIn(5) && cluster.state.stores.find(storeId).state === 'up')
      cluster.apply({ kind: 'setStoreState', storeId, state });
  }
  if (dead !== 0) cluster.kill(dead);
  return cluster;
}

function addStores(dice: Dice, cluster: SimCluster): number[] {
  const kinds = dice.listOf(dice.oneOf([3, 5, 20]), () =>
    Object.fromEntries(
      Object.entries(labelValues).flatMap(([key, values]) => (dice.oneIn(12) ? [] : [[key, dice.oneOf(values)]])),
    ),
  );
  const [sharesHosts, hasSmallDisks] = [dice.oneIn(3), dice.oneIn(3)];
  return dice.listOf(dice.oneOf([3, 4, 5, 6, 7, 8, 8, 9, 9, 9]), () => {
    const labels = { ...dice.oneOf(kinds), ...(sharesHosts && { host: `h${dice.int(1, 8)}` }) };
    const storeId = cluster.addStore(labels, (hasSmallDisks ? dice.oneOf([8, 16, 64]) : 64) * mib);
    must(cluster.stores.get(storeId), 'the store').baseBytes = 4 * mib;
    return storeId;
  });
}

/** The shard keeps its quorum without the dead store. */
function drawLayout(dice: Dice, storeIds: readonly number[], dead: number) {
  const voters = dice.oneOf([1, 2, 3, 3, 3, 3, 4, 5]);
  const left = storeIds.filter((storeId) => voters >= 3 || storeId !== dead);
  const stores = dice
    .listOf(voters + dice.oneOf([0, 0, 1, 2]), () => left.splice(dice.int(0, Math.max(0, left.length - 1)), 1))
    .flat();
  return { stores, learners: Math.max(0, stores.length - voters) };
}

function drawRules(dice: Dice, hasSlotRules: boolean): PlacementRules {
  const drawLabels = (): LabelRule[] => {
    const [key, known] = dice.oneOf(Object.entries(labelValues));
    const values = dice.oneIn(15) ? ['mistyped'] : dice.listOf(dice.int(1, 2), () => dice.oneOf(known));
    return [
      hasSlotRules && dice.oneIn(4) ? { key, values: [], excluded: { values: values.slice(0, 1) } } : { key, values },
    ];
  };
  const voters = dice.oneOf([1, 2, 3, 3, 3, 3, 5]);
  const counts = voters === 5 ? [2, 2, 1] : [1, 1, 1].slice(0, voters);
  const locations = counts.slice(0, dice.int(1, 4)).map((count) => ({ count, on: drawLabels() }));
  const leaderOn = dice.oneIn(3) ? drawLabels() : [];
  return {
    ...plainRules(voters),
    votersOn: dice.oneIn(3) ? drawLabels() : [],
    spreadOver: dice.oneIn(3) ? Math.min(voters, dice.int(2, 3)) : 0,
    leaderOn,
    learners: dice.listOf(dice.oneOf([0, 1, 2]), () => ({
      count: dice.oneOf([1, 1, 2]),
      on: dice.oneIn(5) ? [] : drawLabels(),
    })),
    ...(dice.oneIn(6) && { spread: 'region', spreadWithin: { keys: ['zone'] } }),
    ...(leaderOn.length > 0 && dice.oneIn(3) && { leaderFallbacks: { selectors: [{ on: drawLabels() }] } }),
    ...(dice.oneIn(10) && { neverLead: { selectors: [{ on: drawLabels() }] } }),
    ...(hasSlotRules && dice.oneIn(2) && { locations: { rules: locations } }),
  };
}
