import type { KeySpan } from '../../../model/encoded_key.js';
import type { DecodedRow } from '../../../net/wire/row_codec.js';
import type { WaitLimits } from '../arguments.js';
import { forEachBounded } from '../bounded.js';
import type { ClientCore } from '../client_core.js';
import { snapshotGetsMax } from '../history/limits.js';
import { ReadSnapshot } from '../history/read_snapshot.js';

/** Reads a snapshot that lasts for one call. It waits for no writer's turn, and delays no writer. */
export async function withSnapshot<T>(
  core: ClientCore,
  span: KeySpan,
  limits: WaitLimits,
  read: (snapshot: ReadSnapshot) => Promise<T>,
): Promise<T> {
  const snapshot = await ReadSnapshot.open(core, span, limits, new Set(), { isBrief: true });
  try {
    return await read(snapshot);
  } finally {
    await snapshot.close();
  }
}

/**
 * Returns the rows that keys have in a snapshot, given their `current` rows. A snapshot reads one key at a time, so
 * it is asked only for those that may have changed.
 */
export async function rollBackRows(
  snapshot: ReadSnapshot,
  keys: readonly Buffer[],
  current: readonly (DecodedRow | null)[],
  limits: WaitLimits,
): Promise<(DecodedRow | null)[]> {
  const rows = [...current];
  const changed = keys.entries().filter(([at]) => (rows[at]?.revision ?? Infinity) > snapshot.revision);
  await forEachBounded(changed, snapshotGetsMax, async ([at, key]) => {
    rows[at] = await snapshot.getEntry(key, limits);
  });
  return rows;
}
