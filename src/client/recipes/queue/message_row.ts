import { SkerryError } from '../../errors.js';
import type { OperationOptions } from '../../core/arguments.js';
import type { ClientMutation } from '../../core/mutations.js';
import type { KeyspaceClient } from '../../core/keyspace_client.js';
import type { QueueLayout } from './queue_layout.js';

/**
 * The row of one message, as a consumer knows it. Every change checks the row's revision, so only one
 * consumer holds a message at a time. The caller must await each change before it makes the next.
 */
export class MessageRow {
  readonly id: Buffer;
  readonly #client: KeyspaceClient;
  readonly #layout: QueueLayout;
  readonly #getOptions: () => OperationOptions;
  #current: { readonly key: Buffer; readonly revision: number };
  /** The destinations of moves with an unknown outcome. The row may be at one of these keys. */
  #possibleKeys: Buffer[] = [];

  /** `getOptions` returns the time limits of the next request. */
  constructor(
    client: KeyspaceClient,
    layout: QueueLayout,
    key: Buffer,
    revision: number,
    getOptions: () => OperationOptions = () => ({}),
  ) {
    this.id = layout.readId(key);
    this.#client = client;
    this.#layout = layout;
    this.#getOptions = getOptions;
    this.#current = { key, revision };
  }

  get revision(): number {
    return this.#current.revision;
  }

  /** Changes the due time and the value. Returns false if another consumer has taken the message. */
  async move(dueMs: number, value: Buffer): Promise<boolean> {
    const key = this.#layout.messageKey(this.id, dueMs);
    try {
      // If the key stays the same, the set overrides the delete that precedes it.
      const revision = await this.#replace([{ type: 'set', key, value }]);
      if (revision === null) return false;
      this.#current = { key, revision };
      return true;
    } catch (error) {
      if (error instanceof SkerryError && error.code === 'UNDETERMINED') this.#possibleKeys.push(key);
      throw error;
    }
  }

  /** Deletes the message and applies `others` atomically. Returns false if another consumer has taken it. */
  async remove(others: readonly ClientMutation[] = []): Promise<boolean> {
    return (await this.#replace(others)) !== null;
  }

  async #replace(mutations: readonly ClientMutation[]): Promise<number | null> {
    if (this.#possibleKeys.length > 0) await this.#locate();
    const check = this.#current;
    const response = await this.#client.writeUrgently(
      {
        checks: [check],
        mutations: [{ type: 'delete', key: check.key }, ...mutations],
      },
      this.#getOptions(),
    );
    if (!response.ok) return null;
    this.#possibleKeys = [];
    return response.revision;
  }

  async #locate(): Promise<void> {
    const entries = await this.#client.getEntriesUrgently(this.#possibleKeys, this.#getOptions());
    for (const [at, key] of this.#possibleKeys.entries()) {
      const revision = entries[at]?.revision;
      if (revision !== undefined) this.#current = { key, revision };
    }
  }
}
