import { assert } from '../../../src/base/assert.js';
import type { RaftSettings, ReplicaStart } from '../../../src/raft/config.js';
import { entriesBytes, type LogEntry, type Message, MsgType, newMessage } from '../../../src/raft/message.js';
import { RawNode } from '../../../src/raft/raw_node.js';
import type { Ready, StepResult } from '../../../src/raft/ready.js';
import type { RaftStatus } from '../../../src/raft/status.js';
import type { RaftStorage } from '../../../src/raft/storage.js';

/** The ids of the storage threads, as senders and receivers of MsgStorage*. */
export const appendThread = -1;
export const applyThread = -2;

export interface RaftConfig extends RaftSettings, ReplicaStart {}

/** A message with `responses` that are stepped or sent once its storage work is done. */
export interface Letter extends Message {
  readonly responses?: readonly Message[];
}

export interface LetteredReady extends Ready {
  readonly messages: readonly Letter[];
  /** Null if unchanged since the last Ready. */
  readonly softState: Pick<RaftStatus, 'leaderId' | 'role'> | null;
  /** True when entries, the term or the vote have to be synced before deferred messages leave. */
  readonly mustSync: boolean;
}

/**
 * A core that represents storage work as messages, as etcd's library and its conformance tests do. Tests can
 * then delay, reorder and print that work like any other message.
 *
 * - With asyncStorageWrites, the work is MsgStorageAppend and MsgStorageApply, each with its responses.
 * - Otherwise, the host does the work of a Ready and then calls advance().
 */
export class LetteredNode extends RawNode {
  readonly id: number;
  readonly #isAsync: boolean;
  /** The messages that advance() will step, or null if no Ready is outstanding. */
  #onAdvance: readonly Message[] | null = null;
  /** The state reported by the last Ready. */
  #reported: Pick<RaftStatus, 'leaderId' | 'role' | 'term' | 'vote'>;

  constructor(config: RaftConfig, storage: RaftStorage) {
    super(config, config, storage);
    this.id = config.id;
    this.#isAsync = config.asyncStorageWrites;
    this.#reported = this.status();
  }

  override ready(): LetteredReady {
    assert(this.#onAdvance === null, 'raft: advance() comes before the next ready()');
    const ready = this.#withStatusChanges(super.ready());
    const deferred = [...ready.messagesAfterSync, ...this.#storedLetter(ready)];
    if (this.#isAsync) return { ...ready, messages: [...ready.messages, ...this.#workOf(ready, deferred)] };
    this.#onAdvance = [...deferred.filter((m) => m.to === this.id), ...this.#appliedLetter(ready.committedEntries)];
    return { ...ready, messages: [...ready.messages, ...deferred.filter((m) => m.to !== this.id)] };
  }

  #withStatusChanges(ready: Ready): LetteredReady {
    const { leaderId, role } = this;
    const reported = this.#reported;
    const { term, vote } = ready.hardState ?? reported;
    this.#reported = { leaderId, role, term, vote };
    const softState = leaderId === reported.leaderId && role === reported.role ? null : { leaderId, role };
    return {
      ...ready,
      softState,
      mustSync: ready.entries.length > 0 || term !== reported.term || vote !== reported.vote,
    };
  }

  /** Reports that the work of the last Ready is done. */
  advance(): void {
    const steps = this.#onAdvance;
    assert(steps !== null, 'raft: advance() follows a ready()');
    this.#onAdvance = null;
    for (const m of steps) this.step(m);
  }

  override step(m: Message): StepResult {
    if (m.type === MsgType.MsgStorageAppendResp && m.from === appendThread) {
      this.storedTo({ term: m.term, index: m.index, logTerm: m.logTerm, snapshot: m.snapshot });
    } else if (m.type === MsgType.MsgStorageApplyResp && m.from === applyThread) {
      this.appliedTo(m.entries.at(-1)?.index ?? 0, entriesBytes(m.entries));
    } else {
      return super.step(m);
    }
    return { ok: true };
  }

  #workOf({ hardState, entries, snapshot, committedEntries }: Ready, deferred: readonly Message[]): Letter[] {
    const work: Letter[] = [];
    if (entries.length > 0 || hardState !== null || snapshot !== null || deferred.length > 0) {
      const append = newMessage(MsgType.MsgStorageAppend, this.id, appendThread);
      work.push({ ...append, ...hardState, entries, snapshot, responses: deferred });
    }
    if (committedEntries.length > 0) {
      const apply = newMessage(MsgType.MsgStorageApply, this.id, applyThread);
      work.push({ ...apply, entries: committedEntries, responses: this.#appliedLetter(committedEntries) });
    }
    return work;
  }

  #storedLetter({ mark }: Ready): Message[] {
    return mark === null ? [] : [{ ...newMessage(MsgType.MsgStorageAppendResp, appendThread, this.id), ...mark }];
  }

  #appliedLetter(entries: readonly LogEntry[]): Message[] {
    if (entries.length === 0) return [];
    return [{ ...newMessage(MsgType.MsgStorageApplyResp, applyThread, this.id), entries }];
  }
}
