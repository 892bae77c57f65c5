import type { BufferMeter } from '../../../client/core/raw_types.js';
import type { KeyEntry } from '../../../client/index.js';
import { singleKeyRange, readSnapshot, type Source } from './snapshot_read.js';

/**
 * Yields a consistent snapshot of the keys, and another whenever one of them changes. A missing entry is
 * null. The cluster's watch only triggers a snapshot read, so a write to several keys is reported atomically.
 */
export async function* watchKeys(
  source: Source,
  keys: readonly Buffer[],
  signal: AbortSignal,
  meter?: BufferMeter,
): AsyncGenerator<readonly (KeyEntry | null)[], void, undefined> {
  const ranges = keys.map(singleKeyRange);
  let lastSent: readonly number[] | null = null;
  for await (const changes of source.client.watch(keys, { signal }, meter)) {
    // An empty batch only marks the end of the initial state.
    if (lastSent !== null && changes.length === 0) continue;
    const found = await readSnapshot(source, ranges, { signal });
    const entries = found.map(([entry]) => entry ?? null);
    const revisions = entries.map((entry) => entry?.revision ?? 0);
    if (lastSent !== null && revisions.every((revision, at) => revision === lastSent?.[at])) continue;
    lastSent = revisions;
    yield entries;
  }
}
