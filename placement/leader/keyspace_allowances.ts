import { appendTo } from '../../src/base/maps.js';
import type { KeyspaceLimitsStatus } from '../../src/gen/skerry/v1/admin.js';
import type { Allowances, KeyspaceAllowance } from '../../src/gen/skerry/v1/placement.js';
import { quotaSizesWaitMs } from '../limits.js';
import type { KeyspaceRecord } from '../state/state_records.js';
import type { ClusterView } from '../view/cluster_view.js';
import { divideRate, type RateDemand } from './rate_shares.js';

interface LimitedKeyspace {
  /**
   * The allowance of a store without a share. Such a store led no shard of the keyspace at the last update,
   * but may lead one now.
   */
  readonly common: KeyspaceAllowance;
  /** Each store's share of the rate limit. */
  readonly shares: ReadonlyMap<number, number>;
  /** The inputs of the computation. It is repeated only if they change, or if the keyspace is in use. */
  readonly record: KeyspaceRecord;
  readonly shardChanges: number;
  readonly isInUse: boolean;
}

/** The ids of the keyspaces whose allowances have changed. */
export interface AllowanceChanges {
  readonly onAllStores: number[];
  readonly byStore: Map<number, number[]>;
}

const noDemand: RateDemand = { admittedPerSecond: 0, throttledPerSecond: 0 };

/**
 * Turns the limits of keyspaces into instructions for the stores, which enforce them without asking placement
 * (store/quotas). It compares the reported shard sizes with each quota, and divides each rate limit among
 * the stores by their reported demand.
 */
export class KeyspaceAllowances {
  readonly #view: ClusterView;
  readonly #keyspaces = new Map<number, LimitedKeyspace>();
  /** The inputs that all keyspaces share, as of the last update. */
  #storeCount = 0;
  #hasWaited = false;

  constructor(view: ClusterView) {
    this.#view = view;
    this.update();
  }

  update(): AllowanceChanges {
    const { state, census, ageMs } = this.#view;
    const changes: AllowanceChanges = { onAllStores: [], byStore: new Map() };
    const hasWaited = ageMs > quotaSizesWaitMs && (this.#hasWaited || this.#view.hasShardReports());
    const isSameCluster = this.#storeCount === state.stores.size && this.#hasWaited === hasWaited;
    this.#storeCount = state.stores.size;
    this.#hasWaited = hasWaited;
    for (const keyspaceId of this.#keyspaces.keys()) {
      if (state.keyspaces.get(keyspaceId)?.limits !== undefined) continue;
      this.#keyspaces.delete(keyspaceId);
      changes.onAllStores.push(keyspaceId);
    }
    let demands: Map<number, Map<number, RateDemand>> | undefined;
    for (const record of state.keyspaces.all()) {
      if (record.limits === undefined) continue;
      const { keyspaceId } = record;
      const demand = (demands ??= this.#collectDemands()).get(keyspaceId);
      const before = this.#keyspaces.get(keyspaceId);
      const isSame = before?.record === record && before.shardChanges === census.keyspace(keyspaceId).changes;
      if (isSameCluster && isSame && !before.isInUse && demand === undefined) continue;
      const after = this.#allow(record, demand ?? new Map());
      this.#keyspaces.set(keyspaceId, after);
      noteChanges(changes, before, after);
    }
    return changes;
  }

  /** Returns all allowances of a store, or only those of some keyspaces. */
  forStore(storeId: number, keyspaceIds: ReadonlySet<number> | 'all'): Allowances {
    const keyspaces: KeyspaceAllowance[] = [];
    const removedKeyspaceIds: number[] = [];
    for (const keyspaceId of keyspaceIds === 'all' ? this.#keyspaces.keys() : keyspaceIds) {
      const { common, shares } = this.#keyspaces.get(keyspaceId) ?? {};
      const requestShare = shares?.get(storeId);
      if (common === undefined) removedKeyspaceIds.push(keyspaceId);
      else keyspaces.push(requestShare === undefined ? common : { ...common, requestShare });
    }
    return keyspaceIds === 'all' ? { keyspaces } : { keyspaces, partial: { removedKeyspaceIds } };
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
        usedBytes: this.#view.census.keyspace(keyspaceId).bytes,
        admittedPerSecond: rates.reduce((sum, rate) => sum + rate.admittedPerSecond, 0),
        throttledPerSecond: rates.reduce((sum, rate) => sum + rate.throttledPerSecond, 0),
      };
    });
  }

  /** Returns the statuses of all keyspaces that have limits. */
  limitedStatuses(): ReturnType<KeyspaceAllowances['statuses']> {
    return this.statuses([...this.#view.state.keyspaces.all()].filter(({ limits }) => limits !== undefined));
  }

  #allow(record: KeyspaceRecord, demands: ReadonlyMap<number, RateDemand>): LimitedKeyspace {
    const { keyspaceId, name, limits } = record;
    const { storageBytes = 0, requestsPerSecond = 0 } = limits ?? {};
    const { bytes, measured, leaders, changes } = this.#view.census.keyspace(keyspaceId);
    const isMeasured = measured === this.#view.state.shards.countShards(keyspaceId);
    const isReached = storageBytes > 0 && bytes >= storageBytes;
    const isCertain = storageBytes === 0 || isReached || isMeasured || this.#hasWaited;
    const storeIds = requestsPerSecond === 0 ? [] : [...new Set([...leaders.keys(), ...demands.keys()])];
    // The order decides the rounding of the shares, which must not change by itself.
    storeIds.sort((a, b) => a - b);
    const shares = divideRate(
      requestsPerSecond,
      storeIds.map((storeId) => demands.get(storeId) ?? noDemand),
    );
    const quotaReached = isCertain ? isReached : undefined;
    const requestShare = requestsPerSecond / Math.max(1, this.#storeCount);
    return {
      common: { keyspaceId, name, storageBytes, requestsPerSecond, quotaReached, requestShare },
      shares: new Map(storeIds.map((storeId, at) => [storeId, shares[at] ?? 0])),
      record,
      shardChanges: changes,
      isInUse: demands.size > 0,
    };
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

function noteChanges(changes: AllowanceChanges, before: LimitedKeyspace | undefined, after: LimitedKeyspace): void {
  const { keyspaceId } = after.common;
  const fields = ['storageBytes', 'requestsPerSecond', 'quotaReached', 'requestShare'] as const;
  if (before === undefined || fields.some((field) => before.common[field] !== after.common[field])) {
    changes.onAllStores.push(keyspaceId);
    return;
  }
  for (const storeId of new Set([...before.shares.keys(), ...after.shares.keys()])) {
    if (before.shares.get(storeId) === after.shares.get(storeId)) continue;
    appendTo(changes.byStore, storeId, keyspaceId);
  }
}
