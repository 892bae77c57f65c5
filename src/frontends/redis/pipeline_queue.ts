import { type Runtime, within } from '../../base/runtime.js';
import type { SkerryError } from '../../client/index.js';
import { knownRows } from './batch_run.js';
import { slots as slotCount } from './data/rows.js';
import { probesWaitMs, sharedCommandsMax } from './limits.js';
import { type SlotQueues, type Task, toErrorReply } from './slot_queues.js';

interface WaitingTask {
  readonly task: Task;
  /** The rows of the keys that the command names. */
  readonly rows: readonly Buffer[];
  readonly onSubmitted: () => void;
  /** Set if one of its shards has not responded. */
  error: SkerryError | null;
}

/**
 * The queue of one connection's ordered commands. A command in the slot queues delays all later commands for
 * its slots, and fails with its batch. It therefore waits here until its shards are known to respond, and
 * until it fits into the connection's next batch. An unavailable shard then delays only this connection.
 */
export class PipelineQueue {
  readonly #queues: Pick<SlotQueues, 'submit' | 'probes'>;
  readonly #runtime: Runtime;
  /** The connection's number among the slots. */
  readonly #slot: number;
  readonly #waiting: WaitingTask[] = [];
  /** The number of unfinished commands in the slot queues. */
  #submitted = 0;
  /** The rows of an unfinished command that was submitted without a probe, because it was alone. */
  #unprobedRows: readonly Buffer[] = [];
  #isProbing = false;

  constructor(queues: Pick<SlotQueues, 'submit' | 'probes'>, runtime: Runtime, connectionId: number) {
    this.#queues = queues;
    this.#runtime = runtime;
    this.#slot = slotCount + connectionId;
  }

  /** `isAlone` says that the connection has no other request. Such a command does not wait for a probe. */
  add(task: Task, keys: readonly Buffer[], isAlone: boolean, onSubmitted: () => void): void {
    const waiting = { task, rows: knownRows({ keys, database: task.database ?? 0 }), onSubmitted, error: null };
    if (isAlone) {
      this.#unprobedRows = waiting.rows;
      this.#submit(waiting);
    } else if (this.#waiting.push(waiting) === 1) this.#advance();
  }

  /** `probed` is a command whose probes have just finished. They count however long they took. */
  #advance(probed?: WaitingTask): void {
    while (!this.#isProbing && this.#submitted < sharedCommandsMax) {
      const [next] = this.#waiting;
      if (next === undefined) return;
      if (next.error !== null) {
        // The connection takes a finished command to mean that the earlier ones have finished too.
        if (this.#submitted > 0) return;
        this.#waiting.shift();
        next.task.settle(toErrorReply(next.error));
      } else if (next === probed || (this.#areResponsive(this.#unprobedRows) && this.#areResponsive(next.rows))) {
        this.#waiting.shift();
        this.#submit(next);
      } else void this.#probe(next);
    }
  }

  #areResponsive(rows: readonly Buffer[]): boolean {
    return rows.every((row) => this.#queues.probes.isResponsive(row));
  }

  /** Probes for all waiting commands together, so that those of an unavailable shard fail together. */
  async #probe(next: WaitingTask): Promise<void> {
    this.#isProbing = true;
    // The rest of the pipeline arrives in the same task of the event loop.
    await Promise.resolve();
    const { probes } = this.#queues;
    const findError = async (rows: readonly Buffer[]): Promise<SkerryError | null> => {
      const errors = await Promise.all(rows.filter((row) => !probes.isResponsive(row)).map((row) => probes.probe(row)));
      return errors.find((error) => error !== null) ?? null;
    };
    const all = this.#waiting.map(async (waiting) => {
      // Another probe would only wait for the same shard again.
      if (waiting.error !== null) return;
      const error = await findError(waiting.rows);
      waiting.error ??= error;
    });
    await Promise.all([all[0], findError(this.#unprobedRows)]);
    // Otherwise each response would start a batch of its own.
    await within(this.#runtime, probesWaitMs, Promise.all(all));
    this.#isProbing = false;
    this.#advance(next);
  }

  #submit({ task, rows, onSubmitted }: WaitingTask): void {
    this.#submitted++;
    const settle: Task['settle'] = (reply) => {
      this.#submitted--;
      this.#unprobedRows = [];
      task.settle(reply);
      this.#advance();
    };
    const slots = [...task.slots, this.#slot];
    this.#queues.submit({ ...task, slots, namedRows: rows, isOrdered: true, single: undefined, settle });
    onSubmitted();
  }
}
