import { toError } from '../../../base/thrown.js';
import {
  type AbortOptions,
  checkOptionNames,
  isPlainObject,
  noOptions,
  type OperationOptions,
  readOptionNames,
  type ReadOptions,
  validateDuration,
  validatePositiveInteger,
  validateSignal,
  writeOptionNames,
} from '../../core/arguments.js';
import { rejectGenerator } from '../../core/callbacks.js';
import { guardWrite, outsideCallbacks } from '../../core/nested_writes.js';
import { abortedError, closedError, hasErrorCode, invalidArgument, SkerryError } from '../../errors.js';
import type { Scope } from '../../kv/entry.js';
import { copyKey, type Key, KeyCodec, type KeyPart, toParts } from '../../kv/key_codec.js';
import * as limits from './limits.js';
import { removeMessages, validateIds } from './message_changes.js';
import { decodeMessage, encodeMessage, type StoredMessage, writeEnqueuedAt } from './message_codec.js';
import { type ConsumerSettings, QueueConsumer } from './queue_consumer.js';
import { newMessageId, type PendingMessage, QueueLayout, type QueueMutation } from './queue_layout.js';
import { messagesTag, notificationsTag } from './queue_names.js';
import { validateBackoff, validateDelay, withRetryPolicy } from './retry_policy.js';
import type { ConsumeOptions, Consumer, EnqueueOptions, ListedMessage, MessageHandler, QueueMessage } from './types.js';
import { sendWrite } from '../../kv/leased_write.js';
import { onAbort, unlessAborted } from '../../core/abort_signals.js';
import { CallAbort } from '../../core/call_abort.js';

const delayOptionNames: ReadonlySet<string> = new Set(['delay']);
const enqueueOptionNames: ReadonlySet<string> = new Set([...delayOptionNames, ...writeOptionNames]);
const moveOptionNames: ReadonlySet<string> = new Set(['ids', ...writeOptionNames]);
const listOptionNames: ReadonlySet<string> = new Set(['limit', ...readOptionNames]);
const consumeOptionNames: ReadonlySet<string> = new Set([
  'concurrency',
  'visibilityTimeout',
  'renew',
  'maxAttempts',
  'backoff',
  'deadLetter',
  'onError',
  'signal',
]);
const stopOptionNames: ReadonlySet<string> = new Set(['signal']);

/**
 * A durable queue with at-least-once delivery. It needs no setup, and its messages are not visible as
 * entries. Messages are encoded and validated like the values of the Kv that returned the queue. See
 * docs/queues.md.
 */
export class Queue<T = unknown, In = never> {
  /** The name, relative to the subspace of the queue. */
  readonly name: readonly KeyPart[];
  readonly #scope: Scope;
  readonly #prefix: Buffer;
  readonly #layout: QueueLayout;

