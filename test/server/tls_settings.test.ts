import { join } from 'node:path';
import t from 'tap';
import { ConfigError } from '../../src/base/config/config_schema.js';
import { silentLogger } from '../../src/base/logger.js';
import { nodeRuntime } from '../../src/base/node_runtime.js';
import { certificatePaths, writeCertificates } from '../../src/tools/certificates/certificates.js';
import { isLoopback, requireName, securityProblems, loadServerTls } from '../../src/server/tls_settings.js';
import { assertMatch, assertThrows } from '../support/assertions.js';
import { testDirectory } from '../support/test_directory.js';

const without = { requireCertificate: true, minVersion: '1.3' as const };
const files = { cert: 'c', key: 'k', ca: 'a' };

t.test('a non-loopback address requires TLS or the insecure setting', async (t) => {
  const addresses = { address: '0.0.0.0:4100', metrics_address: '127.0.0.1:9100' };
  const [problem, ...others] = securityProblems({ tls: without, insecure: false }, addresses);
  t.match(problem, /^address: 0.0.0.0:4100 can be reached.*tls.cert, tls.key and tls.ca.*or insecure: true$/);
  t.strictSame(others, []);
  t.strictSame(securityProblems({ tls: without, insecure: true }, addresses), []);
  t.strictSame(securityProblems({ tls: { ...without, ...files }, insecure: false }, addresses), []);
});

t.test('incomplete TLS settings are rejected for any address', async (t) => {
  for (const name of ['cert', 'key', 'ca'] as const) {
    const tls = { ...without, ...files, [name]: undefined };
    assertMatch(t, securityProblems({ tls, insecure: true }, {}), [new RegExp(`^tls.${name}: is required`)]);
  }
  t.equal(securityProblems({ tls: { ...without, clientCa: 'a' }, insecure: true }, {}).length, 3);
});

t.test('a server does not start with a certificate that its peers would reject', async (t) => {
  const directory = testDirectory(t);
  await writeCertificates({ directory, hosts: ['127.0.0.1', '*.stores.example.net'], users: [], days: 1 });
  const tls = { ...without, ...certificatePaths(directory, 'store'), ca: join(directory, 'ca.pem') };
  const ours = loadServerTls({ tls, insecure: false }, 'store', nodeRuntime(), silentLogger);
  for (const address of ['127.0.0.1:4100', 'a.stores.example.net:4100']) requireName(ours, address);
  for (const address of ['127.0.0.2:4100', 'stores.example.net:4100']) {
    assertThrows(t, () => requireName(ours, address), ConfigError, address);
  }
  requireName(null, '127.0.0.2:4100');
  const asPlacement = loadServerTls({ tls, insecure: false }, 'placement', nodeRuntime(), silentLogger);
  assertThrows(t, () => requireName(asPlacement, '127.0.0.1:4100'), {
    message: /has the identity skerry:\/\/store, but other servers require skerry:\/\/placement/,
  });
});

t.test('only addresses of this machine are loopback', async (t) => {
  for (const address of ['127.0.0.1:1', '127.1.2.3:0', '[::1]:4000', 'localhost:1']) t.ok(isLoopback(address), address);
  for (const address of ['0.0.0.0:1', '[::]:1', '10.0.0.1:1', 'store1:1', '127.example.org:1', '1127.0.0.1:1', '']) {
    t.notOk(isLoopback(address), address);
  }
});
