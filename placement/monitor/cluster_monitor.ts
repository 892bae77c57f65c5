import { type CopyProgress, CopyState } from '../../src/gen/skerry/v1/admin.js';
import type { StoreSessionRequest } from '../../src/gen/skerry/v1/placement.js';
import { loadSampleMs, monitorTickMs } from '../limits.js';
import type { Steps } from '../paced_work.js';
import type { ExplainContext } from '../planning/explain.js';
import type { PlacementCommand } from '../state/commands.js';
import type { StateChanges } from '../state/state_changes.js';
import type { ClusterView } from '../view/cluster_view.js';
import { LoadHistory } from '../view/activity/load_history.js';
import { RecentActivity } from '../view/activity/recent_activity.js';
import { SlowRequests } from '../view/activity/slow_requests.js';
import { BalanceWatch } from './balance_watch.js';
import { CopyWatch, type CopyWatchOptions } from './copy_watch.js';
import { type DrainProgress, DrainWatch } from './drain_watch.js';
import type { LeaderTasks } from '../leader/leader_tasks.js';

export interface ClusterMonitorOptions extends CopyWatchOptions {
  readonly tasks: LeaderTasks;
  readonly explainContext: () => ExplainContext;
  /** Writes the load history to the log. */
  readonly save: (command: PlacementCommand) => void;
  /** Called when the totals of the shards have caught up after a change. */
  readonly counted: () => void;
}

/**
 * What the leader observes for people: activity, slow requests, the load history, the progress of copies and
 * the totals behind health and metrics. It has its own tasks, and no scheduling decision reads it.
 */
export class ClusterMonitor {
  readonly view: ClusterView;
  readonly activity: RecentActivity;
  readonly slowRequests: SlowRequests;
  readonly history: LoadHistory;
  readonly drains: DrainWatch;
  readonly copies: CopyWatch;
  readonly balance: BalanceWatch;
  readonly #options: ClusterMonitorOptions;
  #isRecounting = false;

  constructor(options: ClusterMonitorOptions) {
    const { tasks, view } = options;
    this.#options = options;
    this.view = view;
    this.activity = new RecentActivity(view);
    this.slowRequests = new SlowRequests(view, this.activity);
    this.history = new LoadHistory(view, this.activity);
    this.drains = new DrainWatch(view);
    this.copies = new CopyWatch(options);
    this.balance = new BalanceWatch(view, this.copies, options.explainContext);
    tasks.every(monitorTickMs, () => this.#tick());
    tasks.everyInSteps(loadSampleMs, () => this.history.keys.sample(options.wallMs()));
    tasks.everyInSteps(loadSampleMs, () => this.#sample());
  }

  frame(storeId: number, { activity, store }: StoreSessionRequest): void {
    if (activity === undefined) return;
    this.activity.record(storeId, activity, store?.load);
    this.history.keys.record(storeId, activity);
    this.slowRequests.record(storeId, store?.incarnation ?? 0, activity.slowRequests);
  }

  stateChanged(changes: StateChanges): void {
    const { state } = this.view;
    this.copies.stateChanged(changes);
    for (const storeId of changes.stores) {
      if (!state.wasRemoved(storeId)) continue;
      this.slowRequests.forgetStore(storeId);
      this.history.stores.delete(storeId);
    }
    for (const keyspaceId of changes.keyspaces) {
      if (state.keyspaces.get(keyspaceId) === undefined) this.activity.keyspaceTotals.delete(keyspaceId);
    }
  }

  /** Returns null if the store is neither being drained nor in maintenance. */
  measureDrain(storeId: number): (DrainProgress & { readonly copies: CopyProgress | undefined }) | null {
    const drain = this.drains.progress(storeId);
    if (drain === null) return null;
    const copies = this.copies.ofDrain(storeId);
    // The rates of the drain count only whole replicas, which is too coarse while large ones are copied.
    const isCopying = copies?.state === CopyState.COPYING || copies?.state === CopyState.INSTALLING;
    const copyMs = isCopying ? copies.remainingMs : undefined;
    return { ...drain, remainingMs: copyMs ?? drain.remainingMs, copies };
  }

  /** Brings the totals up to date. In a large cluster, that continues in the background. */
  refresh(): void {
    const { census } = this.view;
    census.refresh();
    // Each store that connects to a new leader would restart the recount.
    if (this.view.isHealthKnown() || census.isComplete || this.#isRecounting || !this.view.isWarmedUp()) return;
    this.#isRecounting = true;
    this.#options.tasks.start(this.#recount());
  }

  #tick(): void {
    this.drains.tick();
    this.refresh();
    this.copies.tick();
  }

  *#sample(): Steps {
    const { wallMs, save } = this.#options;
    for (const command of yield* this.history.sample(wallMs())) save(command);
  }

  *#recount(): Steps {
    yield* this.view.census.recount();
    this.#isRecounting = false;
    this.#options.counted();
  }
}
