import { PlacementStateMachine } from '../../../placement/group/placement_state_machine.js';
import type { ClusterState } from '../../../placement/state/cluster_state.js';
import { errorMessage } from '../../base/thrown.js';
import { type ConfState, EntryType } from '../../raft/message.js';
import { describeProblem } from '../../model/only_copy.js';
import { findCommitPoint } from './commit_point.js';
import { closeEngineCopy, openEngineCopy } from './engine_copy.js';
import { SalvageError } from './salvage_error.js';
import type { SourceDirectory } from './source_directory.js';
import { type StoppedLogPosition, type ReplicaLog, StoppedLog } from './stopped_log.js';
import type { StateMigration } from '../../../placement/state/apply_rules.js';

const placementGroupId = 1;

/** A copy of the placement state, as of an index in the log of its generation. */
export interface PlacementCopy {
  readonly state: ClusterState;
  readonly index: number;
}

interface StoppedMember {
  readonly source: SourceDirectory;
  readonly state: ClusterState;
  readonly applied: StoppedLogPosition;
  /** Null if the engine has no applied entry. */
  readonly conf: ConfState | null;
  readonly log: ReplicaLog;
}

/**
 * Returns the placement state of the most advanced member, with its committed log applied, or null if no
 * member can be read. `warn` receives what is wrong with the directories.
 * @throws SalvageError INVALID if the members belong to different clusters
 */
export async function readPlacementState(
  sources: readonly SourceDirectory[],
  workPath: string,
  migration: StateMigration,
  warn: (text: string) => void,
): Promise<PlacementCopy | null> {
  const logs: StoppedLog[] = [];
  try {
    const members: StoppedMember[] = [];
    for (const source of sources) {
      const log = await StoppedLog.open(source.logPath, [source.format]);
      logs.push(log);
      for (const problem of log.problems) warn(`${source.path}: ${problem}`);
      await loadMember(source, log, workPath, migration).then(
        (member) => members.push(member),
        (error: unknown) => warn(`${source.path} is skipped: ${describeProblem(error)}`),
      );
    }
    const copy = members.length === 0 ? null : await replayMembers(members, warn);
    if (copy?.state.clusterId !== 0) return copy;
    // The engine was never synced, and the log could not be applied.
    warn('no placement state could be read');
    return null;
  } finally {
    for (const log of logs) await log.close();
  }
}

async function loadMember(
  source: SourceDirectory,
  log: StoppedLog,
  workPath: string,
  migration: StateMigration,
): Promise<StoppedMember> {
  const { engine, lostRows } = await openEngineCopy(source, workPath);
  try {
    if (lostRows !== null) throw new Error('its engine has lost rows');
    const { state, applied: recorded } = await PlacementStateMachine.load(engine, migration);
    const applied = recorded ?? log.startPosition(placementGroupId);
    if (applied === null) throw new Error('it has no placement state');
    return {
      source,
      state,
      applied,
      conf: recorded?.confState ?? null,
      log: log.replicaLog(placementGroupId, applied, false),
    };
  } finally {
    await closeEngineCopy(engine);
  }
}

async function replayMembers(all: readonly StoppedMember[], warn: (text: string) => void): Promise<PlacementCopy> {
  const clusterIds = new Set(all.map(({ state }) => state.clusterId).filter((id) => id !== 0));
  if (clusterIds.size > 1) {
    throw new SalvageError(
      'INVALID',
      'the placement members belong to different clusters: pass the directories of only one cluster',
    );
  }
  // A recovery of the placement service starts a new log, which supersedes those of earlier generations.
  const newest = Math.max(...all.map(({ state }) => getGeneration(state)));
  const members = all.filter(({ state }) => getGeneration(state) === newest);
  const latest = members.reduce((a, b) => (a.applied.index >= b.applied.index ? a : b));
  const unknown = { voters: [], votersOutgoing: [], learners: [], learnersNext: [], autoLeave: false };
  const point = findCommitPoint(new Map(members.map(({ source, log }) => [source.id, log])), latest.conf ?? unknown);
  const { source, state, applied, log } = members.reduce((a, b) =>
    point.indexIn(a.log) >= point.indexIn(b.log) ? a : b,
  );
  let lastIndex = point.indexIn(log);
  let appliedIndex = applied.index;
  try {
    for await (const { index, type, data } of log.entries(applied.index + 1, log.last.index)) {
      if (index > lastIndex) break;
      // Entries after a membership change had a different quorum, so any of them may be committed.
      if (type !== EntryType.EntryNormal) lastIndex = log.last.index;
      else for (const command of source.format.decodePlacementEntry(data)) state.apply(command);
      appliedIndex = index;
    }
  } catch (error) {
    // The data of the stores can be salvaged with an older placement state, or with none.
    const problem = `its Raft log cannot be applied after entry ${appliedIndex}, so its state may be behind`;
    warn(`${source.path}: ${problem}: ${errorMessage(error)}`);
  }
  if (point.mayBeBehind) {
    warn('a majority of the placement members was not read, so their state may be behind');
  }
  return { state, index: appliedIndex };
}

export function getGeneration(state: ClusterState): number {
  return state.metaRecord.generation ?? 0;
}
