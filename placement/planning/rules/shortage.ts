import { plural } from '../../../src/base/plural.js';
import type { LabelRule } from '../../../src/gen/skerry/v1/admin.js';
import { labelValuesListedMax } from '../../limits.js';
import type { StoreRecord } from '../../state/state_records.js';
import type { ClusterView } from '../../view/cluster_view.js';
import type { StoreLoads } from '../../view/store_loads.js';
import { describeRejections, type Rejection } from '../blocking_reason.js';
import { findRejection } from '../choose_target.js';
import { distinctHosts, distinctValues } from '../isolation.js';
import { describeRules } from './describe_rules.js';
import { requiredZones } from './fit.js';
import { describeRank, leaderRank } from './leader_rank.js';
import { hasLabels, labelsText, labelValue, type PlacementRules } from './placement_rules.js';
import { searchLayout } from './search.js';
import { compileSlots, mayHold } from './slots.js';

/**
 * Says why the stores that accept replicas have no layout for the rules, or returns null unless that is proven.
 * The text continues the name of a policy. `leavingIds` are the stores that are about to be drained.
 */
export function findShortage(
  view: ClusterView,
  loads: StoreLoads,
  rules: PlacementRules,
  leavingIds: readonly number[] = [],
): string | null {
  const slots = compileSlots(rules);
  const others = [...loads.values()].filter(({ store }) => !leavingIds.includes(store.storeId));
  const stores = others.filter((load) => load.acceptsReplicas).map(({ store }) => store);
  if (searchLayout(slots, stores).kind !== 'none') return null;
  const existing = [...loads.values()].map(({ store }) => store);
  const explain = (on: readonly LabelRule[]): string => {
    const rejected = others.flatMap((load): Rejection[] => {
      const kind = hasLabels(load.store, on) ? findRejection(view, load) : null;
      return kind === null ? [] : [{ storeId: load.store.storeId, kind }];
    });
    const cause = rejected.length > 0 ? describeRejections(rejected) : describeUnknownLabel(existing, on);
    return cause === null ? '' : ` (${cause})`;
  };
  for (const { count, on } of [...slots.all, { count: rules.voters + slots.learners.length, on: [] }]) {
    const hosts = distinctHosts(stores.filter((store) => hasLabels(store, on)));
    if (hosts >= count) continue;
    const labels = on.length === 0 ? '' : ` with ${labelsText(on)}`;
    const left = leavingIds.length === 0 ? `the cluster has ${hosts}` : `only ${hosts} would be left`;
    return `needs ${plural(count, 'host')}${labels} for its replicas, but ${left}${explain(on)}`;
  }
  const voters = stores.filter((store) => mayHold(slots, 'voter', store));
  const zones = distinctValues(voters, rules.spread);
  if (zones < requiredZones(rules)) {
    const left =
      leavingIds.length === 0 ? `the stores that may hold them have ${zones}` : `only ${zones} would be left`;
    return `needs voters in ${requiredZones(rules)} values of ${rules.spread}, but ${left}${explain(rules.votersOn)}`;
  }
  const other = leavingIds.length === 0 ? '' : 'other ';
  if (!voters.some((store) => leaderRank(rules, store) === 0)) {
    const lack = `no ${other}such store may hold its voters`;
    return `prefers a leader on ${describeRank(rules, 0)}, but ${lack}${explain(rules.leaderOn)}`;
  }
  return `needs ${describeRules(rules)}, but the ${other}hosts cannot meet all of these at once${explain([])}`;
}

/** Names a value that the rules ask for and no store has, which is usually a typing mistake. */
export function describeUnknownLabel(stores: readonly StoreRecord[], on: readonly LabelRule[]): string | null {
  for (const { key, values } of on) {
    const known = new Set(stores.flatMap((store) => labelValue(store, key) ?? []));
    const unknown = values.find((value) => !known.has(value));
    if (unknown === undefined) continue;
    if (known.size === 0) return `no store has the label ${key}`;
    const names = [...known].sort().slice(0, labelValuesListedMax);
    if (known.size > names.length) names.push(`${known.size - names.length} more`);
    const list = names.length === 1 ? names.join() : `${names.slice(0, -1).join(', ')} and ${names.at(-1) ?? ''}`;
    return `no store has ${key}=${unknown}; the stores have ${list}`;
  }
  return null;
}
