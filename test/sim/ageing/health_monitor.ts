import { ReplicaRole } from '../../../src/gen/skerry/v1/meta.js';
import { replicaDownMs } from '../../../store/limits.js';
import type { Store } from '../../../store/store.js';
import type { SimCluster } from '../cluster.js';
import { orNull } from '../scenarios/stage.js';
import type { SimClock } from '../sim_clock.js';
import { SafetyError } from '../verdict.js';

/** Several times what placement needs to notice a silent store or replica. */
const noticeMs = 12_000;
const queryIntervalMs = 3_000;

/** Checks that placement does not call the cluster healthy while a shard has lacked a voter or a leader. */
export class HealthMonitor {
  readonly #cluster: SimCluster;
  readonly #clock: SimClock;
  /** When each current problem began, without the time that was skipped. */
  #problems = new Map<string, number>();
  #nextQueryMs = 0;
  readonly #startedAtMs = new WeakMap<Store, number>();

  constructor(cluster: SimCluster, clock: SimClock) {
    this.#cluster = cluster;
    this.#clock = clock;
  }

  observe(): void {
    const nowMs = this.#clock.livedMs;
    for (const { store } of this.#cluster.running())
      if (!this.#startedAtMs.has(store)) this.#startedAtMs.set(store, nowMs);
    this.#problems = new Map(this.#listProblems().map((problem) => [problem, this.#problems.get(problem) ?? nowMs]));
    const lasting = [...this.#problems].find(([, sinceMs]) => nowMs - sinceMs >= noticeMs);
    if (lasting === undefined || nowMs < this.#nextQueryMs) return;
    this.#nextQueryMs = Infinity;
    this.#query(...lasting).then(
      () => (this.#nextQueryMs = this.#clock.livedMs + queryIntervalMs),
      (error: unknown) => this.#cluster.environment.unexpected(error as Error),
    );
  }

  async #query(problem: string, sinceMs: number): Promise<void> {
    const admin = await orNull(this.#cluster.admin());
    const status = admin === null ? null : await orNull(admin.clusterStatus());
    admin?.close();
    if (status === null || status.storesUnheard || status.findings.length > 0) return;
    if (this.#problems.get(problem) !== sinceMs || !this.#listProblems(true).includes(problem)) return;
    throw new SafetyError(`health is silent, although ${problem} for ${Math.round(this.#clock.livedMs - sinceMs)} ms`);
  }

  /**
   * Once a store is back, only a shard's leader can tell that its replica is missing. A new leader gives the
   * replica `replicaDownMs` to respond.
   */
  #hasJustStarted(store: Store | undefined): boolean {
    return store !== undefined && this.#clock.livedMs - (this.#startedAtMs.get(store) ?? Infinity) < replicaDownMs;
  }

  #listProblems(onlyNoticeable = false): string[] {
    const stores = new Map(this.#cluster.running().map(({ machine, store }) => [machine.storeId, store]));
    return this.#cluster.shards().flatMap(({ shardId, replicas }) => {
      const groups = replicas.map(({ storeId }) => stores.get(storeId)?.multi.group(shardId));
      const voters = replicas.filter(({ role }, at) => role === ReplicaRole.VOTER && groups[at] === undefined);
      const problems = voters
        .filter(({ storeId }) => !onlyNoticeable || !this.#hasJustStarted(stores.get(storeId)))
        .map(({ storeId }) => `shard ${shardId} has lacked its voter on store ${storeId}`);
      const hasLeader = [...stores.values()].some((store) => store.multi.group(shardId)?.isLeader());
      return hasLeader ? problems : [...problems, `shard ${shardId} has had no leader`];
    });
  }
}
