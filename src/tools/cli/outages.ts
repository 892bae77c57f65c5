import { hasErrorCode } from '../../client/errors.js';
import { adminWaitMsMax } from '../../client/limits.js';
import { message } from './output.js';

/**
 * Repeats a read of a waiting command while placement is unavailable, for as long as a wait for an operator
 * may take. The change that the command waits for survives the outage.
 */
export async function readThroughOutage<T>(read: () => Promise<T>): Promise<T> {
  const deadlineMs = performance.now() + adminWaitMsMax;
  for (let failures = 0; ; failures++) {
    try {
      return await read();
    } catch (error) {
      if (!hasErrorCode(error, 'PLACEMENT_UNAVAILABLE') || performance.now() >= deadlineMs) throw error;
      if (failures === 0) message('placement is unavailable; still waiting');
    }
  }
}
