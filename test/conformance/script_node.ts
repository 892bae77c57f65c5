import { must } from '../../src/base/assert.js';
import { decodeConfChange } from '../../src/raft/confchange/conf_change.js';
import { EntryType } from '../../src/raft/message.js';
import type { LogEntry, HardState, SnapshotMeta } from '../../src/raft/message.js';
import { testConfig } from '../raft/support/group.js';
import { type Letter, LetteredNode } from '../raft/support/lettered_node.js';
import type { ReadOnlyOption } from '../../src/raft/config.js';
import { ScriptStorage, ScriptStorageError } from './script_storage.js';

export const electionTick = 3;

/** The node options that the add-nodes directive sets. */
export interface NodeOptions {
  readonly bootstrap: SnapshotMeta | null;
  readonly inflight: number;
  readonly asyncStorageWrites: boolean;
  readonly preVote: boolean;
  readonly checkQuorum: boolean;
  readonly stepDownOnRemoval: boolean;
  readonly disableConfChangeValidation: boolean;
  readonly maxCommittedSizePerReady: number;
  readonly readOnlyOption: ReadOnlyOption;
}

/** A Raft core with its storage, its storage work queues, and a state machine that stores no data. */
export class ScriptNode {
  readonly id: number;
  readonly core: LetteredNode;
  readonly storage: ScriptStorage;
  readonly async: boolean;
  readonly appendQueue: Letter[] = [];
  readonly applyQueue: Letter[] = [];
  /** Called for each entry before it is applied. */
  onApply: (entry: LogEntry) => void = () => undefined;

  constructor(id: number, o: NodeOptions) {
    this.id = id;
    this.async = o.asyncStorageWrites;
    this.storage = new ScriptStorage(o.bootstrap);
    const config = testConfig(id, {
      ...o,
      electionTick,
      heartbeatTick: 1,
      maxInflightMsgs: o.inflight,
      applied: o.bootstrap?.index ?? 0,
      // The scripts expect the behaviour of etcd's library, which differs from a store's in these settings.
      earlyVoteRequests: true,
      disableProposalForwarding: false,
      eager: true,
    });
    this.core = new LetteredNode(config, this.storage);
  }

  persist(hardState: HardState | null, entries: readonly LogEntry[], snapshot: SnapshotMeta | null): void {
    if (hardState !== null) this.storage.hardState = hardState;
    if (snapshot === null) {
      this.storage.append(entries);
      return;
    }
    if (entries.length > 0) throw new ScriptStorageError("can't apply snapshot and entries at the same time");
    this.storage.reset(snapshot);
  }

  apply(entries: readonly LogEntry[]): void {
    for (const entry of entries) {
      this.onApply(entry);
      let confState = must(this.storage.history[this.storage.history.length - 1], 'history').confState;
      if (entry.type !== EntryType.EntryNormal) {
        confState = this.core.applyConfChange(must(decodeConfChange(entry.data), 'a membership change'));
      }
      this.storage.history.push({ index: entry.index, term: entry.term, confState });
    }
  }
}
