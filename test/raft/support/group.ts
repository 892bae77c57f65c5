import { must } from '../../../src/base/assert.js';
import { Prng } from '../../../src/base/prng.js';
import { productionModes } from '../../../src/raft/config.js';
import { ConfChangeTransition, ConfChangeType, decodeConfChange } from '../../../src/raft/confchange/conf_change.js';
import type { ConfChange } from '../../../src/raft/confchange/conf_change.js';
import { emptyConfState } from '../../../src/raft/confchange/conf_state.js';
import { emptyBuffer, EntryType, newMessage } from '../../../src/raft/message.js';
import type { ConfState, LogEntry, Message, MsgType, SnapshotMeta } from '../../../src/raft/message.js';
import type { ReadState } from '../../../src/raft/ready.js';
import { MemoryRaftStorage } from './memory_storage.js';
import { appendThread, applyThread, type Letter, LetteredNode, type RaftConfig } from './lettered_node.js';

/* A test group whose network and disks make progress only when the test tells them to. */

export const electionTick = 10;
export const heartbeatTick = 2;

/**
 * Returns the settings of a store, without its size limits and leases. A test overrides the settings that it
 * examines.
 */
export function testConfig(id: number, overrides: Partial<RaftConfig> = {}): RaftConfig {
  const prng = new Prng(id);
  return {
    id,
    electionTick,
    heartbeatTick,
    maxSizePerMsg: Infinity,
    maxCommittedSizePerReady: Infinity,
    maxInflightMsgs: 256,
    maxInflightBytes: Infinity,
    maxUncommittedEntriesSize: Infinity,
    applied: 0,
    ...productionModes,
    readOnlyOption: 'safe',
    random: () => prng.random(),
    ...overrides,
  };
}

export function voters(...ids: number[]): ConfState {
  return { ...emptyConfState, voters: ids };
}

/** No test needs nearly as many steps in one loop. The limit turns a livelock into a quick failure. */
const stepsMax = 5_000;

function checkSteps(step: number): void {
  if (step >= stepsMax) throw new Error(`the Raft group is still busy after ${stepsMax} steps`);
}

/** One peer with its storage and a state machine that keeps what was applied. */
export class Peer {
  readonly id: number;
  readonly storage: MemoryRaftStorage;
  readonly config: RaftConfig;
  node: LetteredNode;
  readonly applied: LogEntry[] = [];
  readonly readStates: ReadState[] = [];
  readonly appendQueue: Letter[] = [];
  readonly applyQueue: Letter[] = [];
  /** Messages that the host would put on the wire. */
  readonly outgoing: Message[] = [];

  constructor(config: RaftConfig, storage: MemoryRaftStorage) {
    this.id = config.id;
    this.config = config;
    this.storage = storage;
    this.node = new LetteredNode(config, storage);
  }

  /** Restarts the peer from its storage. */
  restart(overrides: Partial<RaftConfig> = {}): void {
    const applied = this.applied[this.applied.length - 1]?.index ?? this.config.applied;
    this.appendQueue.length = 0;
    this.applyQueue.length = 0;
    this.outgoing.length = 0;
    this.node = new LetteredNode({ ...this.config, applied, ...overrides }, this.storage);
  }

  /** Handles one Ready. In async mode, the storage work is only queued. */
  handleReady(): void {
    const ready = this.node.ready();
    this.readStates.push(...ready.readStates);
    if (!this.config.asyncStorageWrites) {
      if (ready.hardState !== null) this.storage.hardState = ready.hardState;
      this.#store(ready.entries, ready.snapshot);
      this.#apply(ready.committedEntries);
    }
    for (const m of ready.messages) {
      if (m.to === appendThread) this.appendQueue.push(m);
      else if (m.to === applyThread) this.applyQueue.push(m);
      else this.outgoing.push(m);
    }
    if (!this.config.asyncStorageWrites) this.node.advance();
  }

  handleReadys(): void {
    for (let step = 0; this.node.hasReady(); step++) {
      checkSteps(step);
      this.handleReady();
    }
  }

  /** Runs all Readys and all storage work. */
  work(): void {
    for (let step = 0; ; step++) {
      checkSteps(step);
      if (this.node.hasReady()) this.handleReady();
      else if (this.appendQueue.length > 0) this.sync();
      else if (this.applyQueue.length > 0) this.applyOne();
      else return;
    }
  }

  /** Completes one queued append, and steps or sends its responses. */
  sync(): void {
    const m = must(this.appendQueue.shift(), 'append work');
    if (m.term !== 0) this.storage.hardState = { term: m.term, vote: m.vote, commit: m.commit };
    this.#store(m.entries, m.snapshot);
    this.#respond(m);
  }

