import type { Readable } from 'node:stream';
import { type TimerHandle, within } from '../../base/runtime.js';
import { invalidArgument, SkerryError } from '../../client/errors.js';
import { Claims } from '../../client/recipes/queue/claims.js';
import { concurrencyMax } from '../../client/recipes/queue/limits.js';
import type { StoredMessage } from '../../client/recipes/queue/message_codec.js';
import { MessageLease } from '../../client/recipes/queue/message_lease.js';
import type { MessageRow } from '../../client/recipes/queue/message_row.js';
import { type Handling, type MessageRelay, QueueConsumer } from '../../client/recipes/queue/queue_consumer.js';
import type * as wire from '../../gen/skerry/gateway/v1/gateway.js';
import { toMapKey } from '../../model/encoded_key.js';
import { asBuffer } from '../../net/wire/generated_messages.js';
import type { GatewayCall } from './gateway_call.js';
import { claimedBytesMax, releaseWaitMs, streamOpenMs, unsentDeliveryBytesMax } from './limits.js';
import { authorizeConsumer, type GatewayConsumerSettings } from './queues.js';
import { decodeReceipt, encodeReceipt, type Receipt, toWireClaim } from './receipts.js';
import { outOfOrderError, readRequest, type Requested, untilAborted } from './request_reader.js';
import type { ResponseStream } from './response_stream.js';
import { checkElementCount } from './write_plan.js';

type Response = NonNullable<wire.ConsumeResponse['response']>;

/**
 * Runs the client's queue consumer for a caller at the other end of a stream.
 *
 *     claimed ─▶ sent ─┬─ accept ─▶ renewed and settled by receipt, at any store ─▶ finished
 *                      └─ renewed here ─▶ ack or fail                (without will_accept)
 *
 * When the stream ends, the messages whose handlers cannot have started are released. The others stay
 * claimed, because their caller may still be working. An open stream does not show that its caller is alive,
 * because a proxy may be answering the pings. Only requests do.
 */
export async function consume(call: GatewayCall, responses: ResponseStream, requests: Readable): Promise<void> {
  const first = await readRequest<wire.ConsumeRequest>(call, requests);
  if (first?.request.$case !== 'start') throw outOfOrderError('the first request must be start');
  const start = first.request.value;
  responses.startHeartbeats(start.heartbeatMs, { heartbeat: true });
  const settings = authorizeConsumer(call, await call.open(start.keyspace, streamOpenMs), start);
  const remote = new RemoteConsumer(call, responses, settings, start.willAccept);
  remote.inherit(first.unfinished);
  await responses.waitForMemory();

  remote.send({ $case: 'started', value: true });
  const done = remote.consumer.run();
  let silence: TimerHandle | undefined;
  const serveRequests = async (): Promise<never> => {
    for (;;) {
      silence?.cancel();
      silence = settings.runtime.after(settings.visibilityTimeoutMs, () => call.abort(silentError));
      const request = await readRequest<wire.ConsumeRequest>(call, requests);
      if (request === null) {
        // No further outcome can arrive, but those that have arrived are still recorded.
        remote.consumer.stop();
        return untilAborted(call);
      }
      remote.serve(request);
    }
  };
  try {
    await Promise.race([done, serveRequests()]);
  } finally {
    silence?.cancel();
    remote.close();
    await within(settings.runtime, releaseWaitMs, Promise.allSettled([done]));
  }
}

/** A message of this stream. The store keeps its value only until it is sent. */
interface OpenDelivery {
  receipt: Receipt;
  /** The receipt that the caller got, or an empty one. */
  readonly issued: Buffer;
  readonly lease: MessageLease;
  isSent: boolean;
  /** Stops the renewals, records the outcome if there is one, and frees the delivery's capacity. */
  end(record?: (receipt: Receipt) => Promise<void>): void;
}

