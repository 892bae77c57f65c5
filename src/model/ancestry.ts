import type { Lineage, Run, RunLink } from '../gen/skerry/v1/meta.js';

/**
 * The rule that detects old and cloned data directories, for stores and placement members alike (INV-73).
 *
 * Raft relies on a server's disk to remember its votes and acknowledgements, which a copy has forgotten.
 * Every start of a server begins a run at the end of its Raft log. The runs form the ancestry of the
 * directory. Other servers, the witnesses, remember the ancestry and how far its last run has come. Servers
 * of one kind witness each other, and stores and placement members witness the other kind.
 *
 *     original   run A ──────────●──────────▶ 200 ─ run B ──▶ 260
 *     copy                   100 └─ run C ──▶
 *
 * Run C began at 100, although run A reached 200, so it is on a copy. A witness of any position after 100
 * can prove that. A record that is out of date proves less, but never contradicts the original.
 *
 * An ancestry has only the latest runs, so the fork can drop out of it. A directory therefore also keeps one
 * anchor per witness: the last run that this witness has admitted, with its start and its end. The witness keeps
 * the last position of a run that was anchored there. Each step precedes the next:
 *
 *     the witness admits a run ─▶ the directory saves the anchor ─▶ the witness records an anchored position
 *
 * The original can thus account for the position after any crash: it is within the anchored run, or before it.
 * A copy cannot move its anchor without being admitted, so no number of starts takes it past that position.
 *
 * Two kinds of copy have no fork. An image from before the log existed creates a second log under the
 * same id. A machine that is reverted with its memory continues in the same run, but a witness then remembers
 * a position that the process has never sent to it.
 */

/** The protocol keeps the released name. Everywhere else, a lineage belongs to a standby keyspace. */
export type Ancestry = Lineage;

/** The runs that an ancestry keeps. They tell an original from its copy, which an anchor cannot. */
export const ancestryRunsMax = 32;

/**
 * The batches at the end of a log that are not reported to witnesses. Recovery cannot distinguish a corrupt
 * last batch from a torn write and truncates both, which must not make the directory look like a copy.
 */
export const unwitnessedBatches = 1;

/**
 * - `continues`: the directory has everything that the witness saw.
 * - `copy`: it is an old copy or a clone, and must never run again.
 * - `original`: the witness has followed a copy, and must follow this directory instead.
 * - `displaced`: the witness has followed a copy, and no other server has accepted this directory since the
 *   two diverged. The copy may have acknowledged writes in its place, so it is excluded until one does.
 */
export type AncestryVerdict = 'continues' | 'copy' | 'original' | 'displaced';

/** Compares the ancestry that a server presents with the one that a witness remembers for the same id. */
export function judgeAncestry(presented: Ancestry, witnessed: Ancestry | undefined): AncestryVerdict {
  if (witnessed === undefined) return 'continues';
  if (presented.logId !== witnessed.logId) return judgeOtherLog(presented, witnessed);
  if (presented.restoredAtMs > witnessed.restoredAtMs) return 'continues';
  const common = findLastCommonRunId(presented, witnessed);
  const [own, other] = [findSuccessor(presented, common), findSuccessor(witnessed, common)];
  const reached = own?.startSequence ?? presented.sequence;
  // Without a common run, the older runs were forgotten, or ran a release that did not record them.
  const isSuccessor = other === undefined || common === undefined;
  if (isSuccessor && reached >= witnessed.sequence)
    return contradictsAnchor(presented, witnessed) ? 'copy' : 'continues';
  if (other === undefined || presented.restoredAtMs < witnessed.restoredAtMs) return 'copy';
  const mayHaveForgotten = Math.max(presented.runs.length, witnessed.runs.length) >= ancestryRunsMax;
  if (common === undefined && mayHaveForgotten) return 'copy';
  if (own !== undefined && isOnCopy(own, other)) return 'copy';
  return presented.acceptedSequence > other.startSequence ? 'original' : 'displaced';
}

