import type { Mutation, WriteResult } from '../../../net/wire/kv_codec.js';
import { SkerryError } from '../../errors.js';
import { resolveTimeoutMs } from '../../limits.js';
import { isNotification, mutationBytes } from '../mutations.js';
import { type BatchContext, batchWrite, toBatchItem } from '../router/batch.js';

/**
 * Commits all mutations but the notifications, and then writes those in the background. The enqueues of a queue
 * share their notification keys, so a two-phase commit that locked one and then waited for a shard would hold up
 * the others.
 */
export async function commitBeforeNotifying(
  { core, consistency }: BatchContext,
  mutations: readonly Mutation[],
  commit: (others: readonly Mutation[]) => Promise<WriteResult>,
): Promise<WriteResult> {
  const result = await commit(mutations.filter((mutation) => !isNotification(mutation)));
  if (!result.applied) return result;
  const items = mutations.filter(isNotification).map((one) => toBatchItem(core, one.key, one, mutationBytes(one)));
  const deadlineMs = core.runtime.nowMs() + resolveTimeoutMs;
  const written = batchWrite({ core, consistency, deadlineMs, signal: undefined, lane: 'continued' }, items);
  void core.locks.track(
    written.catch((error: unknown) => {
      // The commit has succeeded, and consumers find its messages with their next poll.
      if (!(error instanceof SkerryError)) throw error;
    }),
  );
  if (result.findings.length === 0) return result;
  // The caller finds the result of a mutation by its index.
  const findings = [...result.findings];
  for (const [at, mutation] of mutations.entries()) {
    if (isNotification(mutation)) findings.splice(at, 0, { found: false, counter: Buffer.alloc(0) });
  }
  return { ...result, findings };
}
