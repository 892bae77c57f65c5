import t from 'tap';
import { checkClients, requiresClients } from './support/released_clients.js';

for (const release of ['742047d5', '92f21a8c'] as const) {
  t.test(`the Go and Python clients of ${release} work with the current servers`, requiresClients(release), (t) =>
    checkClients(t, release),
  );
}
