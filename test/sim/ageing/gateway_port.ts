import { Duplex } from 'node:stream';
import { Metadata, type StatusObject } from '@grpc/grpc-js';
import { authorizationKey } from '../../../src/access/token.js';
import { must } from '../../../src/base/assert.js';
import { silentLogger } from '../../../src/base/logger.js';
import type { Prng } from '../../../src/base/prng.js';
import { Gateway } from '../../../src/frontends/gateway/index.js';
import { OpenStreams } from '../../../src/frontends/shared/index.js';
import { GatewayService } from '../../../src/gen/skerry/gateway/v1/gateway.js';
import type { RpcMethod } from '../../../src/net/rpc/channel.js';
import type { StoreMachine } from '../../../src/testing/machines/store_machine.js';
import type { VirtualRuntime } from '../../../src/testing/simulated/virtual_runtime.js';
import type { SimCluster } from '../cluster.js';

type Methods = typeof GatewayService;
type RequestOf<Name extends keyof Methods> = ReturnType<Methods[Name]['requestDeserialize']>;
type ResponseOf<Name extends keyof Methods> = ReturnType<Methods[Name]['responseDeserialize']>;

const packetMs = 0.3;
/** How often a caller that waits for a response looks whether the store has died. */
const keepaliveMs = 500;

/** The gateway of each store process. It is created by its first call, as in a real store. */
const gateways = new WeakMap<VirtualRuntime, Gateway>();

function findGateway({ environment }: SimCluster, machine: StoreMachine, runtime: VirtualRuntime): Gateway {
  const store = must(machine.store, 'a running store');
  const { net } = environment;
  const isReachable = (id: number): boolean =>
    id === machine.storeId || net.storeRaft.connectionCount(machine.storeId, id) > 0;
  const dial = net.rpc.dial(machine.name, runtime);
  const gateway =
    gateways.get(runtime) ??
    new Gateway({
      cluster: () => ({ placement: environment.placementSeeds(), dial, ownStore: store.kv }),
      clusterId: machine.clusterId,
      clusterVersion: () => store.clusterVersion.active,
      admit: (caller) => store.access.admit(caller),
      streams: new OpenStreams(runtime, isReachable),
      runtime: store.clusterRuntime,
      logger: silentLogger,
    });
  gateways.set(runtime, gateway);
  return gateway;
}

/**
 * A call of a store's gateway, without HTTP/2. The messages pass through their codecs, and the call breaks
 * when the store dies.
 */
export class GatewayExchange<Request, Response> {
  /** The status with which the gateway failed the call, or null. */
  failure: Partial<StatusObject> | null = null;
  readonly #cluster: SimCluster;
  readonly #runtime: VirtualRuntime;
  readonly #method: RpcMethod<Request, Response> & { requestDeserialize(bytes: Buffer): Request };
  readonly #server: Duplex;
  readonly #received: Response[] = [];
  #hasEnded = false;
  #wake = (): void => undefined;

  /** Calls a random running store. Returns null if there is none. */
  static open<Name extends keyof Methods>(
    cluster: SimCluster,
    prng: Prng,
    name: Name,
    first: RequestOf<Name>,
  ): GatewayExchange<RequestOf<Name>, ResponseOf<Name>> | null {
    const running = cluster.running();
    const machine = running[prng.int(0, Math.max(0, running.length - 1))]?.machine;
    return machine === undefined ? null : new GatewayExchange(cluster, machine, name, first);
  }

  private constructor(cluster: SimCluster, machine: StoreMachine, name: keyof Methods, first: Request) {
    const { clock, environment } = cluster;
    const method = GatewayService[name];
    const runtime = (this.#runtime = must(machine.runtime, 'a running process'));
    const handle = findGateway(cluster, machine, runtime).service.implementation[name] as (...all: unknown[]) => void;
    const metadata = new Metadata();
    if (environment.token !== undefined) metadata.set(authorizationKey, `Bearer ${environment.token}`);
    const toCaller = (arrive: () => void): void => {
      if (!runtime.isAlive) return;
      clock.addTimer(packetMs, () => {
        if (!this.#hasEnded) arrive();
        this.#wake();
      });
    };
    const end = (failure: Partial<StatusObject> | null): void =>
      toCaller(() => {
        this.failure = failure;
        this.#hasEnded = true;
      });
    this.#cluster = cluster;
    this.#method = method as never;
    const server = new Duplex({
      objectMode: true,
      autoDestroy: false,
      read: () => undefined,
      write: (response: unknown, _, done) => {
        const bytes = method.responseSerialize(response as never);
        toCaller(() => this.#received.push(this.#method.responseDeserialize(bytes)));
        done();
      },
    });
    this.#server = Object.assign(
      server.on('error', end).on('finish', () => end(null)),
      {
        metadata,
        request: first,
        getAuthContext: () => ({}),
        getDeadline: () => Infinity,
        getPeer: () => 'caller:1',
        sendMetadata: () => undefined,
      },
    );
    const respond = (failure: StatusObject | null, response: unknown): void => {
      if (failure === null) server.end(response);
      else end(failure);
    };
    this.#toServer(() => handle(server, respond));
    if (method.requestStream) this.send(first);
  }

  send(request: Request): void {
    const bytes = this.#method.requestSerialize(request);
    this.#toServer(() => this.#server.push(this.#method.requestDeserialize(bytes)));
  }

  /** Resolves to null once the call has ended or broken. */
  async receive(): Promise<Response | null> {
    while (this.#received.length === 0 && !this.#hasEnded && this.#runtime.isAlive) {
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
        this.#cluster.clock.addTimer(keepaliveMs, resolve);
      });
    }
    return this.#received.shift() ?? null;
  }

  /** Ends the call as a lost connection does. */
  cancel(): void {
    this.#hasEnded = true;
    this.#wake();
    this.#toServer(() => this.#server.emit('cancelled'));
  }

  #toServer(arrive: () => void): void {
    this.#cluster.clock.addTimer(packetMs, () => this.#runtime.run(arrive));
  }
}
