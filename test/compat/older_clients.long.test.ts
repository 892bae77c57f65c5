import t from 'tap';
import { checkClients, requiresClients } from './support/released_clients.js';

t.test('the Go and Python clients of 742047d5 work with the current servers', requiresClients('742047d5'), (t) =>
  checkClients(t, '742047d5'),
);
