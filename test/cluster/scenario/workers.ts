import { SkerryError } from '../../../src/client/index.js';
import { Pacer } from '../pacer.js';
import { eventually } from '../support.js';

/** A wait for progress is limited only to detect a hang. */
export const hangMs = 180_000;

/** 'failed' is an accepted failure, which does not count as progress. 'stop' ends the worker. */
export type StepResult = 'done' | 'failed' | 'stop';

interface Worker {
  steps: number;
  /** The worker does not pause until it has completed this many steps. */
  goal: number;
  isRunning: boolean;
  isInStep: boolean;
}

/** The paced loops of a checker. A step that throws ends its worker, and is recorded as a failure. */
export class Workers {
  readonly failures: string[] = [];
  readonly #pacer: Pacer;
  readonly #workers: Worker[] = [];
  readonly #loops: Promise<void>[] = [];
  /** The calls of whileIdle() that are in progress. */
  readonly #holds = new Set<Promise<unknown>>();
  #isStopping = false;

  /** @param pauseMs the pause between two steps of a worker, except in advance() and atFullSpeed() */
  constructor(pauseMs: number) {
    this.#pacer = new Pacer(pauseMs);
  }

  /** The completed steps of all workers. */
  get steps(): number {
    return this.#workers.reduce((sum, { steps }) => sum + steps, 0);
  }

  add(step: () => Promise<StepResult>): void {
    const worker = { steps: 0, goal: 0, isRunning: true, isInStep: false };
    this.#workers.push(worker);
    this.#loops.push(this.#run(worker, step));
  }

  /** Waits until every worker has begun and completed `steps` further steps, which it does without pauses. */
  async advance(steps: number): Promise<void> {
    for (const worker of this.#workers) {
      worker.goal = Math.max(worker.goal, worker.steps + steps + Number(worker.isInStep));
    }
    this.#pacer.wake();
    const isDone = (): boolean => this.#workers.every(({ isRunning, steps, goal }) => !isRunning || steps >= goal);
    await eventually('every worker makes progress', () => isDone() || null, hangMs);
  }

  atFullSpeed<T>(until: Promise<T>): Promise<T> {
    return this.#pacer.burst(until);
  }

  /** Runs `body` while no step is in progress. */
  whileIdle<T>(body: () => Promise<T>): Promise<T> {
    const isIdle = (): boolean => this.#workers.every(({ isInStep }) => !isInStep);
    const result = eventually('the workers are idle', () => isIdle() || null, hangMs).then(body);
    const hold: Promise<unknown> = Promise.allSettled([result]).then(() => this.#holds.delete(hold));
    this.#holds.add(hold);
    return result;
  }

  async stop(): Promise<void> {
    this.#isStopping = true;
    await this.atFullSpeed(Promise.all(this.#loops));
  }

  async #run(worker: Worker, step: () => Promise<StepResult>): Promise<void> {
    try {
      while (!this.#isStopping) {
        if (this.#holds.size > 0) {
          await Promise.all(this.#holds);
          continue;
        }
        worker.isInStep = true;
        const result = await step();
        worker.isInStep = false;
        if (result === 'stop') return;
        if (result === 'done') worker.steps++;
        if (worker.steps >= worker.goal) await this.#pacer.pause();
      }
    } catch (error) {
      this.failures.push(error instanceof SkerryError ? `${error.code}: ${error.message}` : String(error));
    } finally {
      worker.isRunning = worker.isInStep = false;
    }
  }
}
