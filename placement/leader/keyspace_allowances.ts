import type { KeyspaceLimitsStatus } from '../../src/net/gen/skerry/v1/admin.js';
import type { Allowances, KeyspaceAllowance } from '../../src/net/gen/skerry/v1/placement.js';
import { quotaSizesWaitMs } from '../limits.js';
import type { KeyspaceRecord } from '../state/state_records.js';
import type { ClusterView } from '../view/cluster_view.js';
import { measureKeyspace } from '../view/keyspace_sizes.js';
import { divideRate, type RateDemand } from './rate_shares.js';

interface LimitedKeyspace extends Omit<KeyspaceAllowance, 'requestShare'> {
  /** Each store's share of the rate limit. */
  readonly shares: ReadonlyMap<number, number>;
  /** The share for a store that led no shard of the keyspace at the last update, and may lead one now. */
  readonly defaultShare: number;
}

const noDemand: RateDemand = { admittedPerSecond: 0, throttledPerSecond: 0 };

/**
 * Turns the limits of keyspaces into instructions for the stores, which enforce them without asking placement
 * (store/quotas). It compares the reported shard sizes with each quota, and divides each rate limit among
 * the stores by their reported demand.
 */
export class KeyspaceAllowances {
  readonly #view: ClusterView;
  #keyspaces: readonly LimitedKeyspace[] = [];
  #fingerprint = '';

  constructor(view: ClusterView) {
    this.#view = view;
    this.update();
  }

  /** Returns true if the stores must be sent their allowances again. */
  update(): boolean {
    const limited = [...this.#view.state.keyspaces.all()].filter(({ limits }) => limits !== undefined);
    const demands = limited.length === 0 ? new Map<number, Map<number, RateDemand>>() : this.#collectDemands();
    this.#keyspaces = limited.map((keyspace) => this.#allow(keyspace, demands.get(keyspace.keyspaceId) ?? new Map()));
    const fingerprint = JSON.stringify(this.#keyspaces.map((one) => ({ ...one, shares: [...one.shares] })));
    const hasChanged = fingerprint !== this.#fingerprint;
    this.#fingerprint = fingerprint;
    return hasChanged;
  }

  forStore(storeId: number): Allowances {
    const keyspaces = this.#keyspaces.map(({ shares, defaultShare, ...allowance }) => ({
      ...allowance,
      requestShare: shares.get(storeId) ?? defaultShare,
    }));
    return { keyspaces };
  }

  /** Returns the limits and the usage of each of these keyspaces. */
  statuses(keyspaces: readonly KeyspaceRecord[]): (KeyspaceLimitsStatus & { readonly name: string })[] {
    const demands = this.#collectDemands();
    return keyspaces.map(({ keyspaceId, name, limits }) => {
      const rates = [...(demands.get(keyspaceId)?.values() ?? [])];
      return {
        name,
        storageBytes: limits?.storageBytes ?? 0,
        requestsPerSecond: limits?.requestsPerSecond ?? 0,
        usedBytes: measureKeyspace(this.#view, keyspaceId).bytes,
        admittedPerSecond: rates.reduce((sum, rate) => sum + rate.admittedPerSecond, 0),
        throttledPerSecond: rates.reduce((sum, rate) => sum + rate.throttledPerSecond, 0),
      };
    });
  }

  /** Returns the statuses of all keyspaces that have limits. */
  limitedStatuses(): ReturnType<KeyspaceAllowances['statuses']> {
    return this.statuses([...this.#view.state.keyspaces.all()].filter(({ limits }) => limits !== undefined));
  }

  #allow({ keyspaceId, name, limits }: KeyspaceRecord, demands: ReadonlyMap<number, RateDemand>): LimitedKeyspace {
    const { storageBytes = 0, requestsPerSecond = 0 } = limits ?? {};
    const { usedBytes, isMeasured, leaderStoreIds } = this.#surveyShards(keyspaceId);
    const isReached = storageBytes > 0 && usedBytes >= storageBytes;
    const isCertain = storageBytes === 0 || isReached || isMeasured || this.#view.ageMs > quotaSizesWaitMs;
    const storeIds = requestsPerSecond === 0 ? [] : [...new Set([...leaderStoreIds, ...demands.keys()])];
    const shares = divideRate(
      requestsPerSecond,
      storeIds.map((storeId) => demands.get(storeId) ?? noDemand),
    );
    return {
      keyspaceId,
      name,
      storageBytes,
      requestsPerSecond,
      quotaReached: isCertain ? isReached : undefined,
      shares: new Map(storeIds.map((storeId, at) => [storeId, shares[at] ?? 0])),
      defaultShare: requestsPerSecond / Math.max(1, this.#view.state.stores.size),
    };
  }

  #surveyShards(keyspaceId: number): { usedBytes: number; isMeasured: boolean; leaderStoreIds: Set<number> } {
    const view = this.#view;
    const survey = { usedBytes: 0, isMeasured: true, leaderStoreIds: new Set<number>() };
    for (const { shardId } of view.state.shards.in(keyspaceId)) {
      const status = view.status(shardId);
      survey.usedBytes += status?.approximateBytes ?? 0;
      survey.isMeasured &&= status?.sizeKnown === true;
      const leader = view.findLeader(shardId);
      if (leader !== undefined) survey.leaderStoreIds.add(leader.leaderStoreId);
    }
    return survey;
  }

  /** Returns the demand by keyspace and store. The last report of an absent store is out of date. */
  #collectDemands(): Map<number, Map<number, RateDemand>> {
    const view = this.#view;
    const demands = new Map<number, Map<number, RateDemand>>();
    for (const { storeId } of view.state.stores.all()) {
      if (!view.isPresent(storeId)) continue;
      for (const rate of view.report(storeId)?.rates?.keyspaces ?? []) {
        const byStore = demands.get(rate.keyspaceId) ?? new Map<number, RateDemand>();
        demands.set(rate.keyspaceId, byStore.set(storeId, rate));
      }
    }
    return demands;
  }
}
