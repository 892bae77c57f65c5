/**
 * How a command keeps its place in a pipeline. A `message`, such as PUBLISH, uses no key. A command on keys
 * is `unordered` if the store is configured to keep its order only within each slot.
 */
export type CommandEffect = 'ordered' | 'unordered' | 'script' | 'message';

/** A request whose reply is undefined until the command has finished. */
interface Outcome {
  readonly reply: unknown;
}

/**
 * Keeps the commands of one connection in order, so that their effects and replies are those of running them
 * one after the other. The unfinished commands of a connection always form one run:
 *
 * - `messages` run concurrently, because the connections between the stores keep them in order.
 * - A command that is `alone` in the pipeline takes the fast path of its slot, and so do `unordered` ones.
 * - `queued` commands join the queue of the connection (pipeline_queue.ts).
 *
 * A command that does not fit the current run waits until that run has finished.
 */
export class PipelineOrder {
  #run: 'unordered' | 'messages' | 'alone' | 'queued' = 'unordered';
  /** The latest command that is not `unordered`. */
  #lastOrdered: Outcome | null = null;
  /** True if unordered commands have joined the queue behind it. Later ones must not overtake them. */
  #hasFollowers = false;

  /** Whether the command can start although earlier commands are unfinished. */
  fits(effect: CommandEffect): boolean {
    if (effect === 'message') return this.#run === 'messages';
    if (effect === 'unordered' && !this.#isOrdering) return !this.#hasFollowers;
    return this.#run === 'queued';
  }

  /**
   * Records the start of a command, and returns whether it must join the queue of the connection. A script
   * always does, because it may use keys that it does not declare.
   */
  start(effect: CommandEffect, outcome: Outcome, isAlone: boolean): boolean {
    this.#hasFollowers = effect === 'unordered' && this.#isOrdering;
    if (effect === 'unordered') {
      if (!this.#hasFollowers) this.#run = 'unordered';
    } else {
      this.#run = effect === 'message' ? 'messages' : effect === 'ordered' && isAlone ? 'alone' : 'queued';
      this.#lastOrdered = outcome;
    }
    return this.#run === 'queued';
  }

  get #isOrdering(): boolean {
    if (this.#lastOrdered?.reply !== undefined) this.#lastOrdered = null;
    return this.#lastOrdered !== null;
  }
}
