import type { Runtime } from '../../src/base/runtime.js';
import type { MemberAddress } from '../../src/gen/skerry/v1/members.js';
import type { StreamTransport } from '../../src/net/transport/stream_transport.js';
import { addressClaimMs } from '../limits.js';
import type { MemberConnections } from './member_connections.js';

interface PeerAddressesOptions {
  readonly runtime: Runtime;
  readonly memberId: number;
  readonly transport: StreamTransport;
  readonly connections: MemberConnections;
}

/**
 * Chooses the address at which each other member is dialled, by the Raft transport and for gRPC calls.
 *
 * Only a leader can record a new address, and members that have all moved have none. The address that a member
 * claims in its notices (member_notices.ts) therefore overrides the listed one. A wrong address is harmless, because
 * the Raft handshake checks the id and the data directory of the member that responds.
 */
export class PeerAddresses {
  readonly #options: PeerAddressesOptions;
  readonly #dialled = new Map<number, string>();
  /** The claims of listed members that differ from their listed addresses. */
  readonly #claims = new Map<number, { readonly address: string; readonly atMs: number }>();

  constructor(options: PeerAddressesOptions) {
    this.#options = options;
  }

  get hasClaims(): boolean {
    return this.#claims.size > 0;
  }

  /** Takes effect with the next call of follow(). */
  noteClaim({ memberId, address }: MemberAddress): void {
    this.#claims.set(memberId, { address, atMs: this.#options.runtime.nowMs() });
  }

  /** Returns the member with the address that it claims, if there is one. */
  locate(member: MemberAddress): MemberAddress {
    return { memberId: member.memberId, address: this.#claims.get(member.memberId)?.address ?? member.address };
  }

  /** Dials exactly these members, which have their listed addresses. */
  follow(others: readonly MemberAddress[]): void {
    const { transport, connections } = this.#options;
    this.#expireClaims(others);
    for (const { memberId, address } of others.map((member) => this.locate(member))) {
      if (address === '' || this.#dialled.get(memberId) === address) continue;
      this.#dialled.set(memberId, address);
      transport.setPeer(memberId, address);
      connections.setMember(memberId, address);
    }
    for (const id of [...this.#dialled.keys()]) {
      if (others.some(({ memberId }) => memberId === id)) continue;
      this.#dialled.delete(id);
      transport.removePeer(id);
      connections.removeMember(id);
    }
  }

  #expireClaims(others: readonly MemberAddress[]): void {
    const { runtime, memberId: ownId, transport } = this.#options;
    for (const [id, { address, atMs }] of this.#claims) {
      const listed = others.find(({ memberId }) => memberId === id)?.address;
      // Only the member with the lower id dials, so only its connection proves an address.
      const isProved = ownId < id && transport.isConnected(id);
      const isCurrent = isProved || runtime.nowMs() - atMs < addressClaimMs;
      if (listed === undefined || listed === address || !isCurrent) this.#claims.delete(id);
    }
  }
}
