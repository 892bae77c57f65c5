import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { type AddressInfo, createServer } from 'node:net';
import { connect } from 'node:tls';
import t from 'tap';
import { silentLogger } from '../../../src/base/logger.js';
import { nodeRuntime } from '../../../src/base/node_runtime.js';
import { certificatePaths, writeCertificates } from '../../../src/tools/certificates/certificates.js';
import { loadServerTls } from '../../../src/server/tls_settings.js';
import { Peers } from '../../../src/frontends/redis/peers.js';
import { startCluster } from '../../../src/testing/index.js';
import { eventually } from '../../cluster/support.js';
import { followServerSockets } from '../../support/server_sockets.js';
import { serveRedis } from './support.js';
import { testDirectory } from '../../support/test_directory.js';

const runtime = nodeRuntime();

t.test('the socket of a rejected client is released although its commands were never read', async (t) => {
  const directory = testDirectory(t);
  await writeCertificates({ directory, hosts: ['127.0.0.1'], users: [], days: 1 });
  const ca = certificatePaths(directory, 'ca').cert;
  const settings = {
    ca,
    ...certificatePaths(directory, 'store'),
    requireCertificate: true,
    minVersion: '1.3' as const,
  };
  const tls = loadServerTls({ tls: settings, insecure: false }, 'store', runtime, silentLogger)?.accepting ?? null;
  const cluster = await startCluster();
  const server = await serveRedis(cluster, 1, { tls });
  t.teardown(async () => {
    await server.close();
    await cluster.stop();
  });
  const accepted = followServerSockets(t, server.port);
  const socket = connect({ host: '127.0.0.1', port: server.port, ca: readFileSync(ca) });
  socket.write('PING\r\n');
  t.match(String(await once(socket, 'data')), /^-NOAUTH/);
  await eventually('the server has closed its socket', () => accepted[0]?.destroyed === true || null, 20_000);
});

t.test('a reply that is not JSON, from another server at the address of a store, counts as no reply', async (t) => {
  const other = createServer((socket) =>
    socket.on('error', () => undefined).once('data', () => socket.write('+OK\r\n')),
  );
  await once(other.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => void other.close());
  const address = `127.0.0.1:${(other.address() as AddressInfo).port}`;
  const nodes = { clusterId: 1, own: { storeId: 1, address: '' }, all: () => [{ storeId: 2, address }] };
  const peers = new Peers(nodes, null, runtime, silentLogger);
  t.teardown(() => peers.close());
  t.strictSame(await peers.sendRequest(['NAMES', 'plain']), []);
});
