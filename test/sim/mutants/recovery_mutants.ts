import type { SimMutant } from './mutant.js';

/** Each of these makes a recovery give up more than it must (INV-47). */
export const recoveryMutants: readonly SimMutant[] = [
  {
    name: 'recovery-exceeds-confirmed-plan',
    area: 'placement',
    file: 'placement/recovery/confirmed_plan.js',
    find: 'isConfirmed(step, segments) ? null : step',
    replace: 'null',
    about: 'a recovery restarts a shard that lost its majority after the plan was confirmed',
    foundBy: { focus: 'loss', attempts: 100 },
  },
  {
    name: 'recovery-prefers-any-replica',
    area: 'placement',
    file: 'placement/recovery/range_plan.js',
    find: 'sortCopies([...replicas, ...remnants])',
    replace: '[...sortCopies(replicas), ...sortCopies(remnants)]',
    about: 'a recovery keeps a stale replica, although a remnant has later writes',
    foundBy: { focus: 'loss', attempts: 100 },
  },
  {
    name: 'half-inherits-position',
    area: 'placement',
    file: 'store/shard/shard_state_machine.js',
    find: 'shard: right, applied: initialPosition',
    replace: 'shard: right, applied: this.applied',
    about: 'the remnant of a half has the log position of its parent, and so looks newer than its replicas',
    foundBy: { test: 'sim/recovery/scenarios.long' },
  },
];
