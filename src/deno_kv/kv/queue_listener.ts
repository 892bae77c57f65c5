import { backoffMs } from '../../base/backoff.js';
import type { Runtime } from '../../base/runtime.js';
import { toError } from '../../base/thrown.js';
import {
  type ClientMutation,
  codecs,
  type KeyEntry,
  type SkerryClient,
  SkerryError,
  type SkerryErrorCode,
} from '../../client/index.js';
import { bellKeys, dueMsOf, encodeMessage, isInHand, messagesPrefix, movedTo } from '../data/queue_rows.js';
import { Enqueue } from '../../gen/skerry/deno/v1/kv_connect.js';
import { handledMessagesMax, messageLeaseMs, queuePollMsMax, queueRetryDelays } from '../limits.js';

type QueueHandler = (value: unknown) => Promise<void> | void;

/** Errors that no retry can fix. They stop the listener. */
const fatalCodes: ReadonlySet<SkerryErrorCode> = new Set([
  'PERMISSION_DENIED',
  'UNAUTHENTICATED',
  'KEYSPACE_NOT_FOUND',
  'CLUSTER_MISMATCH',
]);

/** The key and revision of a message in the queue. */
interface Place {
  readonly key: Buffer;
  readonly revision: number;
}

/**
 * Leases due messages and passes them to a handler concurrently.
 *
 *     due ─take: postponed by its lease─▶ leased ─handled─▶ deleted
 *      ▲                                    │ └─▶ lease renewed while the handler runs
 *      └─ postponed by its backoff ◀─failed─┤
 *                                           └─ no attempts left ─▶ written to keysIfUndelivered
 *
 * Every step is a write that checks the message's revision, so only one listener holds a message at a time.
 * If a process exits while it holds one, the message becomes due when the lease expires. That counts as a
 * failed attempt, so a message that crashes every listener is eventually dropped.
 */
export class QueueListener {
  private readonly client: SkerryClient;
  private readonly runtime: Runtime;
  private readonly handler: QueueHandler;
  private readonly over: AbortSignal;
  /** Aborted with the error that has stopped this listener. */
  private readonly failed = new AbortController();
  /** The codes that were reported since the queue last worked, so that an outage is reported once. */
  private readonly reported = new Set<SkerryErrorCode>();
  private inHand = 0;
  /** Interrupts the wait between two polls. */
  private wake: () => void = () => undefined;
  /** True if the queue may have changed since the last poll began. */
  private isRung = false;

  constructor(client: SkerryClient, runtime: Runtime, handler: QueueHandler, over: AbortSignal) {
    this.client = client;
    this.runtime = runtime;
    this.handler = handler;
    this.over = over;
  }

  /** Resolves when the database is closed. Rejects after an error that no retry can fix. */
  async run(): Promise<void> {
    void this.followBells();
    this.over.addEventListener('abort', () => this.ring(), { once: true });
    for (let failures = 0; !this.over.aborted;) {
      this.failed.signal.throwIfAborted();
      this.isRung = false;
      try {
        const nextMs = await this.look();
        failures = 0;
        await this.pause(nextMs);
      } catch (error) {
        this.report(error);
        await this.pause(backoffMs(failures++, queueRetryDelays, this.runtime.random()));
      }
    }
  }

  /** Stops the listener, or warns that it will retry. */
  private report(error: unknown): void {
    if (this.over.aborted) return;
    if (!(error instanceof SkerryError) || fatalCodes.has(error.code)) {
      this.failed.abort(error);
      this.ring();
    } else if (!this.reported.has(error.code)) {
      this.reported.add(error.code);
      process.emitWarning(`a queue listener has failed and will retry: ${error.message}`, { code: error.code });
    }
  }

  private ring(): void {
    this.isRung = true;
    this.wake();
  }

  /** Watches the notification keys, one of which is written for every new message. */
  private async followBells(): Promise<void> {
    try {
      const rings = this.client.watch(bellKeys, { signal: AbortSignal.any([this.over, this.failed.signal]) });
      while ((await rings.next()).done !== true) this.ring();
    } catch (error) {
      // If the listener continues without the watch, it finds messages by polling.
      if (!this.failed.signal.aborted) this.report(error);
    }
  }

