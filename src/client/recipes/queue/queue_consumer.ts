import { backoffMs } from '../../../base/backoff.js';
import { type Runtime, sleep, type TimerHandle } from '../../../base/runtime.js';
import type { DecodedRow } from '../../../net/wire/row_codec.js';
import { CallbackContext } from '../../core/callback_context.js';
import { closedError, SkerryError, type SkerryErrorCode } from '../../errors.js';
import type { ClientMutation } from '../../core/mutations.js';
import type { KeyspaceClient } from '../../core/keyspace_client.js';
import type { KeyChange } from '../../core/watch/watch_part.js';
import { ClaimSpread } from './claim_spread.js';
import { DeadLetterWriter } from './dead_letter_writer.js';
import {
  claimsMax,
  deadLetterRetryMs,
  messageBytesMax,
  ownHandlerWaitMs,
  pollIntervalMs,
  pollRetryDelays,
} from './limits.js';
import { expiredError, MessageLease } from './message_lease.js';
import { MessageReader } from './message_reader.js';
import { MessageRow } from './message_row.js';
import type { QueueLayout } from './queue_layout.js';

/** The stored form and the retry policy of a queue's messages. The native API and Deno KV each have one. */
export interface MessageFormat<M> {
  decode(value: Buffer): { readonly message: M; readonly isLeased: boolean };
  encode(message: M, isLeased: boolean): Buffer;
  /** Returns the message for the next attempt and the delay before it, or null if no attempts are left. */
  retry(message: M, error: unknown): { readonly message: M; readonly delayMs: number } | null;
  /** Returns the mutations that store a message whose last attempt has failed. */
  deadLetter(message: M, error: unknown, id: Buffer): ClientMutation[];
}

export interface ConsumerSettings<M> {
  readonly client: KeyspaceClient;
  readonly runtime: Runtime;
  readonly layout: QueueLayout;
  readonly format: MessageFormat<M>;
  readonly concurrency: number;
  readonly visibilityTimeoutMs: number;
  /** Whether leases are renewed while their handlers run. */
  readonly renew: boolean;
}

/** Handles a message. The attempt has failed if this rejects. */
type Handle<M> = (message: M, id: Buffer, signal: AbortSignal) => Promise<void>;

/** A claimed message. `settled` resolves when it no longer occupies the consumer. */
export interface Handling {
  readonly lease: MessageLease;
  readonly settled: Promise<void>;
}

/** Passes messages on to another process, and takes over their renewal and their outcome. */
export interface MessageRelay<M> {
  /** Returns how much may be claimed now. After that has grown, the relay must wake the consumer. */
  findCapacity(): { readonly messages: number; readonly bytes: number };
  take(message: M, row: MessageRow, dueMs: number, report: (error: unknown) => void): Handling;
}

export interface QueueConsumerOptions<M> extends ConsumerSettings<M> {
  readonly handle: Handle<M> | MessageRelay<M>;
  /** Receives a failure of the cluster that the consumer will retry, once per outage and error code. */
  warn(error: SkerryError): void;
}

/** Errors that no retry can fix. They stop the consumer. */
const fatalCodes: ReadonlySet<SkerryErrorCode> = new Set([
  'PERMISSION_DENIED',
  'UNAUTHENTICATED',
  'KEYSPACE_NOT_FOUND',
  'CLUSTER_MISMATCH',
  'UNREADABLE',
]);

/** The consumers whose handlers are running. */
const handlers = new CallbackContext<object>();

/**
 * Claims the due messages of a queue and passes them to a handler. Delivery is at least once.
 *
 *     due ──claim──▶ leased ──handled──▶ deleted
 *      ▲               │ └─▶ renewed while the handler runs
 *      └── backoff ◀───┤ failed
 *                      └─ no attempts left ─▶ dead letter
 *
 * Each arrow is one atomic write. If a process dies while it holds a message, the message becomes due when
 * the lease expires. That counts as a failed attempt, so a message that crashes every consumer is eventually
 * dead-lettered. A consumer handles only one such suspect at a time. The messages that were in flight beside
 * the culprit therefore lose one attempt, instead of crashing with it again in every attempt.
 *
 * All due times are cluster time, which the read before each decision has just confirmed.
 */
