import t from 'tap';
import { checkClients, requiresClients } from './support/released_clients.js';

t.test('the Go and Python clients of 92f21a8c work with the current servers', requiresClients('92f21a8c'), (t) =>
  checkClients(t, '92f21a8c'),
);
