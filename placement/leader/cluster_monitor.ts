import type { Runtime, TimerHandle } from '../../src/base/runtime.js';
import type { StoreSessionRequest } from '../../src/gen/skerry/v1/placement.js';
import { loadSampleMs, monitorTickMs, workPerTurnMax } from '../limits.js';
import { PacedWork, type Steps } from '../paced_work.js';
import type { PlacementCommand } from '../state/commands.js';
import type { StateChanges } from '../state/state_changes.js';
import type { ClusterView } from '../view/cluster_view.js';
import { LoadHistory } from '../view/load_history.js';
import { RecentActivity } from '../view/recent_activity.js';
import { SlowRequests } from '../view/slow_requests.js';
import { DrainWatch } from './drain_watch.js';

export interface ClusterMonitorOptions {
  readonly runtime: Runtime;
  readonly view: ClusterView;
  /** Sets the time of the view. */
  readonly readClock: () => void;
  /** Writes the load history to the log. */
  readonly save: (command: PlacementCommand) => void;
  /** Called when the totals of the shards have caught up after a change. */
  readonly counted: () => void;
}

/**
 * What the leader observes for people: activity, slow requests, the load history, the progress of drains and
 * the totals behind health and metrics. It has its own timers, and no scheduling decision reads it.
 */
export class ClusterMonitor {
  readonly view: ClusterView;
  readonly activity: RecentActivity;
  readonly slowRequests: SlowRequests;
  readonly history: LoadHistory;
  readonly drains: DrainWatch;
  readonly #options: ClusterMonitorOptions;
  readonly #paced: PacedWork;
  readonly #timers: readonly TimerHandle[];
  #isRecounting = false;
  #isClosed = false;

  constructor(options: ClusterMonitorOptions) {
    const { runtime, view, save } = options;
    this.#options = options;
    this.#paced = new PacedWork(runtime);
    this.view = view;
    this.activity = new RecentActivity(view);
    this.slowRequests = new SlowRequests(view, this.activity);
    this.history = new LoadHistory(view, this.activity);
    this.drains = new DrainWatch(view);
    this.#timers = [
      runtime.every(monitorTickMs, () => this.#tick()),
      runtime.every(loadSampleMs, () => this.history.sample(runtime.wallMs()).forEach(save)),
    ];
  }

  frame(storeId: number, { activity, store }: StoreSessionRequest): void {
    if (activity === undefined) return;
    this.activity.record(storeId, activity, store?.load);
    this.slowRequests.record(storeId, store?.incarnation ?? 0, activity.slowRequests);
  }

  sessionEnded(storeId: number): void {
    this.activity.forgetStore(storeId);
  }

  stateChanged(changes: StateChanges): void {
    const { state } = this.view;
    for (const storeId of changes.stores) {
      if (!state.wasRemoved(storeId)) continue;
      this.slowRequests.forgetStore(storeId);
      this.history.stores.delete(storeId);
    }
    for (const keyspaceId of changes.keyspaces) {
      if (state.keyspaces.get(keyspaceId) === undefined) this.activity.keyspaceTotals.delete(keyspaceId);
    }
  }

  /** Brings the totals up to date. In a large cluster, that continues in the background. */
  refresh(): void {
    const { census } = this.view;
    census.refresh(this.view.state.shards.size > workPerTurnMax ? 0 : workPerTurnMax);
    // Each store that connects to a new leader would restart the recount.
    if (this.view.isHealthKnown() || census.isComplete || this.#isRecounting || !this.view.isWarmedUp()) return;
    this.#isRecounting = true;
    this.#paced.start(this.#recount());
  }

  close(): void {
    this.#isClosed = true;
    for (const timer of this.#timers) timer.cancel();
  }

  #tick(): void {
    this.#options.readClock();
    this.drains.tick();
    this.history.keys.advance();
    this.refresh();
  }

  *#recount(): Steps {
    for (const work of this.view.census.recount()) {
      yield work;
      if (this.#isClosed) return;
    }
    this.#isRecounting = false;
    this.#options.counted();
  }
}
