import t from 'tap';
import { checkClients, requiresClients } from './support/released_clients.js';
import { previousRelease as release } from './support/releases.js';

t.test(`the Go and Python clients of ${release} work with the current servers`, requiresClients(release), (t) =>
  checkClients(t, release),
);
