import type { ShardReport } from '../../src/gen/skerry/v1/placement.js';
import type { Operator } from '../operators/operator.js';
import { describeSlowMark, setSlowMarks, type SlowMark } from '../state/slow_marks.js';
import type { ClusterView } from '../view/cluster_view.js';
import type { EventLog } from './event_log.js';
import { LogQueue, type LogQueueOptions } from '../leader/log_queue.js';

/** Updates the marks of slow stores, and records their changes in the placement log and the event log. */
export class SlowStoreWatch {
  readonly #view: ClusterView;
  readonly #events: EventLog;
  /** Holds at most one item, the latest list of marks. */
  readonly #queue: LogQueue<SlowMark[]>;
  #recorded: readonly SlowMark[];

  constructor(view: ClusterView, events: EventLog, toLog: Pick<LogQueueOptions<SlowMark[]>, 'propose' | 'failed'>) {
    this.#view = view;
    this.#events = events;
    this.#recorded = view.slowStores.list();
    const toCommand = ([marks = []]: readonly SlowMark[][]): ReturnType<typeof setSlowMarks> => setSlowMarks(marks);
    this.#queue = new LogQueue({ ...toLog, toCommand, itemsPerCommandMax: 1, backlogMax: 1 });
  }

  /** A follower that was too far behind receives a snapshot without an operator. */
  shardReported({ shard, progress }: ShardReport): void {
    for (const { replicaId, pending, snapshot } of progress) {
      if (!pending || snapshot === undefined || snapshot.stalled) continue;
      const replica = shard?.replicas.find((one) => one.replicaId === replicaId);
      if (replica !== undefined) this.#view.slowStores.delays.noteReceiving(replica.storeId, this.#view.nowMs);
    }
  }

  check(running: Iterable<Operator>): void {
    for (const { plan, currentStep } of running) {
      const step = plan.steps[currentStep];
      if (step?.kind === 'addLearner') this.#view.slowStores.delays.noteReceiving(step.storeId, this.#view.nowMs);
    }
    this.#view.judgeSlowStores();
    const marks = this.#view.slowStores.list();
    const added = marks.filter((mark) => !this.#recorded.includes(mark));
    const removed = this.#recorded.filter((mark) => !marks.includes(mark));
    this.#recorded = marks;
    const addEvent = (storeId: number, text: string): void =>
      this.#events.add('store', `store ${storeId} ${text}`, { storeIds: [storeId] });
    for (const { storeId } of removed) addEvent(storeId, 'is no longer marked as slow');
    for (const mark of added) addEvent(mark.storeId, `is marked as slow: it ${describeSlowMark(mark)}`);
    if (added.length + removed.length > 0) this.#queue.add(0, marks);
    this.#queue.flush();
  }

  close(): void {
    this.#queue.close();
  }
}
