import t from 'tap';
import { fuzzClient } from './fuzz_client.js';
import { fuzzServers } from './fuzz_servers.js';

for (const tls of [false, true]) {
  const mode = tls ? 'with TLS' : 'without TLS';
  const connectionsMin = tls ? 300 : 1_500;
  const options = { tls, seed: 1, goesOn: (connections: number) => connections < connectionsMin };

  t.test(`servers keep serving whatever arrives at their ports, ${mode}`, async (t) => {
    t.equal(await fuzzServers(options), connectionsMin);
  });

  t.test(`clients report typed errors whatever a server responds, ${mode}`, async (t) => {
    t.ok((await fuzzClient({ ...options, goesOn: (connections) => connections < 200 })) >= 200);
  });
}
