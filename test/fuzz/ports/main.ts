import { parseArgs } from 'node:util';
import { fuzzClient } from './fuzz_client.js';
import { fuzzServers } from './fuzz_servers.js';
import { createRandom } from '../../support/random.js';

/**
 * `npm run fuzz:ports -- [--minutes M] [--seed S] [--checkout DIRECTORY]` fuzzes the servers and the client,
 * each with and without TLS. The seed is random by default. --checkout runs the servers of another built
 * checkout. The exit code is 0 if no bug was found, 1 if one was found, and 2 for a usage error.
 */
const { values } = parseArgs({
  options: { minutes: { type: 'string', default: '1' }, seed: { type: 'string' }, checkout: { type: 'string' } },
});
const minutes = Number(values.minutes);
const seed = Number(values.seed ?? createRandom().int(0, 2 ** 31 - 1));
if (!(minutes > 0) || !Number.isSafeInteger(seed)) {
  console.error('usage: npm run fuzz:ports -- [--minutes M] [--seed S] [--checkout DIRECTORY]');
  process.exit(2);
}

// V8 lets garbage grow to several times the live heap, which looks like a leak in a long run. With a small
// heap, the servers collect it earlier, and a real leak ends them.
process.env['NODE_OPTIONS'] = `${process.env['NODE_OPTIONS'] ?? ''} --max-old-space-size=128`;

console.log(`the first seed is ${seed}`);
for (const tls of [false, true]) {
  const endMs = performance.now() + (minutes * 60_000) / 2;
  const options = { tls, seed, goesOn: (): boolean => performance.now() < endMs };
  const [servers, client] = await Promise.all([fuzzServers(options, values.checkout), fuzzClient(options)]);
  console.log(`TLS ${tls ? 'on' : 'off'}: no finding in ${servers} connections to servers and ${client} from clients`);
}
