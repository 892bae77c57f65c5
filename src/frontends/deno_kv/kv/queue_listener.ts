import type { Runtime } from '../../../base/runtime.js';
import { toError } from '../../../base/thrown.js';
import type { KeyspaceClient } from '../../../client/core/keyspace_client.js';
import { codecs } from '../../../client/index.js';
import { QueueConsumer } from '../../../client/recipes/queue/queue_consumer.js';
import type { Enqueue } from '../../../gen/skerry/deno/v1/kv_connect.js';
import { denoMessageFormat, denoQueueLayout } from '../data/queue_rows.js';
import { handledMessagesMax, messageLeaseMs } from '../limits.js';

/** Creates a consumer of the database's queue with the behaviour of Deno's listenQueue(). */
export function createQueueListener(
  client: KeyspaceClient,
  runtime: Runtime,
  handler: (value: unknown) => Promise<void> | void,
): QueueConsumer<Enqueue> {
  return new QueueConsumer({
    client,
    runtime,
    layout: denoQueueLayout,
    format: denoMessageFormat,
    concurrency: handledMessagesMax,
    visibilityTimeoutMs: messageLeaseMs,
    renew: true,
    handle: async ({ payload }) => {
      try {
        await handler(codecs.v8.decode(Buffer.from(payload)));
      } catch (error) {
        const { message, stack = '' } = toError(error);
        process.emitWarning(`a listener could not handle a message: ${message}`, { detail: stack });
        throw error;
      }
    },
    warn: ({ message, code }) =>
      process.emitWarning(`a queue listener has failed and will retry: ${message}`, { code }),
  });
}
