import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import type { Socket } from 'node:net';
import type { Test } from 'tap';

/** Collects the sockets that this process accepts at a port, until the test ends. */
export function followServerSockets(test: Test, port: number): readonly Socket[] {
  const sockets: Socket[] = [];
  const collect = (message: unknown): void => {
    const { socket } = message as { socket: Socket };
    if (socket.localPort === port) sockets.push(socket);
  };
  subscribe('net.server.socket', collect);
  test.teardown(() => void unsubscribe('net.server.socket', collect));
  return sockets;
}
