import { Socket } from 'node:net';
import type { Test } from 'tap';

/** Collects the sockets with which this process connects to a port, until the test ends. */
export function followClientSockets(test: Test, port: number): readonly Socket[] {
  const sockets: Socket[] = [];
  const connect = Reflect.get(Socket.prototype, 'connect') as (...args: unknown[]) => Socket;
  test.intercept(Socket.prototype, 'connect', {
    value(this: Socket, ...args: unknown[]): Socket {
      // net.connect() passes its normalized arguments as one array.
      const [options] = args.flat() as [{ port?: unknown } | undefined];
      if (options?.port === port) sockets.push(this);
      return connect.apply(this, args);
    },
  });
  return sockets;
}
