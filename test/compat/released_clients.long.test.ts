import t from 'tap';
import { checkClients, requiresClients } from './support/released_clients.js';

t.test('the Go and Python clients of 50163e2a work with the current servers', requiresClients('50163e2a'), (t) =>
  checkClients(t, '50163e2a'),
);
