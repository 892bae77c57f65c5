import type { OperationOptions } from '../../core/arguments.js';
import { forEachBounded } from '../../core/bounded.js';
import type { KeyspaceClient } from '../../core/keyspace_client.js';
import type { ClientMutation } from '../../core/mutations.js';
import type { KeyEntry } from '../../core/raw_types.js';
import { invalidArgument } from '../../errors.js';
import { decodeMessage, type StoredMessage } from './message_codec.js';
import type { QueueLayout } from './queue_layout.js';

/** The messages that are changed at once. Each has at most a MiB. */
const changesInFlightMax = 64;
/** A consumer that claims or retries a message moves it, so a search can miss it, or find it too late. */
const searchesMax = 3;

/** @throws SkerryError INVALID_ARGUMENT */
export function validateIds(ids: unknown): readonly string[] {
  if (Array.isArray(ids) && ids.every((id) => typeof id === 'string' && /^[0-9a-f]{32}$/.test(id)))
    return ids as string[];
  throw invalidArgument('ids', 'MALFORMED', 'ids must be an array of message ids, each of 32 hex digits');
}

/**
 * Removes messages that no consumer is handling, each atomically with what `replace` returns for it. Resolves with
 * their number. Ids have no index, so it scans the queue.
 */
export async function removeMessages(
  client: KeyspaceClient,
  layout: QueueLayout,
  ids: readonly string[] | null,
  options: OperationOptions,
  replace: (id: Buffer, message: StoredMessage) => readonly ClientMutation[],
): Promise<number> {
  const wanted = ids && new Set(ids);
  const request = { ...options, prefix: layout.messagePrefix };
  await client.confirmTime({ signal: options.signal });
  let removed = 0;
  const remove = async ({ key, value, revision }: KeyEntry): Promise<void> => {
    const [id, { message, isLeased }] = [layout.readId(key), decodeMessage(value)];
    if (isLeased && layout.readDueMs(key) > client.clusterTimeMs()) return;
    const mutations = [{ type: 'delete', key } as const, ...replace(id, message)];
    if (!(await client.write({ checks: [{ key, revision }], mutations }, options)).ok) return;
    wanted?.delete(id.toString('hex'));
    removed++;
  };
  // The limit keeps the call from chasing the messages that arrive meanwhile.
  const limit = wanted === null ? await client.count(request) : undefined;
  for (let search = 0; search < (wanted === null ? 1 : searchesMax) && (wanted?.size ?? limit) !== 0; search++) {
    const found: KeyEntry[] = [];
    for await (const row of client.scan({ ...request, limit })) {
      if (wanted?.has(layout.readId(row.key).toString('hex')) === false) continue;
      if (found.push(row) === changesInFlightMax) await forEachBounded(found.splice(0), changesInFlightMax, remove);
      if (found.length === wanted?.size) break;
    }
    await forEachBounded(found, changesInFlightMax, remove);
  }
  return removed;
}
