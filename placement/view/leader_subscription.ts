import type { Logger } from '../../src/base/logger.js';
import type { Runtime, TimerHandle } from '../../src/base/runtime.js';
import type { WatchRoutesResponse } from '../../src/gen/skerry/v1/placement.js';
import type { RpcStream } from '../../src/net/rpc/channel.js';
import type { LeaderTable } from './leader_table.js';
import { deletedLeadersCheckMs, leaderSubscriptionRetryMs } from '../limits.js';
import type { MemberConnections } from '../members/member_connections.js';
import type { PacedWork } from '../paced_work.js';
import type { ClusterState } from '../state/cluster_state.js';

export interface LeaderSubscriptionOptions {
  readonly runtime: Runtime;
  readonly paced: PacedWork;
  readonly logger: Logger;
  readonly connections: MemberConnections;
  readonly leaders: LeaderTable;
  readonly state: () => ClusterState;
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
  #cleanup: TimerHandle | null = null;

  constructor(options: LeaderSubscriptionOptions) {
    this.#options = options;
  }

  /** Subscribes to a member, or unsubscribes if `memberId` is 0. */
  follow(memberId: number): void {
    if (memberId === this.#followed) return;
    this.#followed = memberId;
    this.#drop();
    this.#cleanup?.cancel();
    if (memberId === 0) return;
    this.#cleanup = this.#options.runtime.every(deletedLeadersCheckMs, () => this.#forgetDeleted());
    this.#subscribe();
  }

  #forgetDeleted(): void {
    const { paced, leaders, state } = this.#options;
    if (leaders.size <= state().shards.size) return;
    const isDeleted = (shardId: number): boolean => this.#followed !== 0 && state().shards.get(shardId) === undefined;
    paced.start('tasks', leaders.forgetDeleted(isDeleted));
  }

  #drop(): void {
    this.#retry?.cancel();
    this.#retry = null;
    const stream = this.#stream;
    this.#stream = null;
    stream?.cancel();
  }

  #subscribe(): void {
    const { connections, state, runtime, logger } = this.#options;
    const id = state().clusterId;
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
