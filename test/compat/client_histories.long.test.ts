import t from 'tap';
import { checkHistories } from '../clients/histories.js';
import { requiresClients } from './support/released_clients.js';
import { buildRelease } from './support/releases.js';

t.test('three languages stay serializable with the stores of 742047d5', requiresClients('742047d5'), async (t) => {
  await checkHistories(t, await buildRelease('742047d5'));
});
