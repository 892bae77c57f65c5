import type { Logger } from '../../src/base/logger.js';
import type { Runtime, TimerHandle } from '../../src/base/runtime.js';
import type { WatchRoutesResponse } from '../../src/gen/skerry/v1/placement.js';
import type { RpcStream } from '../../src/net/rpc/channel.js';
import type { LeaderTable } from './leader_table.js';
import { leaderSubscriptionRetryMs } from '../limits.js';
import type { MemberConnections } from '../members/member_connections.js';

export interface LeaderSubscriptionOptions {
  readonly runtime: Runtime;
  readonly logger: Logger;
  readonly connections: MemberConnections;
  readonly leaders: LeaderTable;
  readonly clusterId: () => number;
  readonly routeChanged: (shardId: number) => void;
}

/**
 * Keeps a follower's table of shard leaders up to date by watching the placement leader's routes. Stale
 * entries are kept while the connection is down. They are better than none, because stores redirect misrouted
 * requests.
 */
export class LeaderSubscription {
  readonly #options: LeaderSubscriptionOptions;
  #followed = 0;
  #stream: RpcStream<never> | null = null;
  #retry: TimerHandle | null = null;

  constructor(options: LeaderSubscriptionOptions) {
    this.#options = options;
  }

  /** Subscribes to a member, or unsubscribes if `memberId` is 0. */
  follow(memberId: number): void {
    if (memberId === this.#followed) return;
    this.#followed = memberId;
    this.#drop();
    if (memberId !== 0) this.#subscribe();
  }

  #drop(): void {
    this.#retry?.cancel();
    this.#retry = null;
    const stream = this.#stream;
    this.#stream = null;
    stream?.cancel();
  }

  #subscribe(): void {
    const { connections, clusterId, runtime, logger } = this.#options;
    const id = clusterId();
    // There are no routes before the cluster has an id.
    if (id === 0) {
      this.#scheduleSubscribe();
      return;
    }
    const stream = connections.watchRoutes(
      this.#followed,
      { clusterId: id, keyspaceId: 0 },
      {
        frame: (frame) => runtime.nextTurn(() => this.#take(stream, frame)),
        closed: (reason) => {
          if (this.#stream !== stream) return;
          this.#stream = null;
          logger.debug(
            { reason, memberId: this.#followed },
            'the route stream from the leader closed; subscribing again',
          );
          this.#scheduleSubscribe();
        },
      },
    );
    this.#stream = stream;
  }

  #scheduleSubscribe(): void {
    this.#retry = this.#options.runtime.after(leaderSubscriptionRetryMs, () => this.#subscribe());
  }

  #take(stream: RpcStream<never>, frame: WatchRoutesResponse): void {
    if (this.#stream !== stream) return;
    for (const { shard, leaderReplicaId, leaderStoreId, term } of frame.routes) {
      if (shard === undefined || term === 0) continue;
      const changed = this.#options.leaders.set(shard.shardId, { leaderReplicaId, leaderStoreId, term });
      if (changed) this.#options.routeChanged(shard.shardId);
    }
  }
}
