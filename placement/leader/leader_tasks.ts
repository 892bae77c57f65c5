import type { Runtime, TimerHandle } from '../../src/base/runtime.js';
import { PacedWork, type Steps } from '../paced_work.js';

/**
 * Runs the background tasks of one leadership term in turn. After a slow iteration of the event loop, all
 * timers are due simultaneously. If their tasks ran together, the next iteration would be slower still.
 */
export class LeaderTasks {
  readonly #runtime: Runtime;
  readonly #paced: PacedWork;
  readonly #timers: TimerHandle[] = [];
  #isClosed = false;

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
    this.#paced = new PacedWork(runtime);
  }

  /** Runs a computation until it ends or the term does. */
  start(steps: Steps): void {
    this.#paced.start(this.#untilClosed(steps));
  }

  /** Runs a short task periodically. */
  every(periodMs: number, task: () => void): void {
    this.everyInSteps(periodMs, function* () {
      task();
      yield 0;
    });
  }

  /** Runs a computation periodically. A period is skipped while the previous run has not ended. */
  everyInSteps(periodMs: number, begin: () => Steps): void {
    let isRunning = false;
    function* run(): Steps {
      yield* begin();
      isRunning = false;
    }
    const onDue = (): void => {
      if (isRunning) return;
      isRunning = true;
      this.start(run());
    };
    this.#timers.push(this.#runtime.every(periodMs, onDue));
  }

  close(): void {
    this.#isClosed = true;
    for (const timer of this.#timers) timer.cancel();
  }

  *#untilClosed(steps: Steps): Steps {
    while (!this.#isClosed) {
      const next = steps.next();
      if (next.done === true) return;
      yield next.value;
    }
  }
}
