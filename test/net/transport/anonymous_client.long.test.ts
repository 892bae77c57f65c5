import t from 'tap';
import { connect } from '../../../src/client/index.js';
import { certificatePaths } from '../../../src/tools/certificates/certificates.js';
import { unauthenticatedFrameBytesMax } from '../../../src/net/transport/limits.js';
import { clusterFor } from '../../cluster/support.js';

t.test('the first write of an anonymous TLS client may be large while no token is required', async (t) => {
  const flags = ['--tls-require-certificate', 'false'];
  const cluster = await clusterFor(t, { stores: 1, tls: true, storeFlags: flags, placementFlags: flags });
  await cluster.createKeyspace('default');
  const tls = { ca: certificatePaths(cluster.certificates, 'ca').cert };
  const kv = await connect({ placement: cluster.placementAddresses, tls, timeoutMs: 30_000 });
  t.teardown(() => kv.close());
  const value = 'x'.repeat(2 * unauthenticatedFrameBytesMax);
  await kv.set('large', value);
  t.equal((await kv.get('large')).value, value);
});
