import t from 'tap';
import { testModel } from './spin.js';

testModel(t, 'all properties hold with an outage and a pause', { operations: 3, switches: ['OUTAGE', 'PAUSE'] });

testModel(t, 'rule 1 is needed, even with a list that never forgets', {
  operations: 2,
  switches: ['WITHOUT_BOUND_MARKS', 'UNBOUNDED_LIST', 'CHECK_SERVED'],
  violation: 'a source waits for ever',
});

testModel(t, 'rule 2 is needed', {
  operations: 2,
  switches: ['WITHOUT_KEY_VERSIONS', 'CHECK_ROUTED'],
  violation: 'placement stays wrong',
});

testModel(t, 'rule 3 is needed', {
  operations: 2,
  switches: ['WITHOUT_NEIGHBOUR_WAIT', 'CHECK_INTACT'],
  violation: 'an intact member is destroyed or quarantined',
});

testModel(t, 'rule 4 is needed', {
  operations: 1,
  switches: ['WITHOUT_CREATION_BY_VOTE', 'OUTAGE', 'CHECK_SERVED'],
  violation: 'a shard with a majority elects no leader',
});

testModel(t, 'rule 5 is needed', {
  operations: 1,
  switches: ['WITHOUT_REUSABLE_IDS', 'PAUSE', 'CHECK_INTACT'],
  violation: 'an intact member is destroyed or quarantined',
});

testModel(t, 'no shard waits for one that has lost its majority', { operations: 2, switches: ['LOSS'] });

testModel(t, 'rule 6 is needed', {
  operations: 1,
  switches: ['WITHOUT_DISPLACEMENT', 'LOSS', 'CHECK_SERVED'],
  violation: 'a replica waits for a shard without a majority',
});

testModel(t, 'rule 6 must spare the source of a merge', {
  operations: 2,
  switches: ['WITHOUT_SPARED_SOURCES', 'CHECK_INTACT'],
  violation: 'an intact member is destroyed or quarantined',
});

testModel(t, 'a store that has missed a merge and a split can therefore still wait for a lost shard', {
  operations: 2,
  switches: ['LOSS', 'NO_RECOVERY', 'CHECK_SERVED'],
  violation: 'a replica waits for a shard without a majority',
});

testModel(t, 'a merged replica must stay for a displaced one', {
  operations: 2,
  switches: ['WITHOUT_DISPLACED_WAIT', 'CHECK_INTACT'],
  violation: 'an intact member is destroyed or quarantined',
});

testModel(t, 'every majority of a parent can repair its displaced replicas', {
  file: 'parent_majority.pml',
  operations: 2,
  switches: [],
});

for (const omitted of ['WITHOUT_COMMIT_PROOF', 'WITHOUT_CLOSED_RANGE']) {
  testModel(t, `a parent can lose its rows ${omitted}`, {
    file: 'parent_majority.pml',
    operations: 2,
    switches: [omitted],
    violation: 'a majority of the parent cannot repair a displaced replica',
  });
}

testModel(t, 'every majority of a parent can do so even if one of its replicas is empty', {
  file: 'parent_majority.pml',
  operations: 2,
  switches: ['EMPTY_PARENT'],
});

testModel(t, 'a half that precedes its parent makes it depend on the only store that has applied the split', {
  file: 'parent_majority.pml',
  operations: 1,
  switches: ['EMPTY_PARENT', 'WITHOUT_PARENT_FIRST'],
  violation: 'a majority of the parent cannot initialize an empty replica',
});

testModel(t, 'an upgrade from 0.5.0 is safe at any moment, and the cluster settles', {
  operations: 2,
  switches: ['UPGRADE'],
});

testModel(t, 'a merge that 0.5.0 prepared can need a recovery once the list forgets', {
  operations: 2,
  switches: ['UPGRADE', 'NO_RECOVERY', 'CHECK_SERVED'],
  violation: 'a source waits for ever',
});
