import type { Steps } from '../paced_work.js';
import type { StoreLoad } from '../view/store_loads.js';
import { storeUsage } from './choose_target.js';
import type { PlanningContext } from './planning_context.js';
import { computeFairShares } from './store_peers.js';

/** The changes that balancing has yet to start. */
export interface BalanceForecast {
  replicas: number;
  bytes: number;
  leaders: number;
}

/**
 * Estimates the changes from what each store lacks of its fair share, in replicas of the mean size. It knows
 * the pools of the stores but not the rules of each shard, so only the balancers can say that nothing is left
 * (balance_survey.ts).
 */
export function* forecastBalance({ loads, peers, view }: PlanningContext): Steps<BalanceForecast> {
  const forecast = { replicas: 0, bytes: 0, leaders: 0 };
  const takesPart = ({ store, isDown }: StoreLoad): boolean => store.state === 'up' && !isDown;
  for (const load of [...loads.values()].filter(takesPart)) {
    const pool = peers.listClosest(load, 'replicas').filter(takesPart);
    const sum = (read: (load: StoreLoad) => number): number => pool.reduce((total, one) => total + read(one), 0);
    const replicas = sum((one) => one.replicas);
    if (replicas > 0) {
      const lacking = (computeFairShares(pool).usage * load.weight - storeUsage(load)) / (sum(storeUsage) / replicas);
      // A store holds at most one replica of a shard.
      const count = Math.max(0, Math.min(Math.round(lacking), view.state.shards.size - load.replicas));
      forecast.replicas += count;
      forecast.bytes += Math.round((count * sum((one) => one.bytes)) / replicas);
    }
    const leading = peers.listClosest(load, 'leaders').filter(takesPart);
    const share = leading.reduce((total, { leaders }) => total + leaders, 0) / Math.max(1, leading.length);
    forecast.leaders += Math.max(0, Math.floor(share - load.leaders));
    yield pool.length;
  }
  return forecast;
}
