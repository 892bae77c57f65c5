import type { Readable } from 'node:stream';
import type { TimerHandle } from '../../base/runtime.js';
import { errorMessage } from '../../base/thrown.js';
import { invalidArgument, SkerryError } from '../../client/errors.js';
import type { Scope } from '../../client/kv/entry.js';
import { visibilityTimeoutMsDefault } from '../../client/recipes/queue/limits.js';
import type { ConsumeOptions, Delivery } from '../../client/recipes/queue/types.js';
import type * as wire from '../../gen/skerry/gateway/v1/gateway.js';
import type { GatewayCall } from './gateway_call.js';
import { backoffStepsMax, streamOpenMs } from './limits.js';
import { openQueue, type StoredPayload } from './queues.js';
import { outOfOrderError, readRequest, untilAborted } from './request_reader.js';
import type { ResponseStream } from './response_stream.js';
import { checkElementCount, decodeName } from './write_plan.js';

type Response = NonNullable<wire.ConsumeResponse['response']>;

/**
 * Runs the client's queue consumer with a handler that is at the other end of a stream.
 *
 * The caller of a stream that has ended may still be working, so its messages are left to expire. An open
 * stream does not show that its caller is alive, because a proxy may be answering the pings. Only requests
 * do.
 */
export async function consume(call: GatewayCall, responses: ResponseStream, requests: Readable): Promise<void> {
  const first = (await readRequest<wire.ConsumeRequest>(call, requests))?.request;
  if (first?.$case !== 'start') throw outOfOrderError('the first request must be start');
  const start = first.value;
  responses.startHeartbeats(start.heartbeatMs, { heartbeat: true });
  // The set has only this stream's consumer.
  const scope: Scope = { ...(await call.open(start.keyspace, streamOpenMs)), consumers: new Set() };
  const queue = openQueue(scope, decodeName(start.queue, 'queue'));
  const options = toConsumeOptions(start);
  const deadLetter = options.deadLetter === undefined ? queue.deadLetters.name : options.deadLetter;
  const written = deadLetter === null ? [queue.name] : [queue.name, deadLetter];
  call.require({ of: 'keys', grant: 'write', keys: written.map((name) => scope.keys.queuePrefix(name)) });
  call.require({ of: 'keys', grant: 'read', keys: [scope.keys.queuePrefix(queue.name)] });
  await responses.waitForMemory();

  const handler = new RemoteHandler(call, responses);
  const consumer = queue.consume((delivery) => handler.handle(delivery), {
    ...options,
    onError: (error, messageId) => {
      if (messageId === undefined) handler.send({ $case: 'warning', value: errorMessage(error) });
    },
  });
  handler.send({ $case: 'started', value: true });
  let silence: TimerHandle | undefined;
  const serveRequests = async (): Promise<never> => {
    for (;;) {
      silence?.cancel();
      silence = scope.runtime.after(options.visibilityTimeout, () => call.abort(silentError));
      const request = (await readRequest<wire.ConsumeRequest>(call, requests))?.request;
      if (request === undefined) {
        // No further outcome can arrive, but those that have arrived are still recorded.
        void Promise.allSettled([consumer.stop()]);
        return untilAborted(call);
      }
      if (request.$case === 'start' || request.value === false) {
        throw outOfOrderError('only ack, fail, confirm or stop can follow start');
      }
      if (request.$case === 'ack') handler.settle(request.value, null);
      else if (request.$case === 'fail') handler.settle(request.value.deliveryId, new Error(request.value.error));
      // `done` reports the failure.
      else if (request.$case === 'stop') void Promise.allSettled([consumer.stop()]);
    }
  };
  try {
    await Promise.race([consumer.done, serveRequests()]);
  } finally {
    silence?.cancel();
    for (const running of scope.consumers) running.abort();
    handler.close();
  }
}

/** Sends deliveries to the caller, and completes each when the caller settles it. */
class RemoteHandler {
  readonly #call: GatewayCall;
  readonly #responses: ResponseStream;
  readonly #unsettled = new Map<number, (failure: Error | null) => void>();
  #lastId = 0;
  #sending = Promise.resolve();
  #isClosed = false;

  constructor(call: GatewayCall, responses: ResponseStream) {
    this.#call = call;
    this.#responses = responses;
  }

  async handle({ id, value: stored, attempt, enqueuedAt, lastError, signal }: Delivery<StoredPayload>): Promise<void> {
    const deliveryId = ++this.#lastId;
    const settled = new Promise<Error | null>((resolve) => this.#unsettled.set(deliveryId, resolve));
    const expire = (): void => this.send({ $case: 'expired', value: deliveryId });
    signal.addEventListener('abort', expire);
    // The consumer keeps the message, and a copy with which it renews the claim.
    const heldBytes = 2 * stored.value.length;
    this.#responses.meter(heldBytes);
    const delivery = { ...stored, deliveryId, id, attempt, enqueuedAtMs: enqueuedAt, lastError: lastError ?? '' };
    this.send({ $case: 'delivery', value: delivery });
    const failure = await settled;
    signal.removeEventListener('abort', expire);
    this.#responses.meter(-heldBytes);
    if (failure !== null) throw failure;
  }

  /** @throws SkerryError INVALID_ARGUMENT */
  settle(deliveryId: number, failure: Error | null): void {
    const resolve = this.#unsettled.get(deliveryId);
    if (resolve === undefined) {
      const message = `${deliveryId} is not an unsettled delivery of this stream: settle each delivery once`;
      throw invalidArgument('delivery_id', 'UNKNOWN_VALUE', message);
    }
    this.#unsettled.delete(deliveryId);
    resolve(failure);
  }

  /**
   * The responses are sent one at a time. Each delivery has at most two, so `concurrency` bounds the backlog.
   */
  send(response: Response): void {
    this.#sending = this.#sending
      .then(() => (this.#isClosed ? undefined : this.#responses.send({ response, heartbeat: false })))
      .catch((error: unknown) => this.#call.abort(error as SkerryError));
  }

  /** The consumer must have been aborted, so that it records no outcome for the unsettled deliveries. */
  close(): void {
    this.#isClosed = true;
    for (const deliveryId of this.#unsettled.keys()) this.settle(deliveryId, new Error('the stream has ended'));
  }
}

function toConsumeOptions(start: wire.StartConsumer): ConsumeOptions & { readonly visibilityTimeout: number } {
  const { concurrency, visibilityTimeoutMs, maxAttempts, backoffMs, deadLetterQueue, discardDeadLetters } = start;
  checkElementCount('backoff_ms', backoffMs.length, backoffStepsMax);
  const named = deadLetterQueue.length === 0 ? undefined : decodeName(deadLetterQueue, 'dead_letter_queue');
  if (discardDeadLetters && named !== undefined) {
    const message = 'set either dead_letter_queue or discard_dead_letters';
    throw invalidArgument('dead_letter_queue', 'CONTRADICTORY', message);
  }
  return {
    concurrency: concurrency === 0 ? undefined : concurrency,
    visibilityTimeout: visibilityTimeoutMs === 0 ? visibilityTimeoutMsDefault : visibilityTimeoutMs,
    renew: !start.noRenew,
    maxAttempts: maxAttempts === 0 ? undefined : maxAttempts,
    backoff: backoffMs.length === 0 ? undefined : backoffMs,
    deadLetter: discardDeadLetters ? null : named,
  };
}

const silentError = new SkerryError(
  'DEADLINE_EXCEEDED',
  'the consumer has sent nothing for a visibility timeout: start it again, and send confirm regularly',
  { retryable: true, details: { reason: 'CONSUMER_SILENT' } },
);
