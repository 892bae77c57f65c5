import t from 'tap';
import { connect } from '../../../src/client/index.js';
import { certificatePaths } from '../../../src/tools/certificates/certificates.js';
import { unauthenticatedFrameBytesMax } from '../../../src/net/transport/limits.js';
import { clusterFor } from '../../cluster/support.js';
import { assertRejects } from '../../support/assertions.js';

t.test('a TLS client without a certificate needs a token, and its first write may then be large', async (t) => {
  const flags = ['--tls-require-certificate', 'false'];
  const cluster = await clusterFor(t, { stores: 1, tls: true, storeFlags: flags, placementFlags: flags });
  await cluster.createKeyspace('default');
  const tls = { ca: certificatePaths(cluster.certificates, 'ca').cert };
  const options = { placement: cluster.placementAddresses, tls, timeoutMs: 30_000 };
  await assertRejects(t, connect(options), { code: 'UNAUTHENTICATED' });
  const { token } = await cluster.withAdmin((admin) => admin.createToken('admin'));
  const kv = await connect({ ...options, token });
  t.teardown(() => kv.close());
  const value = 'x'.repeat(2 * unauthenticatedFrameBytesMax);
  await kv.set('large', value);
  t.equal((await kv.get('large')).value, value);
});