  applyOne(): void {
    const m = must(this.applyQueue.shift(), 'apply work');
    this.#apply(m.entries);
    this.#respond(m);
  }

  #respond(m: Letter): void {
    for (const response of m.responses ?? []) {
      if (response.to === this.id) this.node.step(response);
      else this.outgoing.push(response);
    }
  }

  #store(entries: readonly LogEntry[], snapshot: SnapshotMeta | null): void {
    if (snapshot !== null) this.storage.reset(snapshot);
    this.storage.append(entries);
  }

  #apply(entries: readonly LogEntry[]): void {
    for (const entry of entries) {
      if (entry.type !== EntryType.EntryNormal) {
        const change = must(decodeConfChange(entry.data), 'a membership change');
        this.storage.confState = this.node.applyConfChange(change);
      }
      this.applied.push(entry);
    }
  }

  /** Payloads of applied entries that have one. */
  get values(): string[] {
    return this.applied
      .filter((e) => e.type === EntryType.EntryNormal && e.data.length > 0)
      .map((e) => e.data.toString());
  }

  tick(times = 1): void {
    for (let i = 0; i < times; i++) this.node.tick();
  }
}

export class Group {
  readonly peers: Peer[];
  /** The messages in flight. */
  network: Message[] = [];

  constructor(size: number, overrides: Partial<RaftConfig> = {}, conf?: ConfState) {
    const ids = Array.from({ length: size }, (_, i) => i + 1);
    const confState = conf ?? voters(...ids);
    this.peers = ids.map((id) => new Peer(testConfig(id, overrides), new MemoryRaftStorage(confState)));
  }

  peer(id: number): Peer {
    return must(this.peers[id - 1], `peer ${String(id)}`);
  }

  /** Adds a peer with an empty log and configuration. */
  addBlank(overrides: Partial<RaftConfig> = {}): Peer {
    const peer = new Peer(testConfig(this.peers.length + 1, overrides), new MemoryRaftStorage(emptyConfState));
    this.peers.push(peer);
    return peer;
  }

  /** Runs all Readys and storage work of one peer, and moves its messages to the network. */
  work(peer: Peer): void {
    peer.work();
    this.collect(peer);
  }

  collect(peer: Peer): void {
    this.network.push(...peer.outgoing.splice(0));
  }

  /** Runs until the group is idle, delivering only the `wanted` messages. Only peers in `alive` take part. */
  settle(wanted: (m: Message) => boolean = () => true, alive: readonly number[] = this.peers.map((p) => p.id)): void {
    for (let step = 0; ; step++) {
      checkSteps(step);
      for (const id of alive) this.work(this.peer(id));
      const messages = this.network;
      this.network = [];
      if (messages.length === 0) return;
      for (const m of messages) if (wanted(m) && alive.includes(m.to)) this.peer(m.to).node.step(m);
    }
  }

  /** Makes a peer campaign and runs until the group is idle. */
  elect(id: number, alive?: readonly number[]): Peer {
    const peer = this.peer(id);
    peer.node.campaign();
    this.settle(undefined, alive);
    return peer;
  }

  /** Proposes a value on a peer and runs until the group is idle. */
  propose(id: number, value: string, alive?: readonly number[]): void {
    this.peer(id).node.propose(Buffer.from(value));
    this.settle(undefined, alive);
  }
}

/** Returns a filter that drops all messages from or to these replicas. */
export function without(...ids: number[]): (m: Message) => boolean {
  return (m) => !ids.includes(m.from) && !ids.includes(m.to);
}

export function normal(term: number, index: number, value = ''): LogEntry {
  return { term, index, type: EntryType.EntryNormal, data: Buffer.from(value) };
}

/** A message with the given fields. */
export function message(type: MsgType, from: number, to: number, fields: Partial<Message> = {}): Message {
  return Object.assign(newMessage(type, from, to), fields);
}

export function changeOf(
  changes: readonly (readonly ['add' | 'learner' | 'remove', number])[],
  transition: ConfChangeTransition = ConfChangeTransition.Auto,
): ConfChange {
  const types = {
    add: ConfChangeType.AddNode,
    learner: ConfChangeType.AddLearnerNode,
    remove: ConfChangeType.RemoveNode,
  } as const;
  return {
    transition,
    changes: changes.map(([what, id]) => ({ type: types[what], replicaId: id })),
    context: emptyBuffer,
  };
}
