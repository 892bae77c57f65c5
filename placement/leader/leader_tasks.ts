import type { Runtime, TimerHandle } from '../../src/base/runtime.js';
import type { PacedWork, Steps } from '../paced_work.js';

/**
 * Runs the background tasks of one leadership term in slices. After a slow iteration of the event loop, all
 * timers are due simultaneously. If their tasks ran together, the next iteration would be slower still.
 */
export class LeaderTasks {
  readonly #runtime: Runtime;
  readonly #paced: PacedWork;
  readonly #onResume: () => void;
  readonly #timers: TimerHandle[] = [];
  #isClosed = false;

  /** `onResume` is called whenever a task begins, or continues after a pause. */
  constructor(runtime: Runtime, paced: PacedWork, onResume: () => void) {
    this.#runtime = runtime;
    this.#paced = paced;
    this.#onResume = onResume;
  }

  /** Runs a computation until it ends or the term does. */
  start(steps: Steps): void {
    this.#paced.start('tasks', this.#untilClosed(steps));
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
    let wasPaused = true;
    while (!this.#isClosed) {
      if (wasPaused) this.#onResume();
      const next = steps.next(wasPaused);
      if (next.done === true) return;
      wasPaused = yield next.value;
    }
  }
}
