import { openLoopOutstandingMax, openLoopPaceMs } from './limits.js';
import { createHistogram, type RecordableHistogram } from 'node:perf_hooks';
import { SkerryError } from '../../src/client/index.js';

/** The result of running a load. */
export interface LoadOutcome {
  readonly done: number;
  readonly seconds: number;
  /** The latency of successful operations in microseconds. An open loop measures from the scheduled start. */
  readonly latency: RecordableHistogram;
  /** The number of failed operations by error code. */
  readonly errors: ReadonlyMap<string, number>;
  /** The number of failed operations by their code, limit or reason, cause, and message without numbers. */
  readonly failures: ReadonlyMap<string, number>;
  /** The message of the first error. */
  readonly firstError: string | null;
  /** The number of operations that an open loop skipped because too many were in flight. */
  readonly skipped: number;
}

/** Starts an operation. In a closed loop, `worker` identifies the caller. An open loop counts its calls. */
type Operation = (worker: number) => Promise<unknown>;

class Tally {
  done = 0;
  skipped = 0;
  firstError: string | null = null;
  readonly latency = createHistogram();
  readonly errors = new Map<string, number>();
  readonly failures = new Map<string, number>();
  readonly #startMs = performance.now();

  async run(operation: Operation, worker: number, dueMs: number): Promise<void> {
    try {
      await operation(worker);
      this.done++;
      this.latency.record(microsecondsSince(dueMs));
    } catch (error) {
      this.#failed(error);
    }
  }

  finish(): LoadOutcome {
    const { done, latency, errors, failures, firstError, skipped } = this;
    return {
      done,
      latency,
      errors,
      failures,
      firstError,
      skipped,
      seconds: (performance.now() - this.#startMs) / 1000,
    };
  }

  #failed(error: unknown): void {
    const code = error instanceof Error && 'code' in error ? String(error.code) : String(error);
    this.errors.set(code, (this.errors.get(code) ?? 0) + 1);
    const failure = describeFailure(error);
    this.failures.set(failure, (this.failures.get(failure) ?? 0) + 1);
    this.firstError ??= error instanceof Error ? error.message : String(error);
  }
}

/**
 * Describes an error with its causes. Numbers are left out, so that errors of one kind are counted together.
 */
function describeFailure(error: unknown): string {
  if (!(error instanceof Error)) return String(error);
  const details = error instanceof SkerryError ? [error.code, error.details['limit'], error.details['reason']] : [];
  const kind = details.filter((part) => typeof part === 'string').join(' ') || error.name;
  const cause = error.cause === undefined ? '' : `, caused by ${describeFailure(error.cause)}`;
  return `${kind} (${error.message.replace(/\d+/g, 'N')})${cause}`;
}

/** Returns the elapsed microseconds as an integer of at least 1, as histograms require. */
export function microsecondsSince(startMs: number): number {
  return Math.max(1, Math.round((performance.now() - startMs) * 1000));
}

/** Calls `step` with each number from 0 to `count` - 1, keeping `width` calls in flight. */
export async function repeat(count: number, width: number, step: (number: number) => Promise<unknown>): Promise<void> {
  let next = 0;
  const worker = async (): Promise<void> => {
    while (next < count) await step(next++);
  };
  await Promise.all(Array.from({ length: width }, worker));
}

/** Runs a closed loop, which keeps `outstanding` operations in flight for `seconds`. */
export async function keepOutstanding(
  outstanding: number,
  seconds: number,
  operation: Operation,
): Promise<LoadOutcome> {
  const tally = new Tally();
  const endMs = performance.now() + seconds * 1000;
  const worker = async (index: number): Promise<void> => {
    for (let nowMs = performance.now(); nowMs < endMs; nowMs = performance.now())
      await tally.run(operation, index, nowMs);
  };
  await Promise.all(Array.from({ length: outstanding }, (_, index) => worker(index)));
  return tally.finish();
}

/**
 * Runs an open loop, which starts `perSecond` operations per second whether or not earlier ones have
 * finished, as independent callers do. Latency is measured from each operation's scheduled start, to avoid
 * coordinated omission. Aborting `signal` stops the loop early.
 */
export async function keepRate(
  perSecond: number,
  seconds: number,
  operation: Operation,
  { outstandingMax = openLoopOutstandingMax, signal }: { outstandingMax?: number; signal?: AbortSignal } = {},
): Promise<LoadOutcome> {
  const tally = new Tally();
  const startMs = performance.now();
  const total = Math.floor(perSecond * seconds);
  const running = new Set<Promise<void>>();
  for (let started = 0; started < total && signal?.aborted !== true;) {
    const due = Math.min(total, Math.floor(((performance.now() - startMs) * perSecond) / 1000) + 1);
    for (; started < due; started++) {
      if (running.size >= outstandingMax) {
        tally.skipped++;
        continue;
      }
      const run = tally.run(operation, started, startMs + (started * 1000) / perSecond);
      running.add(run);
      void run.then(() => running.delete(run));
    }
    await new Promise((resolve) => setTimeout(resolve, openLoopPaceMs));
  }
  await Promise.all(running);
  return tally.finish();
}

/** Returns the figures of a load, starting with its throughput. */
export function loadFigures(driven: LoadOutcome, what: string): Record<string, number> {
  const ms = (percent: number): number => driven.latency.percentile(percent) / 1000;
  const failed = [...driven.errors.values()].reduce((a, b) => a + b, 0);
  return {
    [`${what}/s`]: driven.done / driven.seconds,
    'p50 ms': ms(50),
    'p95 ms': ms(95),
    'p99 ms': ms(99),
    'p99.9 ms': ms(99.9),
    'failed operations': failed,
  };
}

/** Monotonic counters by name: CPU seconds per process, and the stores' counters summed over all stores. */
export type Counters = ReadonlyMap<string, number>;

interface MeasuredLoad {
  readonly driven: LoadOutcome;
  readonly before: Counters;
  readonly after: Counters;
  /** The figures of the load, the cores used by each process, and the total CPU time per operation. */
  readonly figures: Record<string, number>;
}

/** Runs and measures a load. `what` names its operation in the figures, such as "put". */
export async function measureLoad(
  what: string,
  counters: () => Promise<Counters>,
  load: () => Promise<LoadOutcome>,
): Promise<MeasuredLoad> {
  const before = await counters();
  const driven = await load();
  const after = await counters();
  if (driven.firstError !== null) console.log(`an operation failed: ${driven.firstError}`);
  const grown = growth(before, after);
  const cpu = [...after.keys()].filter((name) => name.startsWith('CPU '));
  const all = cpu.reduce((sum, name) => sum + grown(name), 0);
  const figures = {
    ...loadFigures(driven, `${what}s`),
    ...Object.fromEntries(cpu.map((name) => [`${name} cores`, grown(name) / driven.seconds])),
    'CPU all cores': all / driven.seconds,
    [`CPU all us/${what}`]: (all * 1e6) / driven.done,
  };
  return { driven, before, after, figures };
}

/** Returns a function that gives the increase of a counter between two samples. */
export function growth(before: Counters, after: Counters): (name: string) => number {
  return (name) => (after.get(name) ?? 0) - (before.get(name) ?? 0);
}
