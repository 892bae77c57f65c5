import type { MemberAddress } from '../../src/gen/skerry/v1/members.js';
import type { StreamTransport } from '../../src/net/transport/stream_transport.js';
import type { MemberConnections } from './member_connections.js';

interface PeerAddressesOptions {
  readonly memberId: number;
  /** The members in this member's configuration, or in the list that it received when joining. */
  readonly members: readonly MemberAddress[];
  readonly transport: StreamTransport;
  readonly connections: MemberConnections;
}

/** Chooses the address at which each other member is dialled, by the Raft transport and for gRPC calls. */
export class PeerAddresses {
  readonly #options: PeerAddressesOptions;
  readonly #addresses = new Map<number, string>();
  /** Members that are dialled at their configured address because the recorded one was unreachable. */
  readonly #moved = new Set<number>();

  constructor(options: PeerAddressesOptions) {
    this.#options = options;
  }

  /** Dials exactly these members. One that has moved keeps its configured address while it is connected. */
  follow(others: readonly MemberAddress[]): void {
    const { transport, connections } = this.#options;
    const addresses = new Map(others.map((m) => [m.memberId, m.address]));
    for (const [id, address] of addresses) {
      if (this.#moved.has(id) && transport.isConnected(id)) continue;
      this.#moved.delete(id);
      if (this.#addresses.get(id) !== address) this.#set(id, address);
    }
    for (const id of [...this.#addresses.keys()]) {
      if (addresses.has(id)) continue;
      this.#addresses.delete(id);
      this.#moved.delete(id);
      transport.removePeer(id);
      connections.removeMember(id);
    }
  }

  /**
   * Alternates between the recorded and the configured address of an unreachable member. Normally the leader
   * records the new address of a member that has moved, but if a majority moved at the same time, there is no
   * leader. Members with lower ids are skipped because they dial this one.
   */
  tryOtherAddress(memberId: number, others: readonly MemberAddress[]): void {
    if (memberId < this.#options.memberId || this.#options.transport.isConnected(memberId)) return;
    const addressIn = (list: readonly MemberAddress[]): string | undefined =>
      list.find((member) => member.memberId === memberId)?.address;
    const recorded = addressIn(others);
    const configured = addressIn(this.#options.members);
    if (recorded === undefined || configured === undefined || recorded === configured) return;
    const hasMoved = this.#addresses.get(memberId) === recorded;
    if (hasMoved) this.#moved.add(memberId);
    else this.#moved.delete(memberId);
    this.#set(memberId, hasMoved ? configured : recorded);
  }

  #set(memberId: number, address: string): void {
    this.#addresses.set(memberId, address);
    this.#options.transport.setPeer(memberId, address);
    this.#options.connections.setMember(memberId, address);
  }
}
