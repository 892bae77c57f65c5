import { assert } from '../../../base/assert.js';
import type { Runtime } from '../../../base/runtime.js';
import type {
  FrameListener,
  FrameStream,
  HostStreamKind,
  StreamClose,
} from '../../../net/transport/frames/frame_stream.js';
import { silenceNoticedMs } from '../../../net/transport/limits.js';
import { healthyLink, MemoryLink, MemoryStream, type LinkPolicy } from './memory_link.js';
import { StreamTransport, type StreamTransportOptions } from '../../../net/transport/stream_transport.js';

export { healthyLink, type LinkPolicy };

/** The callbacks through which a host accepts incoming streams. */
interface Acceptor {
  readonly hostId: number;
  exchange(stream: FrameStream): void;
  snapshot(stream: FrameStream): void;
}

/** The two ends of a stream. Each stream has its own connection. */
interface MemoryConnection {
  readonly from: number;
  readonly to: number;
  readonly kind: Exclude<HostStreamKind, 'probe'>;
  readonly dialler: MemoryStream;
  readonly acceptor: MemoryStream;
  readonly links: readonly MemoryLink[];
}

interface MemoryNetworkOptions {
  readonly runtime: Runtime;
  /** The default policy, for directions that have none of their own. */
  readonly policy?: LinkPolicy;
  /** Delivers packets to a host. The simulator delays delivery while the host's event loop is paused. */
  readonly deliver?: (hostId: number, receive: () => void) => void;
  /** Returns the share of packets between two hosts that TCP must retransmit. The default is none. */
  readonly packetLoss?: (from: number, to: number) => number;
}

const lostContact: StreamClose = { kind: 'failed', reason: 'no data was received before the timeout' };

/**
 * An in-process network of hosts for the simulator. All randomness and all delays come from the Runtime, so a
 * seed determines the whole run. Its transports run the same code as the real one (handshake, codecs, send
 * queue, reconnection, snapshot streams). Only the underlying streams are simulated.
 */
export class MemoryNetwork {
  readonly #runtime: Runtime;
  readonly #deliver: (hostId: number, receive: () => void) => void;
  readonly #packetLoss: (from: number, to: number) => number;
  #policy: LinkPolicy;
  readonly #policies = new Map<string, LinkPolicy>();
  readonly #cuts = new Set<string>();
  readonly #acceptors = new Map<string, Acceptor>();
  readonly #connections = new Set<MemoryConnection>();

  constructor(options: MemoryNetworkOptions) {
    this.#runtime = options.runtime;
    this.#deliver = options.deliver ?? ((_hostId, receive): void => receive());
    this.#packetLoss = options.packetLoss ?? ((): number => 0);
    this.#policy = options.policy ?? healthyLink;
  }

  /** Sets the behaviour of every direction without a policy of its own. */
  setDefaultPolicy(policy: LinkPolicy): void {
    this.#policy = policy;
  }

  /** Sets the policy from one host to another. null restores the default. */
  setPolicy(from: number, to: number, policy: LinkPolicy | null): void {
    if (policy === null) this.#policies.delete(direction(from, to));
    else this.#policies.set(direction(from, to), policy);
  }

