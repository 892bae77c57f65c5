import t from 'tap';
import { testModel } from './spin.js';

testModel(t, 'all properties hold with four operations', { operations: 4, switches: [] });

testModel(t, 'no shard waits for a lost one with three operations', { operations: 3, switches: ['LOSS'] });

testModel(t, 'an upgrade from 0.5.0 is safe and settles with three operations', {
  operations: 3,
  switches: ['UPGRADE'],
});

testModel(t, 'no merge that 0.5.0 prepared needs a recovery while the list reaches back to it', {
  operations: 2,
  switches: ['UPGRADE', 'UNBOUNDED_LIST', 'NO_RECOVERY'],
});
