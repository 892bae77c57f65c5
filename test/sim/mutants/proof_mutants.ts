import type { SimMutant } from './mutant.js';

const foundBy = { scenario: 'rebuildDuringMove', stores: 4 } as const;

/** Each of these lets a store give up a replica with a false proof, or end a quarantine (INV-75). */
export const proofMutants: readonly SimMutant[] = [
  {
    name: 'restart-ends-quarantine',
    area: 'durability',
    file: 'store/store.js',
    find: 'await store.replicas.quarantines.load();',
    replace: '',
    about: 'a store forgets its quarantines when it restarts',
    foundBy: { scenario: 'contradictedReplicaRestarts' },
  },
  {
    name: 'cleanup-trusts-rebuilt-record',
    area: 'membership',
    file: 'placement/leader/leader_work.js',
    find: 'shard.isUnconfirmed === true || ',
    replace: '',
    about: 'placement destroys a replica because of a rebuilt record that no leader has confirmed',
    foundBy,
  },
  {
    name: 'lookup-returns-rebuilt-record',
    area: 'membership',
    file: 'placement/services/placement_service.js',
    find: 'shard.isUnconfirmed === true && !acceptsUnconfirmed',
    replace: 'false',
    about: 'a store destroys its replica because of a rebuilt record that no leader has confirmed',
    foundBy,
  },
  {
    name: 'restart-confirms-rebuilt-record',
    area: 'membership',
    file: 'placement/state/rows.js',
    find: 'ShardRowFlags.decode(value).isUnconfirmed',
    replace: 'false',
    about: 'a placement member forgets that a record is unconfirmed when it loads its state',
    foundBy,
  },
  {
    name: 'new-leader-reports-early',
    area: 'membership',
    file: 'store/placement/shard_reports.js',
    find: ' || mayInheritChange(machine, group)',
    replace: '',
    about: 'a restarted leader reports a removal before a majority knows of it',
    foundBy: { scenario: 'restartDuringMove', stores: 4 },
  },
];
