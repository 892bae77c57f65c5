import { SkerryError } from '../../client/index.js';
import { type MirrorLineage, MirrorRole } from '../../gen/skerry/v1/mirror.js';
import type { KeyspaceClaim } from './claim.js';
import { lineageChecksMax } from './limits.js';
import { findFork, markFork, startLineage } from './lineage.js';
import { forkRefusal } from './pair_checks.js';
import type { MirrorSource } from './source.js';

/** The source's count of connections when the lineage of a claim was last verified. */
const verifiedAt = new WeakMap<KeyspaceClaim, number>();
/**
 * The time of the last restore for which the log was compared from the oldest available mark. The cursor may
 * take long to pass that time.
 */
const comparedRestoreAtMs = new WeakMap<MirrorSource, number>();

/**
 * Whether all that was read from the source since verifyLineage() belongs to the verified history. A rollback
 * restarts the stores, so nothing of another history can arrive without a new connection.
 */
export function isVerified(claim: KeyspaceClaim, source: MirrorSource): boolean {
  return verifiedAt.get(claim) === source.client.mirror.connectionsOpened;
}

/**
 * Checks that the source continues the standby's history, and returns the lineage. A fork is stored, so that
 * later commands know of it without the source. @throws SkerryError
 */
export async function verifyLineage(claim: KeyspaceClaim, source: MirrorSource): Promise<MirrorLineage> {
  const { lineage: stored, cursor, role } = claim.record;
  if (stored !== undefined && isVerified(claim, source)) return stored;
  let lowestRevision = Infinity;
  for (let check = 1; check <= lineageChecksMax; check++) {
    const connections = source.client.mirror.connectionsOpened;
    const log = await source.openLog(claim.signal);
    const { restoredAtMs } = source.state;
    const isRestored = source.wasRestoredSince(claim.record) && comparedRestoreAtMs.get(source) !== restoredAtMs;
    // An earlier check has raised the revisions of the shards that it read. After a restore, no mark is known
    // to be a common point, because a write may have raised the revision of a shard that went back.
    lowestRevision = isRestored ? 0 : Math.min(lowestRevision, source.state.lowestRevision);
    let lineage = stored ?? (await startLineage(log, cursor, true));
    const fork = stored === undefined ? null : await findFork(log, stored, lowestRevision);
    if (source.client.mirror.connectionsOpened !== connections) continue;
    if (fork === null) {
      if (isRestored && !lineage.isPartial) lineage = { ...lineage, isPartial: true };
      if (lineage !== stored) await claim.commit([], { lineage });
      if (isRestored) comparedRestoreAtMs.set(source, restoredAtMs);
      verifiedAt.set(claim, connections);
      return lineage;
    }
    await claim.commit([], markFork(claim.record, fork));
    if (role === MirrorRole.STANDBY) throw forkRefusal(fork, claim.client.mirror.toPeer().name);
    throw new SkerryError('FAILED_PRECONDITION', 'the source went back to an older copy', { retryable: true });
  }
  const message = "the source's stores keep reconnecting, so its history cannot be compared with the standby's";
  throw new SkerryError('STORE_UNAVAILABLE', message, { retryable: true });
}
