import { once } from 'node:events';
import { existsSync, readFileSync } from 'node:fs';
import { connect } from 'node:net';
import t from 'tap';
import { silentLogger } from '../../../src/base/logger.js';
import { SocketServer } from '../../../src/net/transport/port/socket_server.js';

const table = '/proc/net/tcp';

t.test('TCP keepalive is enabled for client connections', { skip: !existsSync(table) }, async (t) => {
  let accepted: () => void = () => undefined;
  const isAccepted = new Promise<void>((resolve) => (accepted = resolve));
  const server = await SocketServer.start({
    ...{ address: '127.0.0.1:0', tls: null, logger: silentLogger },
    accept: () => accepted(),
  });
  t.teardown(() => server.close());
  const client = connect(server.port, '127.0.0.1');
  t.teardown(() => client.destroy());
  await Promise.all([once(client, 'connect'), isAccepted]);
  const port = server.port.toString(16).toUpperCase().padStart(4, '0');
  // The fields are the local and remote address, the state (1: established), the queues and the timer (2:
  // keepalive).
  const line = new RegExp(`: \\w+:${port} \\w+:\\w+ 01 \\w+:\\w+ (\\d+):`);
  t.equal(line.exec(readFileSync(table, 'latin1'))?.[1], '02');
});
