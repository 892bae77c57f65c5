import { SkerryError } from '../../client/index.js';
import { type LineageFork, type MirrorLineage, MirrorRole } from '../../gen/skerry/v1/mirror.js';
import type { KeyspaceClaim } from './claim.js';
import { lineageChecksMax } from './limits.js';
import { findFork, markFork, startLineage } from './lineage.js';
import { forkRefusal } from './pair_checks.js';
import type { MirrorSource } from './source.js';

/** The source's count of connections when the lineage of a claim was last verified. */
const verifiedAt = new WeakMap<KeyspaceClaim, number>();
/** The sources whose log was compared from the oldest mark, with the restore for which that was done. */
const comparedRestores = new WeakMap<MirrorSource, number>();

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
    const isRestored = source.hasUndatedRestore(claim.record);
    const isCompared = comparedRestores.get(source) === restoredAtMs;
    // An earlier check has raised the revisions of the shards that it read. After a restore, no mark is known
    // to be a common point, because a write may have raised the revision of a shard that went back.
    lowestRevision = isRestored && !isCompared ? 0 : Math.min(lowestRevision, source.state.lowestRevision);
    let lineage = stored ?? (await startLineage(log, cursor, true));
    let fork: LineageFork | null = null;
    if (source.hasLeftTimelineOf(claim.record)) fork = { after: 0, upTo: cursor };
    else if (stored !== undefined) fork = await findFork(log, stored, lowestRevision);
    if (source.client.mirror.connectionsOpened !== connections) continue;
    if (fork === null) {
      if (isRestored && !lineage.isPartial) lineage = { ...lineage, isPartial: true };
      // A standby of an earlier release adopts the timeline once its digest has matched.
      const isAdoptable = log.timeline !== null && cursor >= log.availableAfter;
      if (lineage.timeline === undefined && isAdoptable) lineage = { ...lineage, timeline: log.timeline };
      if (lineage !== stored) await claim.commit([], { lineage });
      if (isRestored) comparedRestores.set(source, restoredAtMs);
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