export class QueueConsumer<M> {
  readonly #options: QueueConsumerOptions<M>;
  readonly #spread: ClaimSpread;
  readonly #reader: MessageReader;
  readonly #deadLetters: DeadLetterWriter;
  /** The messages that are being handled, until their outcome is written. */
  readonly #deliveries = new Set<MessageLease>();
  /** The codes that were reported since the queue last worked. */
  readonly #reported = new Set<SkerryErrorCode>();
  /** Aborted when the consumer stops claiming messages, for any reason. */
  readonly #stopped = new AbortController();
  /** The delivery of a message whose earlier lease had expired, or `claiming` while one is being claimed. */
  #suspect: MessageLease | 'claiming' | null = null;
  /** The last key of a suspect that has to wait. Polls start after it, so that other messages are not held up. */
  #lastDeferredKey: Buffer | undefined;
  /** The functions that resolve the stop() of a handler, once only such handlers are left. */
  readonly #stoppingHandlers: (() => void)[] = [];
  #failure: { readonly error: unknown } | null = null;
  #isAborted = false;
  /** True if there may be work that the last poll has not seen. */
  #isWoken = false;
  /** True if the last poll tried to claim every due message. */
  #isDrained = false;
  /** The largest message of the last poll, from which the next one estimates how many to read. */
  #messageBytes = messageBytesMax;
  #watchRetry: TimerHandle | null = null;
  #interruptWait: () => void = () => undefined;
  #resumeNotifications: () => void = () => undefined;

  constructor(options: QueueConsumerOptions<M>) {
    this.#options = options;
    this.#spread = new ClaimSpread(options.runtime);
    this.#reader = new MessageReader(options.client, options.runtime, options.layout);
    this.#deadLetters = new DeadLetterWriter(options, (error) => this.#report(error));
  }

