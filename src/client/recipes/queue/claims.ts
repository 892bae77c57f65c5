import type { OperationOptions } from '../../core/arguments.js';
import { SkerryError } from '../../errors.js';
import { DeadLetterWriter } from './dead_letter_writer.js';
import { claimRacesMax, renewalSteps } from './limits.js';
import type { StoredMessage } from './message_codec.js';
import { MessageRow } from './message_row.js';
import { type ConsumerSettings, recordFailure } from './queue_consumer.js';

/** What a process must know to renew or settle a message that another process has claimed. */
export interface MessageClaim {
  readonly id: Buffer;
  /** The failures before this attempt. The next consumer of the message has counted one more. */
  readonly failures: number;
  /** Where the row was last seen. */
  readonly dueMs: number;
  readonly revision: number;
}

interface Found {
  readonly claim: MessageClaim;
  readonly row: MessageRow;
  readonly value: Buffer;
  readonly message: StoredMessage;
}

/**
 * Renews and settles claims without any state. All calls are safe to repeat, and may race with each other.
 *
 * A renewal changes the key of a message, and its response can be lost. It therefore moves the due time only
 * in whole steps, which are a fixed share of the visibility timeout. Any earlier state of a claim then leads
 * to the few keys at which its row can be.
 */
export class Claims {
  readonly #settings: ConsumerSettings<StoredMessage>;
  readonly #stepMs: number;
  readonly #deadLetters: DeadLetterWriter;
  readonly #getOptions: () => OperationOptions;

  constructor(settings: ConsumerSettings<StoredMessage>, getOptions: () => OperationOptions = () => ({})) {
    this.#settings = settings;
    this.#stepMs = Math.floor(settings.visibilityTimeoutMs / renewalSteps);
    this.#getOptions = getOptions;
    this.#deadLetters = new DeadLetterWriter(settings, (error) => {
      // The call has returned. The consumer that finds the expired lease repeats the move, and reports its errors.
      if (!(error instanceof SkerryError)) throw error;
    });
  }

  /** Hides the message for up to a visibility timeout from now. Returns null if the claim is lost. */
  async renew(known: MessageClaim): Promise<MessageClaim | null> {
    const { client, visibilityTimeoutMs } = this.#settings;
    return this.#change(known, async ({ claim, row, value }) => {
      const dueMs = this.#roundDown(claim, client.clusterTimeMs() + visibilityTimeoutMs);
      if (dueMs <= claim.dueMs) return claim;
      return (await row.move(dueMs, value)) ? { ...claim, dueMs, revision: row.revision } : null;
    });
  }

  async acknowledge(known: MessageClaim): Promise<void> {
    // The row has rarely moved, and then need not be read.
    if (await this.#toRow(known).remove()) return;
    await this.#change(known, async ({ claim, row }) => ((await row.remove()) ? claim : null));
  }

  async fail(known: MessageClaim, error: unknown): Promise<void> {
    await this.#change(known, async ({ claim, row, message }) =>
      (await recordFailure(this.#settings, this.#deadLetters, row, message, error)) ? claim : null,
    );
  }

  /**
   * Returns a message to the front of its queue without counting an attempt. The next claim then has the same
   * number of failures, so only the revision keeps a repeated call from releasing that one too.
   */
  async release(known: MessageClaim): Promise<void> {
    const { client, layout, format } = this.#settings;
    const found = await this.#read(known, [known.dueMs]);
    if (found?.claim.revision !== known.revision) return;
    const dueMs = Math.min(found.message.enqueuedAtMs, client.clusterTimeMs());
    await found.row.remove(layout.enqueue(known.id, dueMs, format.encode(found.message, false)));
  }

  /** `write` returns null if the row has changed since it was read. */
  async #change(
    known: MessageClaim,
    write: (found: Found) => Promise<MessageClaim | null>,
  ): Promise<MessageClaim | null> {
    for (let races = 0; races < claimRacesMax; races++) {
      const found = await this.#find(known);
      if (found === null) return null;
      const changed = await write(found);
      if (changed !== null) return changed;
    }
    const message = 'other calls keep changing this claim: retry, and send one renewal at a time';
    throw new SkerryError('SERVER_BUSY', message, { retryable: true, details: { limit: 'claim_races' } });
  }

  async #find(known: MessageClaim): Promise<Found | null> {
    const { client, visibilityTimeoutMs } = this.#settings;
    const unmoved = await this.#read(known, [known.dueMs]);
    if (unmoved !== null) return unmoved;
    // Half a timeout on both sides allows for differences between clocks, and for a late settlement.
    const firstMs = Math.max(known.dueMs, this.#roundDown(known, client.clusterTimeMs() - visibilityTimeoutMs / 2));
    const dues = Array.from({ length: 2 * renewalSteps }, (_, at) => firstMs + (at + 1) * this.#stepMs);
    // The keys are not read as a snapshot, so one pass can miss a row that is moving.
    return (await this.#read(known, dues)) ?? this.#read(known, dues);
  }

  async #read(known: MessageClaim, dues: readonly number[]): Promise<Found | null> {
    const { client, layout, format } = this.#settings;
    const keys = dues.map((dueMs) => layout.messageKey(known.id, dueMs));
    const entries = await client.getEntriesUrgently(keys, this.#getOptions());
    for (const [at, dueMs] of dues.entries()) {
      const entry = entries[at] ?? null;
      if (entry === null) continue;
      const { message, isLeased } = format.decode(entry.value);
      if (!isLeased || message.failures !== known.failures) continue;
      const claim = { ...known, dueMs, revision: entry.revision };
      return { claim, row: this.#toRow(claim), value: entry.value, message };
    }
    return null;
  }

  #toRow({ id, dueMs, revision }: MessageClaim): MessageRow {
    const { client, layout } = this.#settings;
    return new MessageRow(client, layout, layout.messageKey(id, dueMs), revision, this.#getOptions);
  }

  #roundDown({ dueMs }: MessageClaim, timeMs: number): number {
    return dueMs + Math.floor((timeMs - dueMs) / this.#stepMs) * this.#stepMs;
  }
}