  /** Use Kv.queue(). */
  constructor(scope: Scope, name: Key) {
    this.#prefix = scope.keys.queuePrefix(name);
    this.name = toParts(copyKey(name));
    this.#scope = scope;
    this.#layout = new QueueLayout(
      Buffer.concat([this.#prefix, messagesTag]),
      Buffer.concat([this.#prefix, notificationsTag]),
      limits.notificationKeysMax,
      limits.notificationTtlMs,
    );
  }

  /** The default destination of messages that have no attempts left. Its name is `[...name, 'dead']`. */
  get deadLetters(): Queue<T> {
    return new Queue(this.#scope, [...this.name, 'dead']);
  }

  /** Adds a message, and resolves with its id once it is durable on a majority of the replicas. */
  enqueue(value: T | In, options: EnqueueOptions & OperationOptions = noOptions): Promise<string> {
    return guardWrite(this.#scope.client, async () => {
      checkOptionNames(options, enqueueOptionNames);
      const { delay, ...call } = options;
      const id = newMessageId();
      const messages = [this.prepareMessage(value, { delay }, id)];
      await sendWrite(this.#scope, { checks: [], mutations: [], messages, leased: new Map(), report: false }, call);
      return id.toString('hex');
    });
  }

  /** @internal Validates and encodes a message, without sending anything. */
  prepareMessage(value: T | In, options: EnqueueOptions = noOptions, id = newMessageId()): PendingMessage {
    checkOptionNames(options, delayOptionNames);
    const delayMs = validateDelay(options.delay ?? 0, 'delay');
    if (value === null || value === undefined) {
      throw invalidArgument('value', 'VALUE_MISSING', `a message must not be ${String(value)}`);
    }
    const stored = this.#scope.values.encode(value);
    if (stored.value.length > limits.messageBytesMax) {
      const problem = `the message has ${stored.value.length} bytes, and at most ${limits.messageBytesMax} are allowed`;
      throw invalidArgument('value', 'VALUE_TOO_LARGE', `${problem}: store the data in an entry and enqueue its key`);
    }
    // This copies the value, which the caller may change before the message is sent.
    const message = encodeMessage({ ...stored, failures: 0, enqueuedAtMs: 0, lastError: '' }, false);
    let mutations: QueueMutation[] | undefined;
    return () => {
      if (mutations !== undefined) return mutations;
      const nowMs = this.#scope.client.clusterTimeMs();
      writeEnqueuedAt(message, nowMs);
      return (mutations = this.#layout.enqueue(id, nowMs + delayMs, message));
    };
  }

  /**
   * Handles messages until the consumer is stopped or the client is closed. All consumers of a queue share
   * its messages. A message is delivered again if its handler throws or its process dies.
   */
  consume(handler: MessageHandler<T>, options: ConsumeOptions = noOptions): Consumer {
    checkOptionNames(options, consumeOptionNames);
    const { consumers } = this.#scope;
    const { onError = warn } = options;
    const callersSignal = validateSignal(options.signal);
    for (const [field, provided] of Object.entries({ handler, onError })) {
      if (typeof provided !== 'function') throw invalidArgument(field, 'WRONG_TYPE', `${field} must be a function`);
      rejectGenerator(provided, field);
    }
    const notify = (error: unknown, messageId?: string): void => {
      try {
        // An asynchronous onError fails by rejecting.
        Promise.resolve((onError as (...args: unknown[]) => unknown)(error, messageId)).catch((thrown: unknown) =>
          consumer.fail(thrown),
        );
      } catch (thrown) {
        consumer.fail(thrown);
      }
    };
    const consumer = new QueueConsumer<StoredMessage>({
      ...this.toConsumerSettings(options),
      handle: async (stored, id, signal) => {
        try {
          const value = this.#scope.values.decode(stored) as T;
          rejectGenerator(await handler({ ...toEnvelope(stored, id), value, signal }), 'handler');
        } catch (error) {
          notify(error, id.toString('hex'));
          throw error;
        }
      },
      warn: notify,
    });
    if (this.#scope.leases.isClosed) throw closedError(this.#scope.leases.failure?.message);
    const entry = {
      abort: () => consumer.abort(),
      fail: (error: unknown) => {
        // The loss of an embedded database must not end its process, so `done` need not have a handler.
        done.catch(() => undefined);
        consumer.fail(error);
        if (options.onError === undefined) emitWarning('a queue consumer has stopped', error);
        else notify(error);
      },
    };
    consumers.add(entry);
    const aborted = new AbortController();
    const abort = (reason: unknown): void => {
      consumer.abort(abortedError(reason));
      aborted.abort();
    };
    const detach = onAbort(callersSignal, abort);
    // An aborted consumer does not wait for a poll that is in flight.
    const done = unlessAborted(
      outsideCallbacks(() => consumer.run()),
      aborted.signal,
    )
      .then(() => undefined)
      .finally(() => {
        detach();
        consumers.delete(entry);
      });
    const beginStop = (): Promise<void> => {
      consumer.stop();
      return consumer.isCalledByHandler() ? Promise.race([done, consumer.waitForOtherHandlers()]) : done;
    };
    const stopOrAbort = async (given: AbortOptions): Promise<void> => {
      checkOptionNames(given, stopOptionNames);
      const wait = new CallAbort(given.signal);
      const ended = beginStop();
      await wait.run(() => ended).finally(onAbort(given.signal, abort));
    };
    // As an event listener, stop() receives an event or the name of a signal.
    const stop = (argument?: unknown): Promise<void> => (isPlainObject(argument) ? stopOrAbort(argument) : beginStop());
    return { done, stop, [Symbol.asyncDispose]: stop };
  }

  /** @internal Validates the options of a consumer, and fills in their defaults. */
  toConsumerSettings(options: ConsumeOptions): ConsumerSettings<StoredMessage> {
    const { client, runtime } = this.#scope;
    const { concurrency = 1, visibilityTimeout = limits.visibilityTimeoutMsDefault, renew = true } = options;
    const { maxAttempts = limits.attemptsDefault, backoff } = options;
    const policy = {
      maxAttempts: validatePositiveInteger(maxAttempts, 'maxAttempts', limits.attemptsMax),
      backoff: backoff === undefined ? undefined : validateBackoff(backoff),
      deadLetters: this.#deadLetterLayout(options.deadLetter),
    };
    const { visibilityTimeoutMsMin, visibilityTimeoutMsMax } = limits;
    return {
      client,
      runtime,
      layout: this.#layout,
      format: withRetryPolicy(policy, client),
      concurrency: validatePositiveInteger(concurrency, 'concurrency', limits.concurrencyMax),
      visibilityTimeoutMs: validateDuration(
        visibilityTimeout,
        'visibilityTimeout',
        visibilityTimeoutMsMin,
        visibilityTimeoutMsMax,
      ),
      renew,
    };
  }

  /** Counts the messages, including those that are delayed or being handled. */
  async count(options: ReadOptions = noOptions): Promise<number> {
    checkOptionNames(options, readOptionNames);
    return this.#scope.client.count({ ...options, prefix: this.#layout.messagePrefix });
  }

  /**
   * Lists the messages in the order of their due times, without claiming them. A message whose value cannot
   * be decoded is listed with an `error`, and reading its `value` throws that error.
   */
  async *list(
    options: ReadOptions & { readonly limit?: number | undefined } = noOptions,
  ): AsyncGenerator<ListedMessage<T>, void, undefined> {
    for await (const { listed, stored } of this.listStored(options)) yield this.#withValue(listed, stored);
  }

  /** @internal Like list(), but leaves the values encoded. */
  async *listStored(
    options: ReadOptions & { readonly limit?: number | undefined },
  ): AsyncGenerator<{ listed: Omit<ListedMessage<T>, 'value'>; stored: StoredMessage }, void, undefined> {
    checkOptionNames(options, listOptionNames);
    const layout = this.#layout;
    for await (const { key, value } of this.#scope.client.scan({ ...options, prefix: layout.messagePrefix })) {
      const { message, isLeased } = decodeMessage(value);
      const listed = { ...toEnvelope(message, layout.readId(key)), dueAt: layout.readDueMs(key), isLeased };
      yield { listed, stored: message };
    }
  }

  /** Deletes the messages with these ids, except those that are being handled. Resolves with their number. */
  delete(ids: readonly string[], options: OperationOptions = noOptions): Promise<number> {
    return guardWrite(this.#scope.client, async () => {
      checkOptionNames(options, writeOptionNames);
      return removeMessages(this.#scope.client, this.#layout, validateIds(ids), options, () => []);
    });
  }

  /**
   * Moves all messages, or those with `ids`, to a queue, where each is due at once and has all its attempts. It
   * skips those that are being handled, and resolves with the number of the others.
   */
  moveTo(
    target: Queue<T, unknown> | Queue<T>,
    options: OperationOptions & { readonly ids?: readonly string[] } = noOptions,
  ): Promise<number> {
    const { client } = this.#scope;
    return guardWrite(client, async () => {
      checkOptionNames(options, moveOptionNames);
      if (!(target instanceof Queue) || target.#scope.client !== client) {
        throw invalidArgument('target', 'WRONG_TYPE', 'target must be a queue of the same connection');
      }
      const { ids, ...call } = options;
      return removeMessages(client, this.#layout, 'ids' in options ? validateIds(ids) : null, call, (id, message) =>
        target.#layout.enqueue(id, client.clusterTimeMs(), encodeMessage({ ...message, failures: 0 }, false)),
      );
    });
  }

  /** Deletes all messages and everything else that the queue stores, except for its dead letters. */
  clear(options?: OperationOptions): Promise<void> {
    return guardWrite(this.#scope.client, async () => {
      const { messagePrefix, notificationPrefix } = this.#layout;
      for (const prefix of [messagePrefix, notificationPrefix])
        await this.#scope.client.deleteRange({ prefix }, options);
    });
  }

  #deadLetterLayout(name: Key | null | undefined): QueueLayout | null {
    if (name === null) return null;
    const queue = name === undefined ? this.deadLetters : new Queue(this.#scope, name);
    if (!queue.#prefix.equals(this.#prefix)) return queue.#layout;
    throw invalidArgument('deadLetter', 'SAME_QUEUE', 'deadLetter must name another queue');
  }

  #withValue(listed: Omit<ListedMessage<T>, 'value'>, stored: StoredMessage): ListedMessage<T> {
    try {
      return { ...listed, value: this.#scope.values.decode(stored) as T };
    } catch (cause) {
      if (!hasErrorCode(cause, 'UNREADABLE')) throw cause;
      const message = `cannot read the message ${listed.id}: ${cause.message}`;
      const error = new SkerryError(cause.code, message, { cause, details: { ...cause.details, id: listed.id } });
      // The property is not enumerable, so that the message can still be printed and serialized.
      const get = (): never => {
        throw error;
      };
      return Object.defineProperty({ ...listed, error }, 'value', { get }) as ListedMessage<T>;
    }
  }
}

function toEnvelope(stored: StoredMessage, id: Buffer): Omit<QueueMessage<never>, 'value'> {
  return {
    id: id.toString('hex'),
    attempt: stored.failures + 1,
    enqueuedAt: stored.enqueuedAtMs,
    lastError: stored.lastError === '' ? null : stored.lastError,
  };
}

/** Whether a key is a notification key of some queue. Its last byte is the number of the notification. */
export function isNotificationKey(key: Buffer): boolean {
  return key.subarray(-2, -1).equals(notificationsTag) && KeyCodec.isQueuePrefix(key.subarray(0, -2));
}

/** Validates and encodes a message. A queue that is given by name belongs to `scope`. */
export function prepareMessage(
  scope: Scope,
  queue: Key | Queue,
  value: unknown,
  options?: EnqueueOptions,
): PendingMessage {
  const target = queue instanceof Queue ? queue : new Queue(scope, queue);
  return target.prepareMessage(value, options);
}

function warn(error: unknown, messageId?: string): void {
  const subject =
    messageId === undefined
      ? 'a queue consumer has failed and will retry'
      : `the handler of message ${messageId} has failed`;
  emitWarning(subject, error);
}

function emitWarning(subject: string, error: unknown): void {
  const { message, stack = '' } = toError(error);
  process.emitWarning(`${subject}: ${message}`, { detail: stack });
}
