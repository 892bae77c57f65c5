import { must } from '../../src/base/assert.js';
import type { Engine } from '../../src/storage/engine.js';
import { EntryType } from '../../src/raft/message.js';
import type { RaftLog } from '../../src/consensus/log/raft_log.js';
import { decodeEntryPayload } from '../../src/net/wire/entry_codec.js';
import { bootstrapPosition, emptyConfState, placementGroupId } from '../group/placement_member.js';
import { PlacementStateMachine, writeState } from '../group/placement_state_machine.js';
import type { LogPosition } from '../leader/catalog_feed.js';
import { survivorLogBytesMax } from '../limits.js';
import type { ClusterState } from '../state/cluster_state.js';
import type { ShardRecord } from '../state/state_records.js';
import type { StateMigration } from '../state/apply_rules.js';

/** The engine and the Raft log of a member that is not running. */
export interface MemberStorage {
  readonly engine: Engine;
  readonly log: RaftLog;
}

/** The state that is read from a surviving member. */
export interface Survivor {
  /** The state after the member's whole log. */
  readonly state: ClusterState;
  readonly position: LogPosition;
  /** The shards as of the last entry that the member knows to be committed. */
  readonly committedShards: readonly ShardRecord[];
}

/**
 * Reads a member's state and applies the rest of its log in memory. That includes the entries that are not
 * known to be committed, because the lost majority may have acknowledged them. Returns null if the member has
 * no state.
 */
export async function readSurvivor(
  { engine, log }: MemberStorage,
  migration: StateMigration,
): Promise<Survivor | null> {
  const machine = await PlacementStateMachine.load(engine, migration);
  const groupLog = log.damaged.has(placementGroupId) ? undefined : log.group(placementGroupId);
  if (machine.applied === null) machine.begin(bootstrapPosition.index, bootstrapPosition.term, emptyConfState);
  const position = (): LogPosition => must(machine.applied, 'an applied position');
  const applyUpTo = async (lastIndex: number): Promise<void> => {
    // After a crash during the installation of a snapshot, the log does not continue the state.
    if (groupLog === undefined || position().index >= lastIndex) return;
    if (groupLog.term(position().index) !== position().term) return;
    while (position().index < lastIndex) {
      for (const entry of await groupLog.load(position().index + 1, lastIndex + 1, survivorLogBytesMax)) {
        machine.apply(
          entry.index,
          entry.term,
          entry.type === EntryType.EntryNormal ? decodeEntryPayload(entry.data) : [],
        );
      }
    }
  };
  const lastIndex = groupLog?.lastIndex() ?? 0;
  await applyUpTo(Math.min(groupLog?.hardState?.commit ?? 0, lastIndex));
  const committedShards = [...machine.state.shards.all()];
  await applyUpTo(lastIndex);
  return machine.state.clusterId === 0 ? null : { state: machine.state, position: position(), committedShards };
}

/** Writes a group whose only voter is `memberId` into empty storage. Resolves when it is durable. */
export async function writeSingleVoterGroup(
  { engine, log }: MemberStorage,
  state: ClusterState,
  memberId: number,
): Promise<void> {
  const { index, term } = bootstrapPosition;
  await writeState(engine, state, { index, term, confState: { ...emptyConfState, voters: [memberId] } });
  const hardState = { term, vote: 0, commit: index };
  await log.write([{ kind: 'reset', groupId: placementGroupId, index, term, hardState }]);
}
