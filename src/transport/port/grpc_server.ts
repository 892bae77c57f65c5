import { readdirSync } from 'node:fs';
import type { Socket } from 'node:net';
import { join } from 'node:path';
import { promisify } from 'node:util';
import {
  Metadata,
  Server,
  ServerCredentials,
  ServerInterceptingCall,
  status,
  type ChannelOptions,
  type ServerInterceptor,
  type ServiceDefinition,
  type UntypedServiceImplementation,
} from '@grpc/grpc-js';
import { loadSync, type PackageDefinition } from '@grpc/proto-loader';
import { ReflectionService } from '@grpc/reflection';
import { HealthImplementation, protoPath as healthProtoPath } from 'grpc-health-check';
import { frameBytesMax } from '../../base/limits.js';
import { silentLogger } from '../../base/logger.js';
import { nodeRuntime } from '../../base/node_runtime.js';
import type { Runtime } from '../../base/runtime.js';
import { packageRoot } from '../../config/package_root.js';
import {
  concurrentStreamsMax,
  serverCloseGraceMs,
  serverKeepaliveTimeMs,
  serverKeepaliveTimeoutMs,
  serverSilentIntervalsMax,
} from '../limits.js';
import { tuneSessions } from './http2_sessions.js';
import { type FramesAcceptor, PortListener, type PortListenerOptions } from './port_listener.js';
import { boundLibraries, boundOpenCalls, boundRequests } from './request_bounds.js';
import { identityOfCall } from './tls_acceptor.js';

export interface GrpcService {
  readonly definition: ServiceDefinition;
  readonly implementation: UntypedServiceImplementation;
}

/** Default of `runtime`: the process's own clock. `tls` is for an address. */
export interface GrpcServerOptions extends Partial<PortListenerOptions> {
  /** host:port, where port 0 means any free one; or a port that listens already. */
  readonly address: string | PortListener;
  readonly services: readonly GrpcService[];
  /** Paths of the calls that only servers may make. Without TLS all may: nobody can tell who is one. */
  readonly callsOfServers?: readonly string[];
  /** Accepts connections of other hosts at the same port. Default: they are closed. */
  readonly acceptFrames?: FramesAcceptor;
  /** Milliseconds that close() leaves to calls in progress. */
  readonly closeGraceMs?: number;
}

export interface GrpcServer {
  readonly port: number;
  readonly server: Server;
  /** Sets what the health service says of the server ('') and of each of its services. At first: serving. */
  setServing(serving: boolean): void;
  /** Idempotent. Refuses new calls at once. Cuts those in progress when the grace period is over. */
  close(): Promise<void>;
}

const serverOptions: ChannelOptions = {
  'grpc.max_receive_message_length': frameBytesMax,
  'grpc.max_send_message_length': frameBytesMax,
  'grpc.keepalive_time_ms': serverKeepaliveTimeMs,
  'grpc.keepalive_timeout_ms': serverKeepaliveTimeoutMs,
  'grpc.max_concurrent_streams': concurrentStreamsMax,
  'grpc.enable_channelz': 0,
};

/**
 * Starts a gRPC server with the services given, health and reflection. The transport between hosts may use
 * the same port: the first bytes of a connection tell which it is.
 * @throws AddressInUseError, BindError
 */
