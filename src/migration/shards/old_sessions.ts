import { sessionResultsMax, sessionSequencesMax } from '../../../store/limits.js';
import { type ApplyRules, presentRules } from '../../../store/shard/apply_rules.js';
import type { EvictedIds } from '../../../store/shard/forgotten_sessions.js';
import { findWatermark, type MergeBoundary } from '../../../store/shard/key_watermarks.js';
import { isWithinLimits, joinRecords, mergeAbove, mergeSessions } from '../../../store/shard/session_merge.js';
import { SessionOwners } from '../../../store/shard/session_owners.js';
import { SessionTable, type ShardStateRow } from '../../../store/shard/session_table.js';
import type { EvictionBound, SessionRecord } from '../../gen/skerry/v1/kv.js';
import { joinBounds, nothingEvicted } from './eviction_bounds.js';
import { evictionRules, evictSession, mayHaveEvicted, planAging } from './evictions.js';
import { firstVersions } from './first_versions.js';

type MergeArguments = Parameters<ApplyRules['mergeSessions']>;

/** Returns the rules of a version for sessions. Those of every version handle the evictions of earlier ones. */
export function selectSessionRules(version: number): Partial<ApplyRules> {
  return {
    keptWindows: countKeptWindows(version),
    ranksSessions: version >= firstVersions.sessionRanks,
    keepsRejections: version >= firstVersions.keptRejections,
    ...(version < firstVersions.hashedSessions && { isHashedSession: () => false }),
    ...(version < firstVersions.sessionArchives && { evictSession: (...table) => evictSession(...table, version) }),
    getEvictionRules: () => evictionRules,
    planAging,
    mergeSessions: (...args) => mergeTables(version, ...args),
  };
}

function countKeptWindows(version: number): number {
  return version < firstVersions.twoWindows ? 1 : presentRules.keptWindows;
}

/**
 * A session may be known to only one shard. If its id shows that the other may have evicted it, its unrecorded
 * retries are in doubt. With bounds, that affects only the other shard's keys. Before the watermarks of both shards
 * were kept, such a session is evicted.
 */
function mergeTables(version: number, ...[target, source, index, boundary, writer]: MergeArguments): SessionTable {
  const mergeRecords = version < firstVersions.oversizedSessions ? mergeWithinLimits.bind(null, version) : undefined;
  const merged = mergeSessions(target, source, index, boundary, writer, mergeRecords);
  const isBounded = version >= firstVersions.mergedBounds;
  if (isBounded && !target.hasEvictions && !source.hasEvictions) return merged;
  const [ours, theirs] = [new Map(target.exportRows()), new Map(source.exportRows())];
  const [ourIds, theirIds] = [target.forgottenIds(), source.forgottenIds()];
  const join = (our: Loss, their: Loss): EvictionBound | undefined =>
    isBounded && (our ?? their) !== null ? joinBounds(toBound(our), toBound(their), boundary) : undefined;
  const lost = [...ourIds.droppedUpTo, ...theirIds.droppedUpTo];
  const rows: ShardStateRow[] = [];
  for (const [sessionId, session] of merged.exportRows()) {
    const [existing, other] = [ours.get(sessionId), theirs.get(sessionId)];
    const [ourLoss, theirLoss] = [findLoss(sessionId, existing, ourIds), findLoss(sessionId, other, theirIds)];
    const isLost = (existing === undefined && ourLoss !== null) || (other === undefined && theirLoss !== null);
    if (isLost && version < firstVersions.mergedWatermarks) {
      lost.push(sessionId);
      continue;
    }
    // No session may be older than an archive.
    const keepsIndex = !isBounded && other === undefined && target.archives.length + source.archives.length === 0;
    rows.push([
      sessionId,
      {
        ...session,
        lastIndex: keepsIndex && existing !== undefined ? existing.lastIndex : index,
        idleRank: isBounded ? Math.min(existing?.idleRank ?? Infinity, other?.idleRank ?? Infinity) : undefined,
        droppedBefore: (ourLoss ?? theirLoss) !== null,
        droppedBound: join(ourLoss, theirLoss),
        // The source's evictions may be younger than the target's date, so all are dated again.
        droppedIndex: undefined,
      },
    ]);
  }
  const droppedBound = join(target.hasEvictions ? ourIds : null, source.hasEvictions ? theirIds : null);
  const forgotten = { ...merged.forgottenIds(), droppedUpTo: new SessionOwners(lost).droppedIds(), droppedBound };
  return SessionTable.load(rows, forgotten, undefined, merged.archives);
}

/** What the evictions of one shard may have lost, or null if they have lost nothing. */
type Loss = Pick<SessionRecord, 'droppedBound'> | null;

function findLoss(sessionId: number, record: SessionRecord | undefined, evicted: EvictedIds): Loss {
  if (record === undefined) return mayHaveEvicted(evicted, sessionId) ? evicted : null;
  return record.droppedBefore ? record : null;
}

function toBound(loss: Loss): EvictionBound | undefined {
  return loss === null ? nothingEvicted : loss.droppedBound;
}

/** If the two records of a session do not fit into one, the highest watermark applies to all keys. */
function mergeWithinLimits(
  version: number,
  target: SessionRecord,
  source: SessionRecord,
  boundary: MergeBoundary,
): SessionRecord {
  if (version >= firstVersions.mergedWatermarks) {
    const session = joinRecords(target, source, boundary);
    if (session.keyWatermarks.length === 1) return { ...session, keyWatermarks: [] };
    if (isWithinLimits(session, sessionSequencesMax * countKeptWindows(version), sessionResultsMax)) return session;
  }
  return mergeAbove(Math.max(findWatermark(target), findWatermark(source)), target, source);
}
