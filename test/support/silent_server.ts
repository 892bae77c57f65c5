import { once } from 'node:events';
import { connect, createServer, type AddressInfo, type Server, type Socket } from 'node:net';
import type { Test } from 'tap';

/**
 * Imitates a suspended process: the kernel accepts connections, but they get no response. After wake(), a
 * server on another port handles them.
 */
export async function startSilentServer(
  test: Test,
): Promise<{ address: string; first: Promise<Socket>; wake(port: number): void }> {
  const sockets = new Set<Socket>();
  let port = 0;
  const server: Server = createServer((socket) => {
    sockets.add(socket);
    socket.on('error', () => undefined);
    if (port === 0) socket.resume();
    else
      socket
        .pipe(connect(port, '127.0.0.1'))
        .on('error', () => undefined)
        .pipe(socket);
  });
  const first = once(server, 'connection').then(([socket]) => socket as Socket);
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  test.teardown(() => {
    for (const socket of sockets) socket.destroy();
    server.close();
  });
  const { port: own } = server.address() as AddressInfo;
  return { address: `127.0.0.1:${own}`, first, wake: (to) => void (port = to) };
}
