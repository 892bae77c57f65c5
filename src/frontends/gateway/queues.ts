import type { Scope } from '../../client/kv/entry.js';
import { codecs } from '../../client/kv/codecs.js';
import { invalidArgument } from '../../client/errors.js';
import type { Key } from '../../client/kv/key_codec.js';
import { ValueCodec } from '../../client/kv/value_codec.js';
import type { StoredMessage } from '../../client/recipes/queue/message_codec.js';
import { Queue } from '../../client/recipes/queue/queue.js';
import type { ConsumerSettings } from '../../client/recipes/queue/queue_consumer.js';
import { newMessageId, type QueueMutation } from '../../client/recipes/queue/queue_layout.js';
import type { ConsumeOptions } from '../../client/recipes/queue/types.js';
import type * as wire from '../../gen/skerry/gateway/v1/gateway.js';
import { asBuffer } from '../../net/wire/generated_messages.js';
import type { GatewayCall } from './gateway_call.js';
import { enqueueOnce } from './idempotency.js';
import { backoffStepsMax, requestWritesMax, tagMax } from './limits.js';
import { checkElementCount, decodeName } from './write_plan.js';

export type GatewayConsumerSettings = ConsumerSettings<StoredMessage>;

interface StoredPayload {
  readonly tag: number;
  readonly value: Buffer;
}

/** Leaves values in their stored form, because only the callers know their codecs. */
class StoredValues extends ValueCodec {
  override encode(value: unknown): StoredPayload {
    return value as StoredPayload;
  }

  override decode({ tag, value }: StoredPayload): StoredPayload {
    return { tag, value };
  }
}

const values = new StoredValues(codecs.bytes, null);

/** Returns a queue of the client whose messages are neither encoded nor decoded. */
function openQueue(scope: Scope, name: Key): Queue<StoredPayload> {
  return new Queue({ ...scope, values }, name);
}

/** @throws SkerryError INVALID_ARGUMENT */
export function toEnqueueMutations(scope: Scope, message: wire.NewMessage, id = newMessageId()): QueueMutation[] {
  const { queue, tag, value, delayMs } = message;
  if (tag > tagMax) throw invalidArgument('tag', 'OUT_OF_RANGE', `tag must be from 0 to ${tagMax}`);
  const stored = { tag, value: asBuffer(value) };
  return openQueue(scope, decodeName(queue, 'queue')).prepareMessage(stored, { delay: delayMs }, id)();
}

/** Validates the settings of a consumer, and requires the grants on its queues. @throws SkerryError */
export function authorizeConsumer(call: GatewayCall, scope: Scope, start: wire.StartConsumer): GatewayConsumerSettings {
  const queue = openQueue(scope, decodeName(start.queue, 'queue'));
  const options = toConsumeOptions(start);
  const deadLetter = options.deadLetter === undefined ? queue.deadLetters.name : options.deadLetter;
  const written = deadLetter === null ? [queue.name] : [queue.name, deadLetter];
  call.require({ of: 'keys', grant: 'write', keys: written.map((name) => scope.keys.queuePrefix(name)) });
  call.require({ of: 'keys', grant: 'read', keys: [scope.keys.queuePrefix(queue.name)] });
  return queue.toConsumerSettings(options);
}

function toConsumeOptions(start: wire.StartConsumer): ConsumeOptions {
  const { concurrency, visibilityTimeoutMs, maxAttempts, backoffMs, deadLetterQueue, discardDeadLetters } = start;
  checkElementCount('backoff_ms', backoffMs.length, backoffStepsMax);
  const named = deadLetterQueue.length === 0 ? undefined : decodeName(deadLetterQueue, 'dead_letter_queue');
  if (discardDeadLetters && named !== undefined) {
    const message = 'set either dead_letter_queue or discard_dead_letters';
    throw invalidArgument('dead_letter_queue', 'CONTRADICTORY', message);
  }
  return {
    concurrency: concurrency === 0 ? undefined : concurrency,
    visibilityTimeout: visibilityTimeoutMs === 0 ? undefined : visibilityTimeoutMs,
    renew: !start.noRenew,
    maxAttempts: maxAttempts === 0 ? undefined : maxAttempts,
    backoff: backoffMs.length === 0 ? undefined : backoffMs,
    deadLetter: discardDeadLetters ? null : named,
  };
}

export async function enqueue(call: GatewayCall, request: wire.EnqueueRequest): Promise<wire.EnqueueResponse> {
  const scope = await call.open(request.keyspace);
  checkElementCount('messages', request.messages.length, requestWritesMax);
  if (request.messages.length === 0) throw invalidArgument('messages', 'BATCH_EMPTY', 'enqueue needs a message');
  const identified = request.messages.map((message) => ({ message, id: newMessageId() }));
  const mutations = identified.flatMap(({ message, id }) => toEnqueueMutations(scope, message, id));
  call.require({ of: 'keys', grant: 'write', keys: mutations.map(({ key }) => key) });
  const response = { ids: identified.map(({ id }) => id.toString('hex')) };
  if (request.idempotencyKey !== '') return enqueueOnce(call, scope.client, request, mutations, response);
  await scope.client.write({ mutations }, call.operationOptions());
  return response;
}

export async function countMessages(
  call: GatewayCall,
  request: wire.CountMessagesRequest,
): Promise<wire.CountMessagesResponse> {
  const scope = await call.open(request.keyspace);
  const name = decodeName(request.queue, 'queue');
  call.require({ of: 'keys', grant: 'read', keys: [scope.keys.queuePrefix(name)] });
  return { count: await openQueue(scope, name).count(call.pagedOptions()) };
}