  private pause(ms: number): Promise<void> {
    if (this.isRung) return Promise.resolve();
    return new Promise((resolve) => {
      const timer = this.runtime.after(ms, resolve);
      this.wake = () => {
        timer.cancel();
        resolve();
      };
    });
  }

  /** Leases the due messages. Returns the time until the next poll, in ms. */
  private async look(): Promise<number> {
    const free = handledMessagesMax - this.inHand;
    if (free === 0) return queuePollMsMax;
    const rows: KeyEntry[] = [];
    for await (const row of this.client.scan({ prefix: messagesPrefix, limit: free })) rows.push(row);
    const nowMs = this.runtime.wallMs();
    const due = rows.filter(({ key }) => dueMsOf(key) <= nowMs);
    if (due.length === 0 && this.inHand === 0) this.reported.clear();
    const taken = (await Promise.all(due.map((row) => this.take(row)))).filter(Boolean);
    const next = rows[due.length];
    if (next !== undefined) return Math.min(queuePollMsMax, dueMsOf(next.key) - nowMs);
    if (rows.length < free) return queuePollMsMax;
    // More messages may be due. Back off if other listeners won them all or the writes failed.
    return taken.length > 0 ? 0 : queueRetryDelays.firstMs;
  }

  private async take(row: KeyEntry): Promise<boolean> {
    const message = Enqueue.decode(row.value);
    // An expired lease counts as a failed attempt.
    if (isInHand(message) && message.backoffSchedule.shift() === undefined) return this.giveUp(row, message);
    const value = encodeMessage(message, true);
    const place = await this.move(row, this.runtime.wallMs() + messageLeaseMs, value);
    if (place === null) return false;
    this.inHand++;
    void this.handle(place, message, value).finally(() => {
      this.inHand--;
      this.ring();
    });
    return true;
  }

  /** Never rejects. If a write fails, the message is redelivered when its lease expires. */
  private async handle(taken: Place, message: Enqueue, value: Buffer): Promise<void> {
    let place: Promise<Place | null> = Promise.resolve(taken);
    const renewal = this.runtime.every(messageLeaseMs / 3, () => {
      place = place.then((now) => now && this.move(now, this.runtime.wallMs() + messageLeaseMs, value));
    });
    let isHandled = true;
    try {
      await this.handler(codecs.v8.decode(Buffer.from(message.payload)));
    } catch (error) {
      const { message: reason, stack = '' } = toError(error);
      process.emitWarning(`a listener could not handle a message: ${reason}`, { detail: stack });
      isHandled = false;
    }
    renewal.cancel();
    const last = await place;
    if (last === null || this.over.aborted) return;
    const [pause, ...backoffSchedule] = message.backoffSchedule;
    if (isHandled) await this.write(last, []);
    else if (pause === undefined) await this.giveUp(last, message);
    else await this.move(last, this.runtime.wallMs() + pause, encodeMessage({ ...message, backoffSchedule }, false));
  }

  /** Changes the due time. Returns null if another listener holds the message or may hold it. */
  private async move(from: Place, dueMs: number, value: Buffer): Promise<Place | null> {
    const key = movedTo(from.key, dueMs);
    const revision = await this.write(from, [{ type: 'set', key, value }]);
    return revision === null ? null : { key, revision };
  }

  private async giveUp(place: Place, { payload, keysIfUndelivered }: Enqueue): Promise<boolean> {
    const entry = { type: 'set', tag: codecs.v8.tag, value: Buffer.from(payload) } as const;
    const entries = keysIfUndelivered.map((key) => ({ ...entry, key: Buffer.from(key) }));
    return (await this.write(place, entries)) !== null;
  }

  /** Deletes the message's row and applies `rest`, provided that the row is unchanged. */
  private async write({ key, revision }: Place, rest: readonly ClientMutation[]): Promise<number | null> {
    const stays = rest.some((mutation) => key.equals(Buffer.from(mutation.key)));
    const mutations = stays ? rest : [{ type: 'delete', key } as const, ...rest];
    try {
      const answer = await this.client.write({ checks: [{ key, revision }], mutations });
      this.reported.clear();
      return answer.ok ? answer.revision : null;
    } catch (error) {
      this.report(error);
      return null;
    }
  }
}
