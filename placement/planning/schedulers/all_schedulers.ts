import { leaderScheduler, replicaScheduler } from './balancer_schedulers.js';
import { evictionScheduler } from './evict_leaders.js';
import { hotShardScheduler } from './hot_shards.js';
import { reliefScheduler } from './relieve_disks.js';
import { scatterScheduler } from './scatter_survey.js';
import type { Scheduler } from './scheduler.js';

/* The planner, `why` and the wait for balance all take their schedulers from these lists. */

/** They run first, and also while balancing is paused. */
export const repairSchedulers: readonly Scheduler[] = [evictionScheduler, reliefScheduler];

/** They run in the order listed. */
export const balanceSchedulers: readonly Scheduler[] = [
  replicaScheduler,
  leaderScheduler,
  hotShardScheduler,
  scatterScheduler,
];

export const allSchedulers: readonly Scheduler[] = [...repairSchedulers, ...balanceSchedulers];
