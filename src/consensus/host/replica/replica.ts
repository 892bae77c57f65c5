import type { LogEntry, Message, SnapshotMeta } from '../../../raft/message.js';
import type { RawNode } from '../../../raft/raw_node.js';
import type { Ready } from '../../../raft/ready.js';
import type { HeartbeatFlag } from '../../../net/wire/heartbeat_codec.js';
import type { Command } from '../../../net/wire/entry_codec.js';
import type { GroupLog } from '../../log/segmented_group.js';
import type { Group, GroupSpec, StagedForInstall } from '../host.js';
import type { SnapshotPins } from '../snapshots/snapshot_pins.js';
import type { Stopwatch } from '../turn/stopwatch.js';
import type { ApplyState } from '../turn/apply_state.js';
import type { ApplyPass } from '../turn/apply_pass.js';

/** The interface of a running replica to the host's components. Peer implements it. */
export interface Replica extends Pick<Group, 'groupId' | 'replicaId' | 'stateMachine' | 'isLeader' | 'term'> {
  readonly core: RawNode;
  /** The log entries that followers still need after a snapshot. */
  readonly pins: SnapshotPins;
  readonly hibernation: { heartbeatFlagFor(message: Message): HeartbeatFlag };
  readonly log: GroupLog;
  readonly storage: {
    readonly hasSnapshot: boolean;
    load(lo: number, hi: number, maxBytes: number, done: (entries: readonly LogEntry[]) => void): void;
  };
  /** The membership at appliedIndex. */
  readonly confState: GroupSpec['confState'];
  readonly appliedIndex: number;
  readonly appliedTerm: number;
  /** The tick in which a caller or a message other than a heartbeat last used this replica. */
  readonly usedTick: number;
  /** True once the replica is stopped. It no longer steps, writes, sends or applies anything. */
  readonly stopped: boolean;
  /** True once the membership change that removes this replica is applied. */
  readonly removed: boolean;
  /** True while it is queued for the next turn, which is one iteration of the host's Ready loop. */
  dirty: boolean;
  /** Only ApplyQueue changes it. */
  applyState: ApplyState;
  /** The committed entries that have not been evaluated yet, in log order. */
  backlog: LogEntry[];
  /** True if the open engine batch has entries of this group and finishBatch() is still to be called. */
  inOpenBatch: boolean;
  /** True if a caller or the leader may be waiting for this replica to apply entries. */
  readonly hasWaiters: boolean;
  /** True on a leader, and on a follower that has recently been read. */
  readonly servesReads: boolean;
  /** The time that its entries have waited for uncached values. */
  readonly readWait: Stopwatch;
  /** The number of log writes that are not synced yet. */
  unsyncedWrites: number;

  /** Returns the host of a replica, or 0 if it is unknown. */
  findHost(replicaId: number): number;
  tick(): void;
  /** Proposes the queued commands and dispatches the core's Ready. */
  run(): void;
  /** Called when this Ready's write and all earlier writes are durable (INV-20). */
  synced(ready: Ready): void;
  /** The commands of an entry that this replica proposed itself, if it still has them. */
  proposedCommands(index: number, term: number): readonly Command[] | null;
  /** Evaluates one committed entry and records the outcomes for its proposers. */
  applyEntry(entry: LogEntry, commands: readonly Command[], pass: ApplyPass): void;
  /** Called after the batch with all entries up to appliedIndex is submitted to the engine. */
  appliedAdvanced(): void;
  /** Accepts a fully staged snapshot. The core decides during the turn whether to install it. */
  deliverSnapshot(fromHost: number, staged: StagedForInstall): void;
  /** Called after a snapshot has replaced the state machine's state. */
  restored(meta: SnapshotMeta): void;
  /** Called when the log restarts after a snapshot. The entries that it covers are never applied here. */
  skippedTo(index: number): void;
  /** Reports whether sending a snapshot to another replica succeeded. */
  snapshotReported(replicaId: number, ok: boolean): void;
  unreachable(replicaId: number): void;
  /** Steps the core with another replica's message, which may stop this replica. */
  stepRemote(message: Message): void;
  /** Reports that this replica's data or log is corrupt. */
  reportCorruption(): void;
  /** Returns true if the replica has no work that needs ticks (INV-64), ignoring disconnected members. */
  isIdle(isDisconnected: (replicaId: number) => boolean): boolean;
  /** Called on hibernation to release the memory that only an active group needs. */
  trim(): void;
}
