import t from 'tap';
import { checkClients, requiresClients } from './support/released_clients.js';

t.test('the Go and Python clients of 6c698baf work with the current servers', requiresClients('6c698baf'), (t) =>
  checkClients(t, '6c698baf'),
);
