import type { Mutation, WriteResult } from '../../../net/wire/kv_codec.js';
import { toMapKey } from '../../../model/encoded_key.js';
import { SkerryError } from '../../errors.js';
import { resolveTimeoutMs } from '../../limits.js';
import { isNotification, mutationBytes } from '../mutations.js';
import { type BatchContext, batchWrite, toBatchItem } from '../router/batch.js';

/** By client and key, the notifications that are being written, with the one that must follow or null. */
const running = new WeakMap<BatchContext['core'], Map<string, Mutation | null>>();

/**
 * Commits all mutations but the notifications, and then writes those in the background. The enqueues of a queue
 * share their notification keys, so a two-phase commit that locked one and then waited for a shard would hold up
 * the others.
 */
export async function commitBeforeNotifying(
  context: BatchContext,
  mutations: readonly Mutation[],
  commit: (others: readonly Mutation[]) => Promise<WriteResult>,
): Promise<WriteResult> {
  const result = await commit(mutations.filter((mutation) => !isNotification(mutation)));
  if (!result.applied) return result;
  for (const mutation of mutations) if (isNotification(mutation)) notify(context, mutation);
  if (result.findings.length === 0) return result;
  // The caller finds the result of a mutation by its index.
  const findings = [...result.findings];
  for (const [at, mutation] of mutations.entries()) {
    if (isNotification(mutation)) findings.splice(at, 0, { found: false, counter: Buffer.alloc(0) });
  }
  return { ...result, findings };
}

/** The notifications of a key that arrive during its write share the next one, so a burst leaves no backlog. */
function notify({ core, consistency }: BatchContext, first: Mutation): void {
  const next = running.get(core) ?? new Map<string, Mutation | null>();
  running.set(core, next);
  const name = toMapKey(first.key);
  const isRunning = next.has(name);
  next.set(name, first);
  if (isRunning) return;
  const writeAll = async (): Promise<void> => {
    for (let one = next.get(name); one; one = next.get(name)) {
      next.set(name, null);
      const deadlineMs = core.runtime.nowMs() + resolveTimeoutMs;
      const items = [toBatchItem(core, one.key, one, mutationBytes(one))];
      await batchWrite({ core, consistency, deadlineMs, signal: undefined, lane: 'continued' }, items).catch(
        (error: unknown) => {
          // The commit has succeeded, and consumers find its messages with their next poll.
          if (!(error instanceof SkerryError)) throw error;
        },
      );
    }
    next.delete(name);
  };
  void core.locks.track(writeAll());
}