  /**
   * Cuts one direction. Frames wait, as with TCP. A connection that is still cut in either direction after
   * silenceNoticedMs breaks at both ends.
   */
  cut(from: number, to: number): void {
    this.#cuts.add(direction(from, to));
    for (const connection of this.#between(from, to)) this.#watchContact(connection);
  }

  partition(a: number, b: number): void {
    this.cut(a, b);
    this.cut(b, a);
  }

  heal(a: number, b: number): void {
    this.#cuts.delete(direction(a, b));
    this.#cuts.delete(direction(b, a));
    for (const { links } of this.#between(a, b)) for (const link of links) link.heal();
  }

  healAll(): void {
    this.#cuts.clear();
    for (const { links } of this.#connections) for (const link of links) link.heal();
  }

  /** Breaks the connection between two hosts, if there is one; they may connect again. */
  disconnect(a: number, b: number): void {
    for (const connection of this.#between(a, b)) {
      this.#breakConnection(connection, { kind: 'failed', reason: 'the connection was reset' });
    }
  }

  /** The number of connections between two hosts, without those for snapshots. */
  connectionCount(a: number, b: number): number {
    return this.#between(a, b).filter(({ kind }) => kind === 'exchange').length;
  }

  listen(address: string, acceptor: Acceptor): void {
    assert(!this.#acceptors.has(address), () => `another host listens at ${address}`);
    this.#acceptors.set(address, acceptor);
  }

  /** For MemoryTransport: stops listening at the address, unless another host has taken it over. */
  unlisten(address: string, hostId: number): void {
    if (this.#acceptors.get(address)?.hostId === hostId) this.#acceptors.delete(address);
  }

  /** For MemoryTransport: opens a stream from one host to another. */
  open(from: number, hostId: number, address: string, kind: HostStreamKind): FrameStream {
    const to = this.#acceptors.get(address)?.hostId ?? hostId;
    if (kind === 'probe') return this.#openProbe(from, to, address);
    const forward = new MemoryLink(this.#world(from, to), kind === 'exchange');
    const back = new MemoryLink(this.#world(to, from), kind === 'exchange');
    const [dialler, acceptor] = [new MemoryStream(forward), new MemoryStream(back)];
    const connection: MemoryConnection = { from, to, kind, dialler, acceptor, links: [forward, back] };
    this.#connections.add(connection);
    if (this.#isCut(from, to) || this.#isCut(to, from)) this.#watchContact(connection);
    forward.join(dialler, (packet) => {
      this.#deliver(to, () => {
        if (packet.kind === 'open') this.#acceptAt(address, connection);
        else acceptor.receive(packet);
      });
      if (packet.kind === 'close') this.#connections.delete(connection);
    });
    back.join(acceptor, (packet) => {
      this.#deliver(from, () => dialler.receive(packet));
      if (packet.kind === 'close') this.#connections.delete(connection);
    });
    forward.send({ kind: 'open' });
    return dialler;
  }

  /** A probe carries no frames, so it needs no links. It gets no response if either direction is cut. */
  #openProbe(from: number, to: number, address: string): FrameStream {
    let listener: FrameListener | null = null;
    this.#runtime.after(2 * this.#policy.delayMaxMs, () => {
      if (this.#isCut(from, to) || this.#isCut(to, from)) return;
      if (this.#acceptors.has(address)) this.#deliver(to, () => this.#deliver(from, () => listener?.opened?.()));
      else this.#deliver(from, () => listener?.closed({ kind: 'failed', reason: 'the connection was refused' }));
    });
    const close = (): void => void (listener = null);
    return { listen: (given) => void (listener = given), write: () => true, end: close, destroy: close };
  }

  /** Handles the first packet of a stream when it reaches its address. */
  #acceptAt(address: string, { to, kind, acceptor }: MemoryConnection): void {
    const host = this.#acceptors.get(address);
    if (host?.hostId !== to) acceptor.destroy();
    else host[kind](acceptor);
  }

  #breakConnection(connection: MemoryConnection, close: StreamClose): void {
    this.#connections.delete(connection);
    const { from, to, dialler, acceptor } = connection;
    this.#runtime.nextTurn(() => {
      this.#deliver(from, () => dialler.fail(close));
      this.#deliver(to, () => acceptor.fail(close));
    });
  }

  /** Breaks the connection if it is still cut after silenceNoticedMs. */
  #watchContact(connection: MemoryConnection): void {
    const { from, to } = connection;
    this.#runtime.after(silenceNoticedMs, () => {
      if (!this.#connections.has(connection)) return;
      if (this.#isCut(from, to) || this.#isCut(to, from)) this.#breakConnection(connection, lostContact);
    });
  }

  #world(from: number, to: number): ConstructorParameters<typeof MemoryLink>[0] {
    return {
      runtime: this.#runtime,
      isCut: () => this.#isCut(from, to),
      policy: () => this.#policies.get(direction(from, to)) ?? this.#policy,
      packetLoss: () => this.#packetLoss(from, to),
    };
  }

  #isCut(from: number, to: number): boolean {
    return this.#cuts.has(direction(from, to));
  }

  #between(a: number, b: number): MemoryConnection[] {
    return [...this.#connections].filter(({ from, to }) => (from === a && to === b) || (from === b && to === a));
  }
}

function direction(from: number, to: number): string {
  return `${from}>${to}`;
}

interface MemoryTransportOptions extends StreamTransportOptions {
  readonly network: MemoryNetwork;
  readonly address: string;
  /** The id under which the network knows a clone, whose host id is that of its original. */
  readonly alias?: number | undefined;
}

/**
 * To other hosts, close() looks like a process crash. To simulate a power loss, first cut the host off from
 * all others.
 */
export class MemoryTransport extends StreamTransport {
  readonly #unlisten: () => void;

  constructor(options: MemoryTransportOptions) {
    const { network, address, alias } = options;
    const hostId = alias ?? options.hostId;
    super(options, (to, at, kind) => network.open(hostId, to, at, kind));
    network.listen(address, {
      hostId,
      exchange: (stream) => this.acceptExchange(stream),
      snapshot: (stream) => this.acceptSnapshot(stream),
    });
    this.#unlisten = () => network.unlisten(address, hostId);
  }

  override async close(): Promise<void> {
    this.#unlisten();
    await super.close();
  }
}