  /** Resolves after stop() or abort(). Rejects after an error that no retry can fix. */
  async run(): Promise<void> {
    const { runtime } = this.#options;
    void this.#followNotifications();
    for (let failures = 0; !this.#stopped.signal.aborted;) {
      this.#isWoken = false;
      try {
        const waitMs = await this.#poll();
        failures = 0;
        await this.#wait(waitMs);
        const jitterMs = this.#isDrained ? this.#spread.jitterMs() : 0;
        if (jitterMs > 0) await sleep(runtime, jitterMs);
      } catch (error) {
        this.#report(error);
        await this.#wait(backoffMs(failures++, pollRetryDelays, runtime.random()));
      }
    }
    let release: TimerHandle | null = null;
    while (this.#deliveries.size > 0 && !this.#isAborted && this.#failure === null) {
      this.#isWoken = false;
      if (this.#deliveries.size <= this.#stoppingHandlers.length) {
        release ??= runtime.after(ownHandlerWaitMs, () => {
          release = null;
          for (const resolve of this.#stoppingHandlers.splice(0)) resolve();
        });
      }
      await this.#wait(pollIntervalMs);
    }
    if (!this.#isAborted && this.#failure === null) await this.#deadLetters.finish();
    release?.cancel();
    if (this.#failure !== null) throw this.#failure.error;
  }

  /** Stops claiming messages. run() resolves when the running handlers have finished. */
  stop(): void {
    this.#stopped.abort();
    this.#watchRetry?.cancel();
    this.#resumeNotifications();
    this.wake();
  }

  isCalledByHandler(): boolean {
    return handlers.list().includes(this);
  }

  /** For a handler that has called stop(), and would otherwise wait for itself. */
  waitForOtherHandlers(): Promise<void> {
    return new Promise((resolve) => void this.#stoppingHandlers.push(resolve));
  }

  /** Stops without waiting. The messages that are being handled are redelivered when their leases expire. */
  abort(reason = closedError()): void {
    this.#isAborted = true;
    this.stop();
    for (const lease of this.#deliveries) lease.abort(reason);
  }

  /** Stops claiming messages, and makes run() reject. The running handlers continue. */
  fail(error: unknown): void {
    this.#failure ??= { error };
    this.stop();
  }

  /** Stops the consumer, or warns that it will retry. */
  #report(error: unknown): void {
    if (this.#isAborted) return;
    if (!(error instanceof SkerryError) || fatalCodes.has(error.code)) this.fail(error);
    else if (error.code === 'CLIENT_CLOSED') this.abort();
    else if (!this.#reported.has(error.code)) {
      this.#reported.add(error.code);
      this.#options.warn(error);
    }
  }

  /** Makes the consumer poll again. */
  wake(): void {
    this.#isWoken = true;
    this.#interruptWait();
  }

  #wait(ms: number): Promise<void> {
    if (this.#isWoken || ms <= 0) return Promise.resolve();
    return new Promise((resolve) => {
      const timer = this.#options.runtime.after(ms, resolve);
      this.#interruptWait = () => {
        timer.cancel();
        resolve();
      };
    });
  }

  /**
   * Watches the notification keys. A consumer with a backlog does not read the watch, so the store coalesces
   * the notifications instead of sending one for every message.
   */
  async #followNotifications(failures = 0): Promise<void> {
    const { client, layout, runtime } = this.#options;
    const { signal } = this.#stopped;
    const isStopped = (): boolean => signal.aborted;
    try {
      const notifications = client.watch({ prefix: layout.notificationPrefix }, { signal });
      for (let isFirst = true; ; isFirst = false) {
        const { done, value: changes } = await notifications.next();
        if (done === true || isStopped()) return;
        if (isFirst) this.#deletePermanentNotifications(changes);
        failures = 0;
        this.wake();
        await new Promise<void>((resolve) => (this.#resumeNotifications = resolve));
      }
    } catch (error) {
      if (!isStopped()) this.#report(error);
      if (isStopped()) return;
      // The consumer finds messages by polling until it watches again.
      const delayMs = backoffMs(failures, pollRetryDelays, runtime.random());
      this.#watchRetry = runtime.after(delayMs, () => void this.#followNotifications(failures + 1));
    }
  }

  /**
   * Releases up to 0.4.0 write notifications without a TTL. Deleting one is safe, because that wakes the
   * consumers too, and they also poll.
   */
  #deletePermanentNotifications(changes: readonly KeyChange[]): void {
    const { client, layout } = this.#options;
    const permanent = changes.filter((change) => change.type === 'set' && change.expiresAtMs === 0);
    if (layout.notificationTtlMs === 0 || permanent.length === 0) return;
    const mutations = permanent.map(({ key }) => ({ type: 'delete', key }) as const);
    client.write({ mutations }).catch((error: unknown) => this.#report(error));
  }

  /** Claims due messages for the free slots. Returns the time until the next poll, in milliseconds. */
  async #poll(): Promise<number> {
    const { client, layout } = this.#options;
    const { messages, bytes } = this.#findCapacity();
    const freeSlots = Math.min(messages, Math.ceil(bytes / this.#messageBytes), claimsMax);
    if (freeSlots <= 0) return pollIntervalMs;
    const limit = this.#spread.candidates(freeSlots);
    const after = this.#hasSuspect ? this.#lastDeferredKey : undefined;
    const keys = await this.#reader.listKeys(after, limit);
    const nowMs = client.clusterTimeMs();
    const due = keys.filter((key) => layout.readDueMs(key) <= nowMs);
    if (due.length > 0) await this.#claimAll(this.#spread.choose(due, freeSlots));
    else if (this.#deliveries.size === 0) this.#reported.clear();
    if (after === undefined && !this.#hasSuspect) this.#lastDeferredKey = undefined;
    this.#isDrained = due.length <= freeSlots && due.length < limit;
    if (!this.#isDrained) return 0;
    this.#resumeNotifications();
    const next = keys[due.length];
    const dueInMs = next === undefined ? Infinity : layout.readDueMs(next) - client.clusterTimeMs();
    return Math.min(this.#reader.pollIntervalMs, dueInMs);
  }

  #findCapacity(): ReturnType<MessageRelay<M>['findCapacity']> {
    const { handle, concurrency } = this.#options;
    if (typeof handle !== 'function') return handle.findCapacity();
    return { messages: concurrency - this.#deliveries.size, bytes: Infinity };
  }

  get #hasSuspect(): boolean {
    // A handler that hangs beyond its lease must not hold up the other suspects.
    return this.#suspect === 'claiming' || this.#suspect?.signal.aborted === false;
  }

  async #claimAll(keys: readonly Buffer[]): Promise<void> {
    const found = await this.#reader.read(keys);
    if (this.#stopped.signal.aborted) return;
    const sizes = found.map(({ row }) => row?.value.length ?? 0);
    this.#messageBytes = Math.max(1, ...sizes);
    let fitting = 0;
    let freeBytes = this.#findCapacity().bytes;
    while (freeBytes > 0 && fitting < found.length) {
      freeBytes -= sizes[fitting] ?? 0;
      fitting++;
    }
    if (fitting < keys.length) this.wake();
    const claims = await Promise.allSettled(found.slice(0, fitting).map(({ key, row }) => this.#claim(key, row)));
    let lost = 0;
    for (const claim of claims) {
      if (claim.status === 'rejected') throw claim.reason;
      if (!claim.value) lost++;
    }
    this.#spread.record(claims.length, lost);
    this.#reported.clear();
  }

  /** Returns false if another consumer was faster. */
  async #claim(key: Buffer, stored: DecodedRow | null): Promise<boolean> {
    if (stored === null) return false;
    const { client, layout, format } = this.#options;
    const row = new MessageRow(client, layout, key, stored.revision);
    const { message, isLeased } = format.decode(stored.value);
    if (!isLeased) return (await this.#lease(row, message)) !== null;
    // An expired lease is a failed attempt. The visibility timeout has served as its backoff.
    const next = format.retry(message, expiredError());
    if (next === null) {
      // A new lease keeps the message out of the next polls if its dead-letter queue is unavailable.
      if (!(await row.move(client.clusterTimeMs() + deadLetterRetryMs, stored.value))) return false;
      return this.#deadLetters.move(row, format.deadLetter(message, expiredError(), row.id));
    }
    if (this.#hasSuspect) {
      if (this.#lastDeferredKey?.compare(key) !== 1) this.#lastDeferredKey = key;
      return true;
    }
    this.#suspect = 'claiming';
    let lease: MessageLease | null = null;
    try {
      lease = await this.#lease(row, next.message);
      // The suspects that were deferred for this one need not wait.
      if (lease === null) this.wake();
      return lease !== null;
    } finally {
      this.#suspect = lease;
    }
  }

  /** Hides a message and starts its handler. Returns null if another consumer was faster. */
  async #lease(row: MessageRow, message: M): Promise<MessageLease | null> {
    const { client, format, visibilityTimeoutMs, handle } = this.#options;
    const value = format.encode(message, true);
    const dueMs = Math.floor(client.clusterTimeMs()) + visibilityTimeoutMs;
    if (!(await row.move(dueMs, value)) || this.#isAborted) return null;
    const report = (error: unknown): void => this.#report(error);
    const { lease, settled } =
      typeof handle === 'function'
        ? this.#handleHere(handle, message, row, value, dueMs)
        : handle.take(message, row, dueMs, report);
    this.#deliveries.add(lease);
    void settled.catch(report).finally(() => {
      this.#deliveries.delete(lease);
      if (this.#suspect === lease) this.#suspect = null;
      this.wake();
    });
    return lease;
  }

  #handleHere(handle: Handle<M>, message: M, row: MessageRow, value: Buffer, dueMs: number): Handling {
    const lease = new MessageLease(dueMs, {
      ...this.#options,
      extend: async (untilMs) => ((await row.move(untilMs, value)) ? untilMs : null),
      report: (error) => this.#report(error),
    });
    return { lease, settled: this.#deliver(handle, row, message, lease) };
  }

  /** If the outcome cannot be written, the message is redelivered when its lease expires. */
  async #deliver(handle: Handle<M>, row: MessageRow, message: M, lease: MessageLease): Promise<void> {
    const [outcome] = await Promise.allSettled([handlers.run(this, () => handle(message, row.id, lease.signal))]);
    await lease.end();
    if (this.#isAborted) return;
    if (outcome.status === 'fulfilled') await row.remove();
    else await recordFailure(this.#options, this.#deadLetters, row, message, outcome.reason);
  }
}

/** Schedules the next attempt, or stores a dead letter. Returns false if the row has changed. */
export function recordFailure<M>(
  { client, format }: ConsumerSettings<M>,
  deadLetters: DeadLetterWriter,
  row: MessageRow,
  message: M,
  error: unknown,
): Promise<boolean> {
  const next = format.retry(message, error);
  if (next === null) return deadLetters.move(row, format.deadLetter(message, error, row.id));
  return row.move(client.clusterTimeMs() + next.delayMs, format.encode(next.message, false));
}
