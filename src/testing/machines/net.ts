import { Prng } from '../../base/prng.js';
import { type LinkPolicy, MemoryNetwork } from '../simulated/memory_network/memory_network.js';
import { MemoryRpc } from '../simulated/memory_rpc.js';
import { type VirtualClock, VirtualRuntime } from '../simulated/virtual_runtime.js';

/** The network name of a machine or client. The name of a server is also its first address. */
export type Name = string;

const normalConditions = { delayMs: 0.5, loss: 0, minDelayMs: 0.1 };
/** A connection to a paused process breaks after this time. */
const stallBreaksAfterMs = 1_000;

/**
 * The cluster's three networks: Raft between stores, Raft between placement members, and RPC. A cut link
 * applies to all three. The network conditions are the delay, loss, duplication and reordering of single
 * frames. Packet loss instead affects the links of one machine, and shows as TCP shows it, as stalls.
 */
export class SimNet {
  readonly storeRaft: MemoryNetwork;
  readonly placementRaft: MemoryNetwork;
  readonly rpc: MemoryRpc;
  readonly #cuts = new Set<string>();
  readonly #packetLosses = new Map<Name, number>();
  /** The Raft network and host id of each machine. */
  readonly #hosts = new Map<
    Name,
    { readonly network: MemoryNetwork; readonly hostId: number; readonly address: string }
  >();
  readonly #runtimes = new Map<MemoryNetwork, Map<number, VirtualRuntime>>();
  readonly #prng: Prng;
  /** The network's own clock. */
  readonly runtime: VirtualRuntime;
  #conditions = normalConditions;

  constructor(clock: VirtualClock, seed: number) {
    this.#prng = new Prng(seed);
    this.runtime = new VirtualRuntime(clock, this.#prng.nextU32());
    this.storeRaft = this.#network();
    this.placementRaft = this.#network();
    this.rpc = new MemoryRpc({
      runtime: this.runtime,
      isCut: (from, to) => this.#cuts.has(`${from}>${to}`),
      delayMs: () => this.#conditions.minDelayMs + this.#conditions.delayMs * this.#prng.random(),
      packetLoss: (from, to) => Math.max(this.#packetLosses.get(from) ?? 0, this.#packetLosses.get(to) ?? 0),
    });
  }

  /** Attaches the machine's current process to a Raft network under this host id. */
  join(
    { name, address }: { name: Name; address: string },
    network: MemoryNetwork,
    hostId: number,
    runtime: VirtualRuntime,
  ): void {
    this.#hosts.set(name, { network, hostId, address });
    const known = this.#runtimes.get(network) ?? new Map<number, VirtualRuntime>();
    known.set(hostId, runtime);
    this.#runtimes.set(network, known);
    this.#applyCuts();
  }

  /** Detaches a machine whose process has exited. */
  leave(name: Name): void {
    this.rpc.drop(name);
    const host = this.#hosts.get(name);
    if (host === undefined) return;
    host.network.unlisten(host.address, host.hostId);
    this.#disconnectAll(name);
  }

  /** Breaks the connections of a paused process after a delay, when its peers would notice the pause. */
  stalled(name: Name, runtime: VirtualRuntime): void {
    this.runtime.after(stallBreaksAfterMs, () => {
      if (runtime.isPaused && runtime.isAlive) this.#disconnectAll(name);
    });
  }

  cut(from: Name, to: Name): void {
    this.#cuts.add(`${from}>${to}`);
    this.#applyCuts();
  }

  healAll(): void {
    this.#cuts.clear();
    this.storeRaft.healAll();
    this.placementRaft.healAll();
    this.rpc.healed();
  }

  get cutCount(): number {
    return this.#cuts.size;
  }

  /**
   * A packet takes `minDelayMs` plus up to `delayMs`. `loss` is the fraction of frames that are dropped, and
   * also of those that are duplicated or reordered.
   */
  setConditions(delayMs: number, loss: number, minDelayMs = normalConditions.minDelayMs): void {
    this.#conditions = { delayMs, loss, minDelayMs };
    const policy: LinkPolicy = {
      delayMinMs: minDelayMs,
      delayMaxMs: minDelayMs + delayMs,
      dropRate: loss,
      duplicateRate: loss,
      reorderRate: loss,
    };
    this.storeRaft.setDefaultPolicy(policy);
    this.placementRaft.setDefaultPolicy(policy);
  }

  /** Sets the share of packets that are lost on the way to and from a machine. */
  setPacketLoss(name: Name, share: number): void {
    if (share === 0) this.#packetLosses.delete(name);
    else this.#packetLosses.set(name, share);
  }

  resetConditions(): void {
    this.#packetLosses.clear();
    this.setConditions(normalConditions.delayMs, normalConditions.loss);
  }

  #network(): MemoryNetwork {
    const network: MemoryNetwork = new MemoryNetwork({
      runtime: this.runtime,
      deliver: (hostId, receive) => {
        const host = this.#runtimes.get(network)?.get(hostId);
        if (host === undefined) receive();
        else host.run(receive);
      },
      packetLoss: (from, to) => {
        let highest = 0;
        for (const [name, share] of this.#packetLosses) {
          const host = this.#hosts.get(name);
          if (host?.network === network && [from, to].includes(host.hostId)) highest = Math.max(highest, share);
        }
        return highest;
      },
    });
    this.#runtimes.set(network, new Map());
    return network;
  }

  #disconnectAll(name: Name): void {
    const host = this.#hosts.get(name);
    if (host === undefined) return;
    for (const other of this.#hosts.values()) {
      if (other.network === host.network && other.hostId !== host.hostId) {
        host.network.disconnect(host.hostId, other.hostId);
      }
    }
  }

  #applyCuts(): void {
    for (const cut of this.#cuts) {
      const [from = '', to = ''] = cut.split('>');
      const [a, b] = [this.#hosts.get(from), this.#hosts.get(to)];
      if (a !== undefined && b !== undefined && a.network === b.network) a.network.cut(a.hostId, b.hostId);
    }
  }
}
