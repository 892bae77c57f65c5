import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';

/** A TCP proxy on the loopback interface that makes a server seem far away. It needs no privileges. */
export interface DelayProxy extends AsyncDisposable {
  /** The address to dial instead of the server's. */
  readonly address: string;
}

/** Starts a proxy to a local port. It delays each direction by half of the round trip, and limits no rate. */
export async function startDelayProxy(targetPort: number, roundTripMs: number): Promise<DelayProxy> {
  const options = { allowHalfOpen: true, noDelay: true };
  const sockets = new Set<Socket>();
  const forward = (from: Socket, to: Socket): void => {
    // Timers of the same duration fire in order.
    const later = (action: () => void): void => void setTimeout(action, roundTripMs / 2);
    sockets.add(from);
    from.on('data', (chunk: Buffer) => later(() => to.writable && to.write(chunk)));
    from.on('end', () => later(() => to.end()));
    from.on('error', () => later(() => to.destroy()));
    from.on('close', () => sockets.delete(from));
  };
  const listener = createServer(options, (client) => {
    const server = connect({ ...options, host: '127.0.0.1', port: targetPort });
    forward(client, server);
    forward(server, client);
  });
  await once(listener.listen(0, '127.0.0.1'), 'listening');
  return {
    address: `127.0.0.1:${(listener.address() as AddressInfo).port}`,
    [Symbol.asyncDispose]: async () => {
      for (const socket of sockets) socket.destroy();
      await once(listener.close(), 'close');
    },
  };
}
