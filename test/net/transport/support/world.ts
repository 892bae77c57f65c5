import { type Logger, silentLogger } from '../../../../src/base/logger.js';
import {
  healthyLink,
  MemoryNetwork,
  MemoryTransport,
  type LinkPolicy,
} from '../../../../src/testing/simulated/memory_network/memory_network.js';
import { VirtualClock, VirtualRuntime } from '../../../../src/testing/simulated/virtual_runtime.js';
import { Recorder } from './two_hosts.js';

export interface Member {
  readonly transport: MemoryTransport;
  readonly recorder: Recorder;
}

/** Hosts 1..n that know each other, on one virtual clock. */
export class World {
  readonly clock = new VirtualClock();
  readonly runtime: VirtualRuntime;
  readonly network: MemoryNetwork;
  readonly members = new Map<number, Member>();
  /** The messages that the hosts have logged as warnings. */
  readonly warnings: string[] = [];
  readonly #logger: Logger = {
    ...silentLogger,
    warn: (_fields, message) => this.warnings.push(message),
    child: () => this.#logger,
  };

  constructor(seed: number, policy: LinkPolicy = healthyLink) {
    this.runtime = new VirtualRuntime(this.clock, seed);
    this.network = new MemoryNetwork({ runtime: this.runtime, policy });
  }

  /** Starts a host without any peers. */
  async startAlone(hostId: number, incarnation = 1, clusterId = 7, snapshotBytesPerSecond?: number): Promise<Member> {
    const transport = new MemoryTransport({
      hostId,
      clusterId,
      incarnation,
      runtime: this.runtime,
      logger: this.#logger,
      ...(snapshotBytesPerSecond === undefined ? {} : { snapshotBytesPerSecond }),
      network: this.network,
      address: `memory:${hostId}`,
    });
    const member = { transport, recorder: new Recorder() };
    transport.start(member.recorder);
    return member;
  }

  /** Starts a host and makes it a peer of all existing hosts. */
  async start(hostId: number, incarnation = 1, clusterId = 7, snapshotBytesPerSecond?: number): Promise<Member> {
    const member = await this.startAlone(hostId, incarnation, clusterId, snapshotBytesPerSecond);
    const { transport } = member;
    for (const [other, { transport: theirs }] of this.members) {
      if (other === hostId) continue;
      transport.setPeer(other, `memory:${other}`);
      theirs.setPeer(hostId, `memory:${hostId}`);
    }
    this.members.set(hostId, member);
    return member;
  }

  async run(ms: number): Promise<void> {
    await this.clock.advance(ms);
  }
}
