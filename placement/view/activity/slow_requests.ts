import { retainBytes } from '../../../src/base/retain_bytes.js';
import { findLongestPhase, noPhases, sumPhasesUs } from '../../../src/model/request_phases.js';
import type { SlowRequest } from '../../../src/gen/skerry/v1/activity.js';
import { ReplicaRole } from '../../../src/gen/skerry/v1/meta.js';
import { laggingLoopMs, slowDiskSyncMs, slowRequestsPerStoreMax } from '../../limits.js';
import type { ClusterView } from '../cluster_view.js';
import type { RecentActivity } from './recent_activity.js';

interface StoreLog {
  incarnation: number;
  lastSequence: number;
  /** Oldest first. */
  requests: SlowRequest[];
}

/**
 * The recent slow requests of all stores. Each store has its own limit, so one store cannot displace the
 * records of the others. The records of a store outlive its crash, and a new placement leader gets the last
 * ones from the stores again.
 */
export class SlowRequests {
  readonly #view: ClusterView;
  readonly #activity: RecentActivity;
  readonly #logs = new Map<number, StoreLog>();

  constructor(view: ClusterView, activity: RecentActivity) {
    this.#view = view;
    this.#activity = activity;
  }

  /** Adds the records of a report, except those that were already received in an earlier session. */
  record(storeId: number, incarnation: number, requests: readonly SlowRequest[]): void {
    if (requests.length === 0) return;
    const log = this.#logs.get(storeId) ?? { incarnation, lastSequence: 0, requests: [] };
    this.#logs.set(storeId, log);
    if (log.incarnation !== incarnation) Object.assign(log, { incarnation, lastSequence: 0 });
    for (const request of requests) {
      if (request.sequence <= log.lastSequence) continue;
      log.lastSequence = request.sequence;
      const keyspace = this.#view.state.keyspaces.get(request.keyspaceId)?.name ?? '';
      // The key is copied, because it is a view of the whole frame.
      const key = retainBytes(request.key);
      log.requests.push({ ...request, storeId, keyspace, key, cause: this.#explain(storeId, request) });
    }
    log.requests = log.requests.slice(-slowRequestsPerStoreMax);
  }

  forgetStore(storeId: number): void {
    this.#logs.delete(storeId);
  }

  all(): SlowRequest[] {
    return [...this.#logs.values()].flatMap(({ requests }) => requests);
  }

  /** Explains the longest phase. This is done on arrival, because it depends on the state of other stores. */
  #explain(storeId: number, request: SlowRequest): string {
    const { phases = noPhases } = request;
    // A blocked event loop lengthens whichever phase a request is in, because the store notices its end late.
    const lagMs = (this.#view.report(storeId)?.load?.eventLoopLagP99Us ?? 0) / 1_000;
    if (lagMs >= laggingLoopMs && 2 * lagMs >= sumPhasesUs(phases) / 1_000)
      return `busy event loop on store ${storeId}`;
    switch (findLongestPhase(phases)) {
      case 'queue':
        return `queue on store ${storeId}`;
      case 'lockWait':
        return 'another transaction held the key';
      case 'commit':
        return 2 * phases.syncUs >= phases.commitUs
          ? `slow disk on store ${storeId}`
          : this.#explainCommit(storeId, request);
      case 'apply':
        return `apply backlog on store ${storeId}`;
      case 'engine':
        return `storage engine on store ${storeId}`;
    }
  }

  /** Names the impaired stores if the shard has no majority without them, or if the request's store is one. */
  #explainCommit(storeId: number, { shardId, operation }: SlowRequest): string {
    const replicas = this.#view.state.shards.get(shardId)?.replicas ?? [];
    const voters = replicas.filter(({ role }) => role !== ReplicaRole.LEARNER);
    const faults = voters.flatMap((voter) => this.#describeFault(voter.storeId) ?? []);
    if (faults.length > 0 && 2 * faults.length >= voters.length) return faults.join(', ');
    return this.#describeFault(storeId) ?? (operation === 'write' ? 'replication to the other stores' : 'read index');
  }

  #describeFault(storeId: number): string | null {
    if (!this.#view.isPresent(storeId)) return this.#view.isWarmedUp() ? `store ${storeId} does not respond` : null;
    return (this.#activity.summarize(storeId)?.syncMs ?? 0) >= slowDiskSyncMs ? `slow disk on store ${storeId}` : null;
  }
}
