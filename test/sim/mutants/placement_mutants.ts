import type { SimMutant } from './mutant.js';
import { recordMutants } from './record_mutants.js';

const foundBy = { test: 'placement/fickle_operator.long', seeds: 40 };

/** Most of these break one of the four rules of the test with the fickle operator. */
export const placementMutants: readonly SimMutant[] = [
  {
    name: 'draining-store-gains-voter',
    area: 'placement',
    file: 'placement/operators/objections.js',
    find: "gaining.filter(({ state }) => state === 'draining')",
    replace: '[]',
    about: 'a move continues although its target is being drained',
    foundBy,
  },
  {
    name: 'drain-outlives-cancel',
    area: 'placement',
    file: 'placement/operators/objections.js',
    find: "() => 'the drain has ended'",
    replace: 'lasting',
    about: 'the moves of a canceled drain still remove its voters',
    foundBy,
  },
  {
    name: 'stop-relies-on-maintenance',
    area: 'placement',
    file: 'src/model/stop_check.js',
    find: "if (condition !== 'available')",
    replace: "if (condition !== 'available' && condition !== 'maintenance')",
    about: 'two stores of one shard are both declared safe to stop',
    foundBy,
  },
  {
    name: 'forecast-ignores-obstacles',
    area: 'placement',
    file: 'placement/planning/drain_forecast.js',
    find: 'return { remaining: listDraining(context, shard),',
    replace: 'return { remaining: [],',
    about: 'the forecast of a drain counts a replica as moved although no store can take it',
    foundBy,
  },
  {
    name: 'why-omits-obstacle',
    area: 'placement',
    file: 'placement/planning/explain.js',
    find: 'blocker: result.blocker }',
    replace: 'blocker: null }',
    about: 'a shard breaks its policy for good, and `shard why` names no obstacle',
    foundBy,
  },
  {
    name: 'sole-voter-promotes-one',
    area: 'membership',
    file: 'placement/planning/shard_layout.js',
    find: 'return this.current.voters.length === 1 && this.slots.rules.voters > 2;',
    replace: 'return false;',
    about: 'a shard grows from one voter to two, and then needs both',
    foundBy: { scenario: 'soleVoterGrows' },
  },
  {
    name: 'sole-voter-promotes-unproven',
    area: 'membership',
    file: 'src/consensus/host/replica/peer.js',
    find: 'this.isLeader() ? listFirstPromotions(this.confState, change) : []',
    replace: '[]',
    about: 'the only voter of a shard promotes a learner that has stalled since its last report',
    foundBy: { scenario: 'soleVoterMoves' },
  },
  ...recordMutants,
];
