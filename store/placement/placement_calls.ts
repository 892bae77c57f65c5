import { markReached } from '../../src/base/coverage_marks.js';
import { backoffMs } from '../../src/base/backoff.js';
import { placementCallTimeoutMs, repeatedLogMs } from '../../src/base/limits.js';
import type { Logger } from '../../src/base/logger.js';
import { getOrInsert } from '../../src/base/maps.js';
import type { Runtime } from '../../src/base/runtime.js';
import type { TypedError } from '../../src/model/wire_errors.js';
import type { MemberList } from '../../src/gen/skerry/v1/members.js';
import {
  type BootstrapResponse,
  type GetShardByIdRequest,
  type GetShardByIdResponse,
  PlacementService,
  type RegisterStoreRequest,
  type RegisterStoreResponse,
  StoreSessionRequest,
  type StoreSessionResponse,
} from '../../src/gen/skerry/v1/placement.js';
import type { Dial, RpcChannel, RpcStream, StreamHandlers } from '../../src/net/rpc/channel.js';
import { MemberRotation } from '../../src/net/rpc/member_rotation.js';
import { encodeMeasurements } from '../../src/net/wire/measurements.js';
import { leaderQueryMs, placementDelays } from '../limits.js';

/** All measurements of a store travel in this stream. */
const storeSession = {
  ...PlacementService.storeSession,
  requestSerialize: (request: StoreSessionRequest) => encodeMeasurements(StoreSessionRequest, request),
};

const limits = { timeoutMs: placementCallTimeoutMs };

/** Chooses the placement member to contact next, and the backoff before that. */
export class PlacementCalls extends MemberRotation {
  readonly #runtime: Runtime;
  readonly #foreignLoggedAtMs = new Map<string, number>();
  #failures = 0;
  #hasOneMember = false;

  constructor(addresses: readonly string[], runtime: Runtime) {
    super(addresses);
    this.#runtime = runtime;
  }

  override learn(list: MemberList): void {
    super.learn(list);
    if (list.version === this.version) this.#hasOneMember = list.members.length === 1;
  }

  /**
   * Whether a member that does not respond is still the leader, as far as the others know. A new session
   * would go to the same member, and add a connection and a full report to its load.
   */
  async isStillLeader(connector: Pick<RpcPlacementConnector, 'findLeader'>, address: string): Promise<boolean> {
    const others = this.addresses.filter((other) => other !== address);
    if (others.length === 0 || this.#hasOneMember) return true;
    // If no other member responds, the network has probably failed, and a new connection recovers sooner.
    const leader = await Promise.any(others.map((other) => connector.findLeader(other))).catch(() => '');
    return leader === address;
  }

  /** Resets the backoff. The current member stays selected. */
  recordSuccess(): void {
    this.#failures = 0;
  }

  /**
   * Records a failed call and switches to the next member, or to the leader that the failed one named.
   * Returns the backoff in milliseconds, which grows with each round over all members. If several calls fail
   * at the same member, only the first one switches.
   */
  recordFailure(address: string, leader = ''): number {
    this.advancePast(address);
    if (leader !== '' && leader !== address) this.redirect(leader);
    this.#failures++;
    const rounds = Math.floor(this.#failures / this.addresses.length);
    return backoffMs(rounds, placementDelays, this.#runtime.random());
  }

  /**
   * Looks up a shard at the current member. If the member fails or does not know the shard, the next call
   * uses another one. The session may be connected elsewhere and would never notice that this member is down.
   */
  async findShard(connector: PlacementConnector, request: GetShardByIdRequest): Promise<GetShardByIdResponse> {
    const address = this.current;
    let isKnown = false;
    try {
      const response = await connector.getShardById(address, { ...request, generation: this.generation });
      isKnown = response.route !== undefined;
      return response;
    } finally {
      if (!isKnown) {
        markReached('shard-lookup-changes-member');
        this.advancePast(address);
      }
    }
  }

  /**
   * Whether an error means that the member belongs to another cluster, which is then logged. The store keeps
   * serving and trying all members: its data is intact, and placement may only have lost its disks.
   */
  isForeign(address: string, { detail, message }: TypedError, logger: Logger): boolean {
    // The other cluster has no id yet.
    const isNew = detail?.$case === 'failedPrecondition' && detail.value.reason === 'NOT_BOOTSTRAPPED';
    if (detail?.$case !== 'clusterMismatch' && !isNew) return false;
    const nowMs = this.#runtime.nowMs();
    if (nowMs - (this.#foreignLoggedAtMs.get(address) ?? -Infinity) < repeatedLogMs) return true;
    this.#foreignLoggedAtMs.set(address, nowMs);
    logger.error(
      { address, problem: message },
      'this placement address belongs to another cluster; the store keeps serving: correct `placement` or, ' +
        'if placement lost its data, run skerry recover placement',
    );
    return true;
  }
}

/** The interface of the connector, which tests replace. */
export type PlacementConnector = Omit<RpcPlacementConnector, 'findLeader'>;

/**
 * Reaches placement members by RPC, with one channel per address. A call rejects when its member cannot be
 * reached or does not respond in time. Typed errors are in the responses.
 */
export class RpcPlacementConnector {
  readonly #channels = new Map<string, RpcChannel>();
  readonly #dial: Dial;

  constructor(dial: Dial) {
    this.#dial = dial;
  }

  bootstrap(address: string): Promise<BootstrapResponse> {
    return this.#channel(address).unary(PlacementService.bootstrap, {}, limits);
  }

  /** Returns the address of the leader that a member follows, or an empty string. */
  async findLeader(address: string): Promise<string> {
    const call = this.#channel(address).unary(PlacementService.getClusterInfo, {}, { timeoutMs: leaderQueryMs });
    const { members, leaderId } = await call;
    return members.find(({ memberId }) => memberId === leaderId)?.address ?? '';
  }

  registerStore(address: string, request: RegisterStoreRequest): Promise<RegisterStoreResponse> {
    return this.#channel(address).unary(PlacementService.registerStore, request, limits);
  }

  getShardById(address: string, request: GetShardByIdRequest): Promise<GetShardByIdResponse> {
    return this.#channel(address).unary(PlacementService.getShardById, request, limits);
  }

  openSession(address: string, handlers: StreamHandlers<StoreSessionResponse>): RpcStream<StoreSessionRequest> {
    return this.#channel(address).duplex(storeSession, handlers);
  }

  close(): void {
    for (const channel of this.#channels.values()) channel.close();
    this.#channels.clear();
  }

  #channel(address: string): RpcChannel {
    return getOrInsert(this.#channels, address, () => this.#dial(address));
  }
}
