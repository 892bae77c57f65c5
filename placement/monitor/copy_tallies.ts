import { z } from 'zod';
import { getOrInsert } from '../../src/base/maps.js';
import { RateWindow } from '../../src/base/rate_window.js';
import type { CopyProgress } from '../../src/gen/skerry/v1/admin.js';
import { nothingToCopy, sumCopies } from '../operators/copy_progress.js';
import { clusterRecordPrefix, parseRecord, setRecord } from '../state/cluster_records.js';
import type { ClusterView } from '../view/cluster_view.js';
import { LogQueue, type LogQueueOptions } from '../leader/log_queue.js';

/** The time over which rates are measured, in milliseconds. */
const rateWindowMs = 20_000;
/** Maximum tallies in the record. A new leader counts any further ones from zero. */
const recordedTalliesMax = 256;

const recordName = 'copy-tallies';
const recordSchema = z.object({
  tallies: z.array(z.object({ job: z.string(), sinceUnixMs: z.number(), bytes: z.number(), estimated: z.boolean() })),
  operatorIds: z.array(z.number()),
});
type TallyRecord = z.output<typeof recordSchema>;

/** What one drain, one policy or balancing has copied. */
export interface Tally {
  readonly sinceUnixMs: number;
  readonly byteRate: RateWindow;
  readonly moveRate: RateWindow;
  /** The sum over the operators that have succeeded. */
  finished: CopyProgress;
  /** The number of those that have succeeded under this leader. */
  moves: number;
  activeAtMs: number;
}

export type TallyLog = Pick<LogQueueOptions<never>, 'propose' | 'failed'>;

/**
 * The finished copies of each job, by its name. They are kept in a cluster record, so that the next leader
 * continues the count. Only a copy that finishes just as the leader fails can be left out.
 */
export class CopyTallies {
  readonly #view: ClusterView;
  readonly #wallMs: () => number;
  readonly #byJob = new Map<string, Tally>();
  /** The counted operators whose end may not be in the log yet, so that a new leader would resume them. */
  #operatorIds: ReadonlySet<number>;
  /** Holds at most one item, the latest record. */
  readonly #queue: LogQueue<TallyRecord>;

  constructor(view: ClusterView, wallMs: () => number, toLog: TallyLog) {
    this.#view = view;
    this.#wallMs = wallMs;
    const record = parseRecord(view.state.metadata.get(clusterRecordPrefix + recordName), recordSchema);
    for (const { job, sinceUnixMs, bytes, estimated } of record?.tallies ?? []) {
      const finished = { ...nothingToCopy, copiedBytes: bytes, totalBytes: bytes, estimated };
      this.#byJob.set(job, { ...this.#create(), sinceUnixMs, finished });
    }
    this.#operatorIds = new Set(record?.operatorIds);
    this.#queue = new LogQueue({
      ...toLog,
      toCommand: ([latest]) => setRecord(recordName, latest),
      itemsPerCommandMax: 1,
      backlogMax: 1,
    });
  }

  get(job: string): Tally | undefined {
    return this.#byJob.get(job);
  }

  entries(): Iterable<[string, Tally]> {
    return this.#byJob;
  }

  open(job: string): Tally {
    return getOrInsert(this.#byJob, job, () => this.#create());
  }

  hasCounted(operatorId: number): boolean {
    return this.#operatorIds.has(operatorId);
  }

  count(job: string, operatorId: number, copied: CopyProgress): void {
    const tally = this.open(job);
    tally.finished = sumCopies([tally.finished, { ...copied, restarts: 0 }]);
    tally.moves++;
    tally.activeAtMs = this.#view.nowMs;
    const { operators } = this.#view.state;
    this.#operatorIds = new Set([...this.#operatorIds].filter((id) => operators.isRunning(id))).add(operatorId);
    this.#save();
  }

  delete(job: string): void {
    if (this.#byJob.delete(job)) this.#save();
  }

  /** Repeats a write that has failed. */
  flush(): void {
    this.#queue.flush();
  }

  close(): void {
    this.#queue.close();
  }

  #create(): Tally {
    return {
      sinceUnixMs: Math.round(this.#wallMs()),
      byteRate: new RateWindow(rateWindowMs),
      moveRate: new RateWindow(rateWindowMs),
      finished: nothingToCopy,
      moves: 0,
      activeAtMs: this.#view.nowMs,
    };
  }

  #save(): void {
    const tallies = [...this.#byJob].slice(0, recordedTalliesMax).map(([job, { sinceUnixMs, finished }]) => ({
      job,
      sinceUnixMs,
      bytes: finished.copiedBytes,
      estimated: finished.estimated,
    }));
    this.#queue.add(0, { tallies, operatorIds: [...this.#operatorIds] });
  }
}
