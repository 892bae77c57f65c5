import { type Runtime, within } from '../../../base/runtime.js';
import type { ClientMutation } from '../../core/mutations.js';
import { deadLetterWaitMs, overdueDeadLettersMax } from './limits.js';
import type { MessageRow } from './message_row.js';

/**
 * Moves leased messages to their dead-letter queue, whose shard may be unavailable while their own works.
 *
 * The caller waits only briefly, and not at all while an earlier move is overdue. A message that is not moved
 * keeps its lease. The consumer that finds that lease expired tries again, so no message is lost.
 */
export class DeadLetterWriter {
  readonly #runtime: Runtime;
  readonly #overdueMax: number;
  readonly #report: (error: unknown) => void;
  /** The moves for which no caller waits. */
  readonly #overdue = new Set<Promise<unknown>>();

  /** `report` receives the errors of overdue moves. */
  constructor(settings: { runtime: Runtime; concurrency: number }, report: (error: unknown) => void) {
    this.#runtime = settings.runtime;
    this.#overdueMax = settings.concurrency + overdueDeadLettersMax;
    this.#report = report;
  }

  /** Returns false if the row is known to have changed. */
  async move(row: MessageRow, deadLetter: readonly ClientMutation[]): Promise<boolean> {
    if (this.#overdue.size >= this.#overdueMax) return true;
    const removal = row.remove(deadLetter);
    const isMoved = this.#overdue.size === 0 ? await within(this.#runtime, deadLetterWaitMs, removal) : null;
    if (isMoved !== null) return isMoved;
    const overdue: Promise<unknown> = removal.catch(this.#report).finally(() => this.#overdue.delete(overdue));
    this.#overdue.add(overdue);
    return true;
  }

  /** Waits for the moves that are overdue now. */
  async finish(): Promise<void> {
    await Promise.all(this.#overdue);
  }
}