/** Sends the claimed messages to the caller, and counts those that it has not finished. */
class RemoteConsumer implements MessageRelay<StoredMessage> {
  readonly consumer: QueueConsumer<StoredMessage>;
  readonly #call: GatewayCall;
  readonly #responses: ResponseStream;
  readonly #settings: GatewayConsumerSettings;
  readonly #claims: Claims;
  readonly #willAccept: boolean;
  /** The deliveries that the caller has neither accepted nor settled, by their ids. */
  readonly #unsettled = new Map<number, OpenDelivery>();
  /** For each receipt that the caller has accepted, the function that frees its capacity. */
  readonly #accepted = new Map<string, () => void>();
  #messages = 0;
  #claimedBytes = 0;
  #unsentBytes = 0;
  #lastId = 0;
  #sending = Promise.resolve();
  #isClosed = false;

  constructor(call: GatewayCall, responses: ResponseStream, settings: GatewayConsumerSettings, willAccept: boolean) {
    this.#call = call;
    this.#responses = responses;
    this.#settings = settings;
    this.#claims = new Claims(settings);
    this.#willAccept = willAccept;
    const warn = ({ message }: SkerryError): void => this.send({ $case: 'warning', value: message });
    this.consumer = new QueueConsumer({ ...settings, handle: this, warn });
  }

