/** How a command can affect other clients. A `message`, such as PUBLISH, changes no key. */
export type CommandEffect = 'read' | 'write' | 'script' | 'message';

/** A request whose reply is undefined until the command has finished. */
interface Outcome {
  readonly reply: unknown;
}

/**
 * Keeps the commands of one connection in order, so that no client sees the effect of a command before that
 * of an earlier one. The unfinished commands of a connection always form one run:
 *
 * - `reads` run concurrently, and so do `messages`, which the connections between the stores keep in order.
 * - A `write` that is alone in the pipeline takes the fast path of its slot.
 * - `queued` commands join a queue of the connection, and its batches commit as transactions.
 *
 * A command that does not fit the current run waits until that run has finished.
 */
export class PipelineOrder {
  #run: 'reads' | 'messages' | 'write' | 'queued' = 'reads';
  /** The latest command that is not a read. */
  #lastChange: Outcome | null = null;

  /** Whether the command can start although earlier commands are unfinished. */
  fits(effect: CommandEffect): boolean {
    if (effect === 'message') return this.#run === 'messages';
    return this.#run === 'queued' || (effect === 'read' && !this.#isChanging);
  }

  /**
   * Records the start of a command, and returns whether it must join the queue of the connection. A script
   * always does, because it may use keys that it does not declare.
   */
  start(effect: CommandEffect, outcome: Outcome, isAlone: boolean): boolean {
    if (effect === 'read') {
      if (!this.#isChanging) this.#run = 'reads';
    } else {
      this.#run = effect === 'message' ? 'messages' : effect === 'write' && isAlone ? 'write' : 'queued';
      this.#lastChange = outcome;
    }
    return this.#run === 'queued';
  }

  get #isChanging(): boolean {
    if (this.#lastChange?.reply !== undefined) this.#lastChange = null;
    return this.#lastChange !== null;
  }
}
