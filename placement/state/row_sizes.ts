import { formatSize } from '../../src/base/format_size.js';
import { getOrInsert } from '../../src/base/maps.js';
import { appliedRowBytesMax } from '../limits.js';
import { rejectPrecondition } from '../typed_failure.js';

/** Records are never modified, so each is measured once. */
const sizes = new WeakMap<object, number>();

/** Returns the bytes that a record, or a part of one, takes in a JSON row (rows.ts). */
export function measureRecord(record: object): number {
  return getOrInsert(sizes, record, () => Buffer.byteLength(JSON.stringify(record)));
}

/**
 * Rejects a command whose row the engine cannot store. Only an old log has one. The far lower limits of
 * group/catalog_space.ts must not apply here, because other members may have accepted any row up to this size.
 * @throws TypedFailure FailedPrecondition
 */
export function checkRowFits(record: object): void {
  if (measureRecord(record) <= appliedRowBytesMax) return;
  const problem = `the change was not applied, because placement cannot store more than ${formatSize(appliedRowBytesMax)} in one row`;
  rejectPrecondition('ROW_TOO_LARGE', `${problem}: use shorter label rules`);
}
