import type { KeySpan } from '../../../model/encoded_key.js';
import type { WaitLimits } from '../arguments.js';
import type { ClientCore } from '../client_core.js';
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
