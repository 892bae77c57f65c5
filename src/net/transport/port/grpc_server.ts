import type { ServerHttp2Session } from 'node:http2';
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
import { HealthImplementation } from 'grpc-health-check';
import { MemoryAccount } from '../../../base/memory_account.js';
import { frameBytesMax } from '../../../base/limits.js';
import { silentLogger } from '../../../base/logger.js';
import { nodeRuntime } from '../../../base/node_runtime.js';
import type { Runtime } from '../../../base/runtime.js';
import {
  concurrentStreamsMax,
  grpcRequestBytesMax,
  openRequestsBytesDefault,
  type RequestBounds,
  serverCloseGraceMs,
  serverKeepaliveTimeMs,
  serverKeepaliveTimeoutMs,
  unfinishedBytesMax,
} from '../limits.js';
import { type CallRoute, createResponseHeaders, gateCalls } from './call_gate.js';
import { type CallerRules, checkCaller, clusterIdKey } from './caller_check.js';
import { ConnectionGuard } from './connection_guard.js';
import type { DirectMethod } from './direct_calls.js';
import { addHttp2Options, disableReadAhead, tuneSessions } from './http2_sessions.js';
import { boundCalls, rejectTooLarge } from './incoming_messages.js';
import { type FramesAcceptor, PortListener, type PortListenerOptions } from './port_listener.js';
import { addReflection } from './reflection.js';
import { limitHealthAndReflection, limitOpenCalls, limitRequests } from './request_bounds.js';
import { destroyWhenSilent, retireBeforeResetLimit, sessionOptions } from './session_watch.js';
import { getCallIdentity, hashCallToken } from './tls_acceptor.js';
import { failWithStatuses } from './typed_status.js';

export interface GrpcService {
  readonly definition: ServiceDefinition;
  readonly implementation: UntypedServiceImplementation;
  readonly bounds?: RequestBounds | undefined;
  /** If set, callers are authenticated at the headers of each call (call_gate.ts). */
  readonly callers?: CallerRules | undefined;
  /** The unary methods whose small calls bypass grpc-js (direct_calls.ts). None may be server-only. */
  readonly directMethods?: readonly string[] | undefined;
  /** If true, a response with a typed error becomes a failing status (typed_status.ts). */
  readonly failsWithStatus?: boolean | undefined;
}

/** The accounts of incomplete messages, of the requests of open calls, and of their unread responses. */
type PortMemory = Readonly<Record<'incoming' | 'requests' | 'responses', MemoryAccount>>;

/** `runtime` defaults to the real clock. The listener applies `tls` only if `address` is a string. */
export interface GrpcServerOptions extends Partial<PortListenerOptions> {
  /** The initial health status. Default: true. */
  readonly isServing?: boolean;
  /** Either host:port, where port 0 selects a free port, or a listener that is already bound. */
  readonly address: string | PortListener;
  readonly services: readonly GrpcService[];
  /** The paths of server-only methods. Without TLS, servers cannot be identified, so any caller may use them. */
  readonly serverOnlyMethods?: readonly string[];
  /** Handles frame protocol connections on the same port. By default they are closed. */
  readonly acceptFrames?: FramesAcceptor;
  /** By default, the server has accounts of its own with fixed limits. */
  readonly memory?: PortMemory;
  /** The time in milliseconds that close() allows for calls in progress. */
  readonly closeGraceMs?: number;
}

export interface GrpcServer {
  readonly port: number;
  readonly server: Server;
  /** Sets the health status of the server ('') and of each of its services. */
  setServing(serving: boolean): void;
  /** Rejects new calls immediately and aborts the remaining ones after the grace period. It is idempotent. */
  close(): Promise<void>;
}

const serverOptions: ChannelOptions = {
  'grpc.max_receive_message_length': grpcRequestBytesMax,
  'grpc.max_send_message_length': frameBytesMax,
  'grpc.keepalive_time_ms': serverKeepaliveTimeMs,
  'grpc.keepalive_timeout_ms': serverKeepaliveTimeoutMs,
  'grpc.max_concurrent_streams': concurrentStreamsMax,
  'grpc.enable_channelz': 0,
};

/**
 * Starts a gRPC server with the given services plus health and reflection. The transport can share the port,
 * because the first bytes of a connection identify its protocol.
 * @throws AddressInUseError, BindError
 */
