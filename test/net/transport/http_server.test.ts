import { once } from 'node:events';
import { connect } from 'node:net';
import t from 'tap';
import { silentLogger } from '../../../src/base/logger.js';
import { startHttpExchanges } from '../../../src/net/transport/port/http_exchanges.js';
import { startHttpServer } from '../../../src/net/transport/port/http_server.js';

t.test('a connection whose response makes no progress is closed, which frees its slot', async (t) => {
  const aboveSocketBuffers = Buffer.alloc(64 * 1024 * 1024);
  let onClose = (): void => undefined;
  const closed = new Promise<void>((resolve) => (onClose = resolve));
  const server = await startHttpServer({
    ...{ address: '127.0.0.1:0', tls: null, logger: silentLogger, connectionsMax: 1, stalledMsMax: 1_000 },
    onRequest: ({ url, socket }, response) => {
      socket.once('close', onClose);
      response.end(url === '/large' ? aboveSocketBuffers : 'small');
    },
  });
  t.teardown(() => server.close());
  const request = (path: string) => {
    const client = connect(server.port, '127.0.0.1');
    t.teardown(() => client.destroy());
    client.write(`GET ${path} HTTP/1.1\r\nhost: localhost\r\n\r\n`);
    return client;
  };
  request('/large');
  await closed;
  t.match(String(await once(request('/small'), 'data')), /^HTTP\/1.1 200/);
});

t.test('the port of Deno KV also closes a stalled HTTP/1.1 connection', async (t) => {
  let onClose = (): void => undefined;
  const closed = new Promise<void>((resolve) => (onClose = resolve));
  const options = { address: '127.0.0.1:0', tls: null, logger: silentLogger, stalledMsMax: 500 };
  const server = await startHttpExchanges(options, (exchange) => {
    exchange.respond(200, 'text/plain').write(Buffer.alloc(64 * 1024 * 1024));
    void exchange.closed.then(onClose);
  });
  t.teardown(() => server.close());
  const client = connect(server.port, '127.0.0.1');
  t.teardown(() => client.destroy());
  client.write('GET / HTTP/1.1\r\nhost: localhost\r\n\r\n');
  await t.resolves(closed);
});
