import { Socket } from 'node:net';
import type { ServerNetwork } from '../../server/server_network.js';
import { findSocketPath } from '../layout.js';
import { SocketChannel } from './socket_channel.js';
import { SocketService, type SocketServiceOptions } from './socket_service.js';

/** The network of an embedded database: one Unix socket for each of its two servers. It never uses TCP. */
export function createSocketNetwork(socketDirectory: string, options: SocketServiceOptions): ServerNetwork {
  return {
    bind: (address) =>
      Promise.resolve({
        port: 0,
        serve: async ({ services }) => {
          const service = await new SocketService(services, options).listen(findSocketPath(socketDirectory, address));
          return { setServing: () => undefined, close: () => service.close() };
        },
        close: () => Promise.resolve(),
      }),
    dial: (runtime) => (address) =>
      new SocketChannel({ findPath: () => findSocketPath(socketDirectory, address) }, runtime),
    connect: (address) => new Socket().destroy(new Error(`an embedded database does not connect to ${address}`)),
  };
}