  /** Counts the messages that the caller has from earlier streams. @throws SkerryError INVALID_ARGUMENT */
  inherit(receipts: readonly Uint8Array[]): void {
    checkElementCount('unfinished', receipts.length, concurrencyMax);
    for (const receipt of receipts) {
      const key = toMapKey(asBuffer(receipt));
      if (!this.#accepted.has(key)) this.#accepted.set(key, this.#occupy(decodeReceipt(receipt).valueBytes));
    }
  }

  findCapacity(): { readonly messages: number; readonly bytes: number } {
    const bytes = Math.min(claimedBytesMax - this.#claimedBytes, unsentDeliveryBytesMax - this.#unsentBytes);
    return { messages: this.#settings.concurrency - this.#messages, bytes };
  }

  take(message: StoredMessage, row: MessageRow, dueMs: number, report: (error: unknown) => void): Handling {
    const { failures, value } = message;
    const receipt = { id: row.id, failures, dueMs, revision: row.revision, valueBytes: value.length };
    const deliveryId = ++this.#lastId;
    const { delivery, settled } = this.#open(deliveryId, receipt, report);
    if (this.#isClosed) this.#abandon(delivery);
    else this.#deliver(deliveryId, delivery, message);
    return { lease: delivery.lease, settled };
  }

  /** @throws SkerryError INVALID_ARGUMENT */
  serve({ request, finished }: Requested<wire.ConsumeRequest>): void {
    if (request.$case === 'start' || request.value === false) {
      throw outOfOrderError('only accept, ack, fail, confirm or stop can follow start');
    }
    if (request.$case === 'stop') this.consumer.stop();
    else if (request.$case === 'accept') this.#accept(request.value);
    else if (request.$case === 'ack') this.#remove(request.value).end((claim) => this.#claims.acknowledge(claim));
    else if (request.$case === 'fail') {
      const { deliveryId, error } = request.value;
      this.#remove(deliveryId).end((claim) => this.#claims.fail(claim, new Error(error)));
    }
    for (const receipt of finished) {
      const key = toMapKey(asBuffer(receipt));
      this.#accepted.get(key)?.();
      this.#accepted.delete(key);
    }
  }

  /** The responses are sent one at a time. Each delivery has at most two, so `concurrency` bounds the backlog. */
  send(response: Response, onSending?: () => void): void {
    this.#sending = this.#sending
      .then(async () => {
        if (this.#isClosed || this.#call.signal.aborted) return;
        onSending?.();
        await this.#responses.send({ response, heartbeat: false });
      })
      .catch((error: unknown) => this.#call.abort(error as SkerryError));
  }

  close(): void {
    this.#isClosed = true;
    this.consumer.stop();
    for (const delivery of this.#unsettled.values()) this.#abandon(delivery);
    for (const finish of this.#accepted.values()) finish();
  }

  #open(
    deliveryId: number,
    receipt: Receipt,
    report: (error: unknown) => void,
  ): { readonly delivery: OpenDelivery; readonly settled: Promise<void> } {
    const extend = async (): Promise<number | null> => {
      const claim = await this.#claims.renew(delivery.receipt);
      delivery.receipt = { ...delivery.receipt, ...claim };
      return claim?.dueMs ?? null;
    };
    const lease = new MessageLease(receipt.dueMs, { ...this.#settings, extend, report });
    const issued = this.#willAccept ? encodeReceipt(receipt) : Buffer.alloc(0);
    const delivery: OpenDelivery = { receipt, issued, lease, isSent: false, end: () => undefined };
    const settled = new Promise<void>((resolve) => {
      delivery.end = (record) => resolve(lease.end().then(() => record?.(delivery.receipt)));
    });
    this.#unsettled.set(deliveryId, delivery);
    if (!this.#willAccept) {
      lease.signal.addEventListener('abort', () => this.send({ $case: 'expired', value: deliveryId }));
    }
    return { delivery, settled: settled.finally(this.#occupy(receipt.valueBytes)) };
  }

  #deliver(deliveryId: number, delivery: OpenDelivery, message: StoredMessage): void {
    const { value, tag, failures, enqueuedAtMs, lastError } = message;
    const { id, valueBytes } = delivery.receipt;
    const envelope = { deliveryId, id: id.toString('hex'), attempt: failures + 1, receipt: delivery.issued };
    this.#unsentBytes += valueBytes;
    this.send({ $case: 'delivery', value: { ...envelope, value, tag, enqueuedAtMs, lastError } }, () => {
      delivery.isSent = true;
    });
    this.#responses.meter(valueBytes);
    this.#sending = this.#sending.then(() => {
      if (this.#unsentBytes >= unsentDeliveryBytesMax) this.consumer.wake();
      this.#unsentBytes -= valueBytes;
      this.#responses.meter(-valueBytes);
    });
  }

  #accept(deliveryId: number): void {
    if (!this.#willAccept) throw outOfOrderError('accept needs will_accept in start');
    const delivery = this.#remove(deliveryId);
    // Without renewals, the lease only tells the consumer when a suspect has expired.
    if (this.#settings.renew) void delivery.lease.end();
    this.#accepted.set(toMapKey(delivery.issued), () => delivery.end());
    this.send({ $case: 'accepted', value: { deliveryId, claim: toWireClaim(this.#settings, delivery.receipt) } });
  }

  #abandon(delivery: OpenDelivery): void {
    if (delivery.isSent && !this.#willAccept) delivery.end();
    else delivery.end((claim) => this.#claims.release(claim));
  }

  /** Counts a message, and returns the function that ends that. */
  #occupy(bytes: number): () => void {
    this.#messages++;
    this.#claimedBytes += bytes;
    return () => {
      this.#messages--;
      this.#claimedBytes -= bytes;
      this.consumer.wake();
    };
  }

  /** @throws SkerryError INVALID_ARGUMENT */
  #remove(deliveryId: number): OpenDelivery {
    const delivery = this.#unsettled.get(deliveryId);
    if (delivery === undefined) {
      const message = `${deliveryId} is not an unsettled delivery of this stream: accept or settle each delivery once`;
      throw invalidArgument('delivery_id', 'UNKNOWN_VALUE', message);
    }
    this.#unsettled.delete(deliveryId);
    return delivery;
  }
}

const silentError = new SkerryError(
  'DEADLINE_EXCEEDED',
  'the consumer has sent nothing for a visibility timeout: start it again, and send confirm regularly',
  { retryable: true, details: { reason: 'CONSUMER_SILENT' } },
);
