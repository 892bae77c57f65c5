import { assert } from '../../src/base/assert.js';
import type { SessionRecord } from '../../src/net/gen/skerry/v1/kv.js';
import { SessionOwners } from './session_owners.js';
import { SessionTable } from './session_table.js';

/**
 * Merges the sessions of a source into those of its target, at a log index of the target. The result may
 * exceed the session limit, in which case later writes evict some.
 *
 * A sequence that either shard has recorded stays recorded (INV-44). The higher low watermark wins, because
 * one of the shards may have forgotten sequences below it. A write that was waiting for the other shard can
 * therefore find its sequence expired. If no attempt can have been applied, the client retries with a new
 * sequence. Otherwise it reports an unknown outcome.
 *
 * A session may be known to only one shard. If its id shows that the other may have evicted it
 * (session_table.ts), it counts as evicted in the merged shard.
 */
export function mergeSessions(target: SessionTable, source: SessionTable, index: number): SessionTable {
  const ours = new Map(target.rows());
  const theirs = new Map(source.rows());
  const [ourIds, theirIds] = [target.forgottenIds(), source.forgottenIds()];
  const [dropped, theirDropped] = [new SessionOwners(ourIds.droppedUpTo), new SessionOwners(theirIds.droppedUpTo)];
  const [expired, theirExpired] = [new SessionOwners(ourIds.expiredUpTo), new SessionOwners(theirIds.expiredUpTo)];
  const merged = new Map<number, SessionRecord>();
  const lost = [...ourIds.droppedUpTo, ...theirIds.droppedUpTo];
  for (const sessionId of new Set([...ours.keys(), ...theirs.keys()])) {
    const existing = ours.get(sessionId);
    const other = theirs.get(sessionId);
    assert((existing?.lastIndex ?? 0) <= index, 'a merge comes after every write of its target');
    const isLost =
      (existing === undefined && dropped.mayHaveDropped(sessionId)) ||
      (other === undefined && theirDropped.mayHaveDropped(sessionId));
    const expiredBefore =
      mayHaveExpired(sessionId, existing, expired) || mayHaveExpired(sessionId, other, theirExpired) || undefined;
    if (isLost) lost.push(sessionId);
    // The source's log indexes mean nothing in this log.
    else if (other !== undefined)
      merged.set(sessionId, { ...mergeSession(existing ?? other, other), lastIndex: index, expiredBefore });
    else if (existing !== undefined) merged.set(sessionId, { ...existing, expiredBefore });
  }
  const expiredUpTo = new SessionOwners([...ourIds.expiredUpTo, ...theirIds.expiredUpTo]).droppedIds();
  return SessionTable.load(merged, { droppedUpTo: new SessionOwners(lost).droppedIds(), expiredUpTo });
}

function mayHaveExpired(sessionId: number, record: SessionRecord | undefined, expired: SessionOwners): boolean {
  return record === undefined ? expired.mayHaveDropped(sessionId) : record.expiredBefore === true;
}

function mergeSession(target: SessionRecord, source: SessionRecord): SessionRecord {
  const ackedBelow = Math.max(target.ackedBelow, source.ackedBelow);
  const ascending = (sequences: Iterable<number>): number[] =>
    [...new Set(sequences)].filter((sequence) => sequence >= ackedBelow).sort((x, y) => x - y);
  const revisions = new Map([...appliedRevisions(source), ...appliedRevisions(target)]);
  const applied = ascending(revisions.keys());
  const reported = new Set(target.reports.map(({ sequence }) => sequence));
  const reports = [...target.reports, ...source.reports.filter(({ sequence }) => !reported.has(sequence))];
  return {
    ...target,
    ackedBelow,
    applied,
    revisions: applied.map((sequence) => revisions.get(sequence) ?? 0),
    reports: reports.filter(({ sequence }) => sequence >= ackedBelow),
    refused: ascending([...target.refused, ...source.refused]),
    droppedBefore: target.droppedBefore || source.droppedBefore,
  };
}

function appliedRevisions({ applied, revisions }: SessionRecord): (readonly [sequence: number, revision: number])[] {
  return applied.map((sequence, at) => [sequence, revisions[at] ?? 0]);
}
