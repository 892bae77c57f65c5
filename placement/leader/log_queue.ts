import type { PlacementCommand } from '../state/commands.js';

export interface LogQueueOptions<Item> {
  readonly propose: (command: PlacementCommand) => Promise<unknown>;
  readonly toCommand: (items: readonly Item[]) => PlacementCommand;
  readonly itemsPerCommandMax: number;
  /** Above this limit, the oldest droppable item is dropped. */
  readonly backlogMax: number;
  /** Whether an item may be dropped. By default, every item may. */
  readonly mayBeDropped?: (item: Item) => boolean;
  /** Called for each item of a command once that is applied. */
  readonly applied?: (item: Item) => void;
  /** Called when a command was not committed. The next flush() retries it. */
  readonly failed: (error: unknown) => void;
}

/**
 * A queue of items, keyed by id, that the leader writes to the log in the background. Items added while a
 * command is in flight are batched into the next one. An item stays queued until its command is applied or a
 * newer item with the same id replaces it.
 */
export class LogQueue<Item> {
  readonly #waiting = new Map<number, Item>();
  readonly #options: LogQueueOptions<Item>;
  #sending = false;
  #closed = false;

  constructor(options: LogQueueOptions<Item>) {
    this.#options = options;
  }

  get size(): number {
    return this.#waiting.size;
  }

  has(id: number): boolean {
    return this.#waiting.has(id);
  }

  add(id: number, item: Item): void {
    const { backlogMax, mayBeDropped = () => true } = this.#options;
    this.#waiting.delete(id);
    this.#waiting.set(id, item);
    if (this.#waiting.size <= backlogMax) return;
    for (const [oldest, other] of this.#waiting) {
      if (!mayBeDropped(other)) continue;
      this.#waiting.delete(oldest);
      return;
    }
  }

  /** Proposes the queued items. If a command is already in flight, they follow automatically. */
  flush(): void {
    if (this.#sending || this.#closed || this.#waiting.size === 0) return;
    this.#sending = true;
    this.#sendAll().then(
      () => void (this.#sending = false),
      (error: unknown) => {
        this.#sending = false;
        this.#options.failed(error);
      },
    );
  }

  /** Called when this member stops leading. The next leader rediscovers whatever was not written. */
  close(): void {
    this.#closed = true;
    this.#waiting.clear();
  }

  async #sendAll(): Promise<void> {
    const { propose, toCommand, itemsPerCommandMax, applied } = this.#options;
    while (this.#waiting.size > 0 && !this.#closed) {
      const sent: [number, Item][] = [];
      for (const entry of this.#waiting) if (sent.push(entry) === itemsPerCommandMax) break;
      await propose(toCommand(sent.map(([, item]) => item)));
      for (const [id, item] of sent) {
        if (this.#waiting.get(id) === item) this.#waiting.delete(id);
        applied?.(item);
      }
    }
  }
}
