import { dialGrpc } from '../net/rpc/grpc_channel.js';
import { startGrpcServer } from '../net/transport/port/grpc_server.js';
import { dial } from '../net/transport/port/host_port.js';
import { PortListener } from '../net/transport/port/port_listener.js';
import type { ServerNetwork } from './server_network.js';

/** The network of a cluster: gRPC and the frame protocol on one TCP port. */
export const tcpNetwork: ServerNetwork = {
  bind: async (address, options) => {
    const listener = await new PortListener(options).listen(address);
    return {
      port: listener.port,
      serve: (served) => startGrpcServer({ ...options, ...served, address: listener }),
      close: () => listener.close(),
    };
  },
  dial: (runtime, tls, isWorthWaiting) => dialGrpc(runtime, tls, 'ping', isWorthWaiting),
  connect: dial,
};
