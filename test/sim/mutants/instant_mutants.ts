import type { SimMutant } from './mutant.js';

/** Faults in the proofs that a read of several keys, or a count, is that of one instant. */
export const instantMutants: readonly SimMutant[] = [
  {
    name: 'stamps-prove-anything',
    area: 'reads',
    file: 'src/client/core/instant/instant_keys.js',
    find: 'areUnchanged(stamps, known) ||',
    replace: 'true ||',
    about: 'a read of several keys returns its first round, and sees half of a transfer',
    foundBy: { focus: 'transactions', attempts: 8 },
  },
  {
    name: 'second-round-ignores-revisions',
    area: 'reads',
    file: 'src/client/core/instant/instant_keys.js',
    find: 'earlier === undefined || !isSameVersion(earlier, row)',
    replace: 'false',
    about: 'a read of several keys accepts a second round that differs from the first',
    foundBy: { focus: 'transactions', attempts: 30 },
  },
  {
    name: 'count-ignores-changes',
    area: 'reads',
    file: 'src/client/core/instant/instant_range.js',
    find: 'chains.length <= 1',
    replace: 'true',
    about: 'a count adds up shards of different instants, and misses an entry that moves',
    foundBy: { focus: 'transactions', attempts: 8 },
  },
  {
    name: 'mark-ignores-changes',
    area: 'reads',
    file: 'store/kv/range_marks.js',
    find: 'affects(change, range, filter)',
    replace: 'false',
    about: 'a shard confirms the pages of a count although one of their keys has changed',
    foundBy: { focus: 'transactions', attempts: 30 },
  },
];
