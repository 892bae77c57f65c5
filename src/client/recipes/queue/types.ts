import type { SkerryError } from '../../errors.js';
import type { Key } from '../../kv/key_codec.js';
import type { Duration } from '../../core/time_values.js';
import type { AbortOptions } from '../../core/arguments.js';

export interface EnqueueOptions {
  /** The time in milliseconds before the message can be delivered. Default: 0. */
  readonly delay?: Duration | undefined;
}

/** A message in a queue. Times are in milliseconds since the Unix epoch. */
export interface QueueMessage<T> {
  /** Unique, and the same in every delivery. Use it to recognize a message that was already handled. */
  readonly id: string;
  readonly value: T;
  /** The number of the current or next attempt, starting at 1. */
  readonly attempt: number;
  readonly enqueuedAt: number;
  /** The error message of the last failed attempt, or null. A dead letter keeps it. */
  readonly lastError: string | null;
}

/** A message as its handler receives it. */
export interface Delivery<T> extends QueueMessage<T> {
  /** Aborted when the visibility timeout has expired, the consumer is aborted or the client is closed. */
  readonly signal: AbortSignal;
}

/** A message as Queue.list() returns it. */
export interface ListedMessage<T> extends QueueMessage<T> {
  /** When the message can be delivered. For a leased message, this is the end of its visibility timeout. */
  readonly dueAt: number;
  /** Whether a consumer has claimed the message and has not yet recorded an outcome. */
  readonly isLeased: boolean;
  /** Present if the codec or the schema rejects the value. Reading `value` then throws this error. */
  readonly error?: SkerryError;
}

/** Returning acknowledges the message. Throwing or rejecting makes the attempt fail. */
export type MessageHandler<T> = (message: Delivery<T>) => unknown;

export interface ConsumeOptions {
  /** The number of messages that are handled at the same time. Default: 1. */
  readonly concurrency?: number | undefined;
  /** How long a message stays hidden after its consumer has died, in milliseconds. Default: 30 s. */
  readonly visibilityTimeout?: Duration | undefined;
  /**
   * Whether the visibility timeout is extended while the handler runs. With false, a message is redelivered
   * if its handler takes longer. Default: true.
   */
  readonly renew?: boolean | undefined;
  /** The number of attempts before a message is dead-lettered. Default: 10. */
  readonly maxAttempts?: number | undefined;
  /**
   * The delay in milliseconds after each failed attempt. The last one repeats. By default the delay doubles
   * from 1 s up to 5 minutes, with jitter.
   */
  readonly backoff?: readonly Duration[] | undefined;
  /**
   * The name of the queue that receives a message after its last attempt, or null to discard such messages.
   * Default: the queue's `deadLetters`.
   */
  readonly deadLetter?: Key | null | undefined;
  /**
   * Receives the error of each failed attempt with the message's id, and the SkerryErrors that the consumer
   * retries without one. By default these become process warnings. If it throws, the consumer stops.
   */
  readonly onError?: ((error: unknown, messageId?: string) => void) | undefined;
  /**
   * Stops the consumer without waiting for its handlers, and resolves `done`. Their signals are aborted, and their
   * messages are redelivered after the visibility timeout.
   */
  readonly signal?: AbortSignal | undefined;
}

/** A running consumer of a queue. */
export interface Consumer extends AsyncDisposable {
  /**
   * Resolves when the consumer has stopped. It rejects after an error that no retry can fix, such as
   * PERMISSION_DENIED or KEYSPACE_NOT_FOUND.
   */
  readonly done: Promise<void>;
  /**
   * Stops claiming messages, and waits for the running handlers. If a handler calls it, it waits for the
   * other handlers, and at most five more seconds for that one. If `signal` fires first, the consumer is aborted
   * as by the signal of consume(), and the call rejects with ABORTED.
   */
  stop(options: AbortOptions | undefined): Promise<void>;
  // Unlike an optional parameter, this overload fits the type of any event listener.
  stop(): Promise<void>;
}
