import { silentLogger } from '../../../src/base/logger.js';
import { nodeRuntime } from '../../../src/base/node_runtime.js';
import { TcpTransport } from '../../../src/net/transport/frames/tcp_transport.js';
import { type GrpcServer, startGrpcServer } from '../../../src/net/transport/port/grpc_server.js';
import type { TransportHandlers } from '../../../src/net/transport/transport.js';

export const senderId = 1;
export const receiverId = 2;

/** Creates the transport of a host that has no Raft groups. */
export function newTransport(hostId: number): TcpTransport {
  return new TcpTransport({
    hostId,
    clusterId: 1,
    incarnation: 1,
    runtime: nodeRuntime(),
    logger: silentLogger,
    // Effectively unlimited.
    snapshotBytesPerSecond: 1e12,
  });
}

/** Listens on a loopback port and passes its connections to the transport. */
export function listen(transport: TcpTransport): Promise<GrpcServer> {
  return startGrpcServer({
    address: '127.0.0.1:0',
    services: [],
    acceptFrames: transport.acceptor(),
  });
}

const nothing = (): void => undefined;

/** Default handlers that ignore all events and reject snapshots. */
export const ignoringHandlers: TransportHandlers = {
  peerUp: nothing,
  peerDown: nothing,
  heard: nothing,
  termCheck: nothing,
  termCheckReply: nothing,
  messages: nothing,
  heartbeats: nothing,
  forward: nothing,
  forwardResponse: nothing,
  onRemoved: nothing,
  snapshot: () => Promise.reject(new Error('this host does not accept snapshots')),
};