/** Of two logs under one id, the later one lacks everything that the server did with the first. */
function judgeOtherLog(presented: Ancestry, witnessed: Ancestry): AncestryVerdict {
  // An administrator can replace a log, by recovering placement or by accepting a restore.
  const lead =
    (presented.generation ?? 0) - (witnessed.generation ?? 0) || presented.restoredAtMs - witnessed.restoredAtMs;
  if (lead > 0) return 'continues';
  // A log without a date is from when a server could replace its own, which a witness may have missed.
  if (presented.createdAtMs === undefined && witnessed.createdAtMs === undefined) return 'continues';
  if (lead < 0 || (presented.createdAtMs ?? 0) >= (witnessed.createdAtMs ?? 0)) return 'copy';
  return presented.acceptedSequence > 0 ? 'original' : 'displaced';
}

/** Whether the witness has admitted another directory since it last admitted this one. */
function contradictsAnchor({ anchors, restoredAtMs }: Ancestry, witnessed: Ancestry): boolean {
  if (anchors === undefined) return false;
  const { anchored, copied } = witnessed;
  // The anchor of a copy that the witness once admitted can be beyond the position of the original.
  if (copied !== undefined && Object.values(anchors.byWitnessId).some(({ runId }) => copied.runIds.includes(runId)))
    return true;
  if (anchored === undefined) return false;
  // So can an anchor from before a restore.
  const anchor = restoredAtMs < witnessed.restoredAtMs ? undefined : anchors.byWitnessId[anchored.witnessId];
  if (anchor === undefined) return anchored.sequence > anchors.sinceSequence;
  // The witness has an earlier run if it did not save this one, or was not told that it was anchored.
  const end = anchor.runId === anchored.runId ? (anchor.endSequence ?? Infinity) : anchor.startSequence;
  return anchored.sequence > end;
}

/** Lists all runs that an ancestry knows, oldest first. Only the current one has no successor. */
function listLinks({ earlier, runs }: Ancestry): RunLink[] {
  return [...(earlier?.links ?? []), ...runs.map(({ runId }, at) => ({ runId, successor: runs[at + 1] }))];
}

/** Returns the last run that two directories share, unless one of them has forgotten it. */
function findLastCommonRunId(presented: Ancestry, witnessed: Ancestry): number | undefined {
  const successors = new Map(listLinks(witnessed).map(({ runId, successor }) => [runId, successor?.runId]));
  const last = listLinks(presented).findLast(({ runId }) => successors.has(runId));
  if (last?.successor === undefined) return last?.runId;
  return last.successor.runId === successors.get(last.runId) ? undefined : last.runId;
}

/** Returns the run after `common`, or the first run if there is no common one. */
function findSuccessor(ancestry: Ancestry, common: number | undefined): Run | undefined {
  if (common === undefined) return ancestry.runs[0];
  return listLinks(ancestry).find(({ runId }) => runId === common)?.successor;
}

/** Lists the runs of a copy since it left its original. They include every run that it can have anchored. */
export function listCopiedRunIds(original: Ancestry, copy: Ancestry): number[] {
  const common = findLastCommonRunId(original, copy);
  const runIds = listLinks(copy).map(({ runId }) => runId);
  return common === undefined ? runIds : runIds.slice(runIds.indexOf(common) + 1);
}

/**
 * Decides which of two successors of one run is on the copy. The original has everything that the run wrote.
 * If both have, the copy was taken from a stopped server, and the first to start counts as the original.
 */
function isOnCopy(run: Run, rival: Run): boolean {
  const lead = run.startSequence - rival.startSequence;
  return Math.abs(lead) > unwitnessedBatches ? lead < 0 : run.startedAtMs > rival.startedAtMs;
}

export function currentRunId({ runs }: Ancestry): number {
  return runs.at(-1)?.runId ?? 0;
}