export async function startGrpcServer(options: GrpcServerOptions): Promise<GrpcServer> {
  const { address, services, serverOnlyMethods = [], tls = null } = options;
  const { runtime = nodeRuntime(), logger = silentLogger, closeGraceMs = serverCloseGraceMs } = options;
  // Health and reflection use fully qualified names, such as `skerry.v1.Kv`.
  const serviceNames = services.flatMap(({ definition }) => Object.values(definition)[0]?.path.split('/')[1] ?? []);
  const healthNames = ['', ...serviceNames];
  const memory = options.memory ?? createPortMemory();
  const interceptors = [
    rejectTooLarge,
    limitOpenCalls(memory.requests, memory.responses),
    limitHealthAndReflection(healthNames),
  ];
  if (tls !== null) interceptors.push(denyNonServers(new Set(serverOnlyMethods)));
  const server = new Server({ ...serverOptions, interceptors });
  for (const { definition, implementation, bounds, failsWithStatus = false } of services) {
    const handlers = failsWithStatus ? failWithStatuses(implementation) : implementation;
    server.addService(limitRequests(definition, bounds, memory.requests), readOnDemand(definition, handlers));
  }
  const health = new HealthImplementation();
  const setServing = (serving: boolean): void => {
    for (const name of healthNames) health.setStatus(name, serving ? 'SERVING' : 'NOT_SERVING');
  };
  setServing(options.isServing ?? true);
  health.addToServer(server);
  addReflection(server, [...serviceNames, 'grpc.health.v1.Health']);
  const hasResetLimits = addHttp2Options(server, sessionOptions);
  const injector = server.createConnectionInjector(ServerCredentials.createInsecure());
  const injected: ServerHttp2Session[] = [];
  const guard = new ConnectionGuard(logger);
  const routes = listRoutes(services);
  const isTuned = tuneSessions(server, {
    guard,
    onSession: (session) => {
      injected.push(session);
      const onReset = retireBeforeResetLimit(session, runtime);
      const onError = (error: unknown): void => guard.fail(session, error);
      boundCalls(session, memory.incoming);
      gateCalls(routes, { session, runtime, memory, onReset, onError, authContext: null });
    },
  });
  if (!isTuned) interceptors.push(checkCallersWithoutGate(routes));
  if (!isTuned || !hasResetLimits) {
    logger.warn({}, 'cannot configure the HTTP/2 servers of grpc-js; open calls are not limited');
  }
  const listener =
    typeof address === 'string' ? await new PortListener({ runtime, logger, tls }).listen(address) : address;
  listener.serve({
    acceptFrames: options.acceptFrames ?? ((socket): void => void socket.destroy()),
    acceptOther: (socket) => {
      injector.injectConnection(socket);
      destroyWhenSilent(socket, injected.pop() ?? null, runtime);
    },
  });
  let closing: Promise<void> | null = null;
  const close = (): Promise<void> => {
    setServing(false);
    return (closing ??= shutDown(server, listener, runtime, closeGraceMs));
  };
  return { port: listener.port, server, setServing, close };
}

/** A request counts as handled when the next one is read (stream_requests.ts), so only the handler may read. */
function readOnDemand(
  methods: ServiceDefinition,
  handlers: UntypedServiceImplementation,
): UntypedServiceImplementation {
  const wrapped = { ...handlers };
  for (const [name, { requestStream }] of Object.entries(methods)) {
    const handle = handlers[name];
    if (!requestStream || handle === undefined) continue;
    wrapped[name] = (call: object, ...others: unknown[]): void => {
      disableReadAhead(call);
      Reflect.apply(handle, handlers, [call, ...others]);
    };
  }
  return wrapped;
}

function listRoutes(services: readonly GrpcService[]): Map<string, CallRoute> {
  const routes = new Map<string, CallRoute>();
  for (const { definition: methods, implementation, callers, directMethods = [] } of services) {
    const responseHeaders = createResponseHeaders(callers);
    for (const [name, definition] of Object.entries(methods)) {
      const handle = implementation[name] as unknown as DirectMethod['handle'];
      const direct = directMethods.includes(name) ? { definition, handle } : null;
      routes.set(definition.path, { hasResponseStream: definition.responseStream, callers, responseHeaders, direct });
    }
  }
  return routes;
}

/** The gate needs the internals of grpc-js. Even without them, no call may reach the wrong cluster. */
function checkCallersWithoutGate(routes: ReadonlyMap<string, CallRoute>): ServerInterceptor {
  return ({ path }, call) => {
    const rules = routes.get(path)?.callers;
    const onReceiveMetadata = (metadata: Metadata, next: (metadata: Metadata) => void): void => {
      const caller = { identity: getCallIdentity(call), tokenHash: hashCallToken(metadata) };
      const rejection = rules === undefined ? null : checkCaller(rules, metadata.get(clusterIdKey)[0], caller);
      if (rejection === null) next(metadata);
      else call.sendStatus(rejection);
    };
    return new ServerInterceptingCall(call, { start: (next) => next({ onReceiveMetadata }) });
  };
}

function createPortMemory(): PortMemory {
  return {
    incoming: new MemoryAccount({ bytesMax: unfinishedBytesMax }),
    requests: new MemoryAccount({ bytesMax: openRequestsBytesDefault }),
    responses: new MemoryAccount({ bytesMax: openRequestsBytesDefault }),
  };
}

/** Denies server-only methods to callers that do not have a server certificate. */
function denyNonServers(serverOnlyMethods: ReadonlySet<string>): ServerInterceptor {
  return ({ path }, call) => {
    if (!serverOnlyMethods.has(path) || getCallIdentity(call).kind === 'server')
      return new ServerInterceptingCall(call);
    const details = 'only servers may do this; their certificates name their role (skerry://store)';
    const reject = (): void => call.sendStatus({ code: status.PERMISSION_DENIED, details, metadata: new Metadata() });
    return new ServerInterceptingCall(call, { start: (next) => next({ onReceiveMetadata: reject }) });
  };
}

/**
 * Lets clients finish their calls, and destroys all remaining connections after the grace period. The
 * transport closes the connections of hosts.
 */
async function shutDown(server: Server, listener: PortListener, runtime: Runtime, graceMs: number): Promise<void> {
  const timer = runtime.after(graceMs, () => {
    server.forceShutdown();
    listener.destroySockets();
  });
  const closed = listener.close();
  // The callback never runs if a session is destroyed but has not reported it, so the sockets mark the end.
  server.tryShutdown(() => undefined);
  await closed;
  timer.cancel();
}
