import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { type AddressInfo, connect as connectTcp, createServer, type Socket } from 'node:net';
import { Duplex } from 'node:stream';
import { connect } from 'node:tls';
import t, { type Test } from 'tap';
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

async function serveTls(t: Test, requireCertificate: boolean): Promise<{ port: number; ca: Buffer }> {
  const directory = testDirectory(t);
  await writeCertificates({ directory, hosts: ['127.0.0.1'], users: [], days: 1 });
  const ca = certificatePaths(directory, 'ca').cert;
  const settings = {
    ca,
    ...certificatePaths(directory, 'store'),
    requireCertificate,
    minVersion: '1.3' as const,
  };
  const tls = loadServerTls({ tls: settings, insecure: false }, 'store', runtime, silentLogger)?.accepting ?? null;
  const cluster = await startCluster();
  const server = await serveRedis(cluster, 1, { tls });
  t.teardown(async () => {
    await server.close();
    await cluster.stop();
  });
  return { port: server.port, ca: readFileSync(ca) };
}

t.test('the socket of a rejected client is released although its commands were never read', async (t) => {
  const { port, ca } = await serveTls(t, true);
  const accepted = followServerSockets(t, port);
  const socket = connect({ host: '127.0.0.1', port, ca });
  socket.write('PING\r\n');
  t.match(String(await once(socket, 'data')), /^-NOAUTH/);
  await eventually('the server has closed its socket', () => accepted[0]?.destroyed === true || null, 20_000);
});

/** Sends the end of the handshake and the input in one packet, as a link does after a stall. */
async function sendWithHandshake(tcp: Socket, ca: Buffer, input: string, sendsCloseNotify: boolean): Promise<void> {
  const held: Buffer[] = [];
  const link = new Duplex({
    read: () => undefined,
    write: (chunk: Buffer, _encoding, done) => {
      if (tcp.bytesRead === 0) tcp.write(chunk);
      else held.push(chunk);
      done();
    },
  });
  tcp.on('data', (chunk: Buffer) => link.push(chunk));
  const socket = connect({ socket: link, host: '127.0.0.1', ca }).on('error', () => undefined);
  await once(socket, 'secureConnect');
  await new Promise((resolve) => socket.write(input, resolve));
  if (sendsCloseNotify) await once(socket.end(), 'finish');
  tcp.write(Buffer.concat(held));
}

t.test('a socket is released however its connection ends right after the TLS handshake', async (t) => {
  const { port, ca } = await serveTls(t, false);
  const ready = connect({ host: '127.0.0.1', port, ca });
  await once(ready.end('PING\r\n'), 'data');
  const accepted = followServerSockets(t, port);
  const endings: Record<string, (tcp: Socket) => void> = {
    reset: (tcp) => tcp.resetAndDestroy(),
    close: (tcp) => tcp.destroy(),
    'half-close': (tcp) => tcp.end(),
    'half-close and reset': (tcp) => tcp.end(() => tcp.resetAndDestroy()),
    'damaged record': (tcp) => tcp.write('this is not a TLS record'),
  };
  // The replies come immediately, later or never. The pipeline makes the server pause the socket.
  const inputs = ['', 'GET', 'PING\r\n', 'SET a 1\r\n', 'BLPOP b 0\r\n', 'DBSIZE\r\n'.repeat(3)];
  const names: string[] = [];
  for (const [ending, end] of Object.entries(endings)) {
    for (const input of inputs) {
      for (const sendsCloseNotify of [false, true]) {
        const tcp = connectTcp({ host: '127.0.0.1', port, allowHalfOpen: true, noDelay: true });
        t.teardown(() => void tcp.destroy());
        await sendWithHandshake(
          tcp.on('error', () => undefined),
          ca,
          input,
          sendsCloseNotify,
        );
        end(tcp);
        names.push(JSON.stringify({ ending, input, sendsCloseNotify }));
      }
    }
  }
  const listOpen = (): string[] => names.filter((_name, index) => accepted[index]?.destroyed !== true);
  await t.resolves(eventually('the server has closed its sockets', () => listOpen().length === 0 || null, 20_000));
  t.strictSame(listOpen(), []);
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
