import { getOrInsert } from '../../src/base/maps.js';
import type { MemberAddress } from '../../src/gen/skerry/v1/members.js';
import type { WatchRoutesRequest, WatchRoutesResponse } from '../../src/gen/skerry/v1/placement.js';
import { PlacementService } from '../../src/gen/skerry/v1/placement.js';
import type { Dial, Headers, RpcChannel, RpcMethod, RpcStream, StreamHandlers } from '../../src/net/rpc/channel.js';
import { RpcError } from '../../src/net/rpc/channel.js';

/** Marks a forwarded call. The receiver serves or rejects it, and never forwards it again. */
export const forwardedKey = 'skerry-forwarded';

const marked = { [forwardedKey]: '1' };

/** This member's connections to the other members. Each one is opened at its first use. */
export class MemberConnections {
  readonly dial: Dial;
  readonly #addresses: Map<number, string>;
  readonly #channels = new Map<number, RpcChannel>();

  constructor(members: readonly MemberAddress[], dial: Dial) {
    this.#addresses = new Map(members.map((m) => [m.memberId, m.address]));
    this.dial = dial;
  }

  /** Sets a member's address. A new address closes the connection to the old one. */
  setMember(memberId: number, address: string): void {
    if (this.#addresses.get(memberId) === address) return;
    this.removeMember(memberId);
    this.#addresses.set(memberId, address);
  }

  removeMember(memberId: number): void {
    this.#addresses.delete(memberId);
    this.#channels.get(memberId)?.close();
    this.#channels.delete(memberId);
  }

  /** Resolves to null once the member is connected, or to the reason why the connection failed. */
  waitUntilConnected(memberId: number, timeoutMs: number): Promise<string | null> {
    return this.#channel(memberId).connected(timeoutMs);
  }

  /** Forwards a request. Rejects with RpcError on timeout, in which case it may still have been executed. */
  unary<Q, A>(
    memberId: number,
    method: RpcMethod<Q, A>,
    request: Q,
    timeoutMs: number,
    headers: Headers = {},
  ): Promise<A> {
    return this.#channel(memberId).unary(method, request, { timeoutMs, headers: { ...headers, ...marked } });
  }

  /** Subscribes to a member's routes. The member rejects the call unless it is the leader. */
  watchRoutes(
    memberId: number,
    request: WatchRoutesRequest,
    handlers: StreamHandlers<WatchRoutesResponse>,
  ): RpcStream<never> {
    return this.#channel(memberId).serverStream(PlacementService.watchRoutes, request, handlers, marked);
  }

  close(): void {
    for (const channel of this.#channels.values()) channel.close();
    this.#channels.clear();
  }

  #channel(memberId: number): RpcChannel {
    return getOrInsert(this.#channels, memberId, () => this.dial(this.#addresses.get(memberId) ?? ''));
  }
}

/** Makes one call and closes the channel. Returns null if there is no response in time. */
export function callOnce<Q, A>(
  channel: RpcChannel,
  method: RpcMethod<Q, A>,
  request: Q,
  timeoutMs: number,
): Promise<A | null> {
  return responseOrNull(channel.unary(method, request, { timeoutMs })).finally(() => channel.close());
}

/** Returns the response to a call, or null if the call fails with an RpcError. */
export async function responseOrNull<A>(call: Promise<A>): Promise<A | null> {
  try {
    return await call;
  } catch (error) {
    if (!(error instanceof RpcError)) throw error;
    return null;
  }
}