export async function startGrpcServer(options: GrpcServerOptions): Promise<GrpcServer> {
  const { address, services, callsOfServers = [], tls = null } = options;
  const { runtime = nodeRuntime(), logger = silentLogger, closeGraceMs = serverCloseGraceMs } = options;
  // In full, as health and reflection have them: `skerry.v1.Kv`.
  const serviceNames = services.flatMap(({ definition }) => Object.values(definition)[0]?.path.split('/')[1] ?? []);
  const healthNames = ['', ...serviceNames];
  const interceptors = [boundOpenCalls(), boundLibraries(healthNames)];
  if (tls !== null) interceptors.push(refuseOthers(new Set(callsOfServers)));
  const server = new Server({ ...serverOptions, interceptors });
  for (const { definition, implementation } of services) server.addService(boundRequests(definition), implementation);
  const health = new HealthImplementation();
  const setServing = (serving: boolean): void => {
    for (const name of healthNames) health.setStatus(name, serving ? 'SERVING' : 'NOT_SERVING');
  };
  setServing(true);
  health.addToServer(server);
  descriptors ??= loadDescriptors();
  new ReflectionService(descriptors, { services: [...serviceNames, 'grpc.health.v1.Health'] }).addToServer(server);
  const injector = server.createConnectionInjector(ServerCredentials.createInsecure());
  if (!tuneSessions(server))
    logger.warn({}, 'cannot configure the HTTP/2 servers of grpc-js; open calls are not limited');
  const listener =
    typeof address === 'string' ? await new PortListener({ runtime, logger, tls }).listen(address) : address;
  listener.serve({
    acceptFrames: options.acceptFrames ?? ((socket): void => void socket.destroy()),
    acceptOther: (socket) => {
      destroyWhenSilent(socket, runtime);
      injector.injectConnection(socket);
    },
  });
  let closing: Promise<void> | null = null;
  const close = (): Promise<void> => {
    setServing(false);
    return (closing ??= shutDown(server, listener, runtime, closeGraceMs));
  };
  return { port: listener.port, server, setServing, close };
}

/**
 * Destroys a connection on which nothing arrives, although a live client acknowledges the keepalive pings.
 * grpc-js gives up the session, but Node.js keeps the socket until the client has read all bytes or, after a
 * GOAWAY, has closed its side. Intervals are counted, so a pause of this process does not count as silence.
 */
function destroyWhenSilent(socket: Socket, runtime: Runtime): void {
  let { bytesRead } = socket;
  let silentIntervals = 0;
  const timer = runtime.every(serverKeepaliveTimeMs, () => {
    silentIntervals = socket.bytesRead === bytesRead ? silentIntervals + 1 : 0;
    bytesRead = socket.bytesRead;
    if (silentIntervals >= serverSilentIntervalsMax) socket.destroy();
  });
  socket.once('close', () => timer.cancel());
}

/** Refuses those calls to everyone whose certificate is not that of a server. */
function refuseOthers(callsOfServers: ReadonlySet<string>): ServerInterceptor {
  return ({ path }, call) => {
    if (!callsOfServers.has(path) || identityOfCall(call).kind === 'server') return new ServerInterceptingCall(call);
    const details = 'only servers may do this; their certificates name their role (skerry://store)';
    const refuse = (): void => call.sendStatus({ code: status.PERMISSION_DENIED, details, metadata: new Metadata() });
    return new ServerInterceptingCall(call, { start: (next) => next({ onReceiveMetadata: refuse }) });
  };
}

/** What reflection needs. The generated code has none, so they are read from the .proto files. */
let descriptors: PackageDefinition | null = null;

function loadDescriptors(): PackageDefinition {
  const protoFolder = join(packageRoot, 'proto');
  const files = readdirSync(join(protoFolder, 'skerry', 'v1')).filter((name) => name.endsWith('.proto'));
  const types = loadSync([...files.map((name) => `skerry/v1/${name}`), healthProtoPath], {
    includeDirs: [protoFolder],
  });
  // Every message type carries the descriptors of all files, and reflection decodes those of each type that
  // it is given: one says it all.
  const message = Object.entries(types).find(([, type]) => 'fileDescriptorProtos' in type);
  return Object.fromEntries(message === undefined ? [] : [message]);
}

/** Clients may finish their calls; the transport closes those of hosts. After the grace period all is cut. */
async function shutDown(server: Server, listener: PortListener, runtime: Runtime, graceMs: number): Promise<void> {
  const timer = runtime.after(graceMs, () => {
    server.forceShutdown();
    listener.destroySockets();
  });
  const closed = listener.close();
  await promisify(server.tryShutdown.bind(server))();
  await closed;
  timer.cancel();
}
