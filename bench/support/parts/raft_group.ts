import { assert, must } from '../../../src/base/assert.js';
import { nodeRuntime } from '../../../src/base/node_runtime.js';
import { Prng } from '../../../src/base/prng.js';
import { HostLeaseClock } from '../../../src/consensus/host/liveness/lease_clock.js';
import { defaultOptions } from '../../../src/consensus/host/options.js';
import { coreSettings } from '../../../src/consensus/host/replica/peer_parts.js';
import type { RaftSettings } from '../../../src/raft/config.js';
import { emptyConfState } from '../../../src/raft/confchange/conf_state.js';
import type { Message } from '../../../src/raft/message.js';
import { entriesBytes } from '../../../src/raft/message.js';
import { RawNode } from '../../../src/raft/raw_node.js';
import type { Ready } from '../../../src/raft/ready.js';
import { ArrayLog } from './array_log.js';

const options = { ...defaultOptions, leases: false };
export const { electionTicks, heartbeatTicks } = options;
/** The number of entries that compaction keeps. No follower lags nearly this far behind. */
const keptEntries = 8_192;
const confState = { ...emptyConfState, voters: [1, 2, 3] };

function settings(id: number, seed: number): RaftSettings {
  const prng = new Prng(seed * 3 + id);
  const leaseClock = new HostLeaseClock(nodeRuntime(), options);
  return coreSettings({ options, leaseClock }, () => prng.random());
}

/** A replica and its log. Storage writes complete immediately. */
class Replica {
  readonly node: RawNode;
  inbox: Message[] = [];
  /** The index of the last applied entry. */
  appliedIndex = 0;
  readonly #id: number;
  readonly #log = new ArrayLog(confState);
  readonly #send: (m: Message) => void;

  constructor(id: number, seed: number, send: (m: Message) => void) {
    this.#id = id;
    this.node = new RawNode(settings(id, seed), { id, applied: 0 }, this.#log);
    this.#send = send;
  }

  /** Steps the received messages and handles Readys until none remain. */
  work(): void {
    const { node, inbox } = this;
    if (inbox.length > 0) {
      this.inbox = [];
      for (const m of inbox) node.step(m);
    }
    while (node.hasReady()) this.#handle(node.ready());
  }

  #handle({ messages, entries, mark, messagesAfterSync, committedEntries }: Ready): void {
    const { node } = this;
    for (const m of messages) this.#send(m);
    this.#log.append(entries);
    const kept = this.#log.lastIndex() - this.#log.firstIndex();
    // Compact old entries, so that the cost per entry does not depend on the length of the run.
    if (kept > keptEntries * 2) this.#log.compact(this.#log.lastIndex() - keptEntries);
    for (const m of messagesAfterSync) {
      if (m.to === this.#id) node.step(m);
      else this.#send(m);
    }
    if (mark !== null) node.storedTo(mark);
    for (const entry of committedEntries) {
      assert(entry.index === this.appliedIndex + 1, 'entries are applied in order');
      this.appliedIndex = entry.index;
    }
    if (committedEntries.length > 0) node.appliedTo(this.appliedIndex, entriesBytes(committedEntries));
  }
}

/** A synchronous group of three replicas in one process. The first replica is the leader. */
export class RaftGroup {
  readonly nodes: readonly RawNode[];
  readonly #replicas: readonly Replica[];
  readonly #leader: Replica;
  #messagesSent = 0;

  constructor(seed: number) {
    const send = (m: Message): void => {
      this.#messagesSent++;
      must(this.#replicas[m.to - 1], 'receiver').inbox.push(m);
    };
    this.#replicas = [1, 2, 3].map((id) => new Replica(id, seed, send));
    this.nodes = this.#replicas.map((replica) => replica.node);
    this.#leader = must(this.#replicas[0], 'leader');
    this.#leader.node.campaign();
    this.settle();
    assert(this.#leader.node.role === 'leader', 'the first replica is the leader');
  }

  /** Proposes `count` entries and runs until every replica has them and the leader has applied them. */
  round(payloads: readonly Buffer[], count: number): void {
    for (let i = 0; i < count; i++) {
      const result = this.#leader.node.propose(must(payloads[i], 'payload'));
      assert(result.ok, 'the leader accepts proposals');
    }
    this.settle();
    assert(this.#leader.appliedIndex === this.#leader.node.lastIndex, 'the leader has applied what was proposed');
  }

  /** Sends a heartbeat so that the followers learn the final commit index. Returns the last log index. */
  finish(): number {
    for (let i = 0; i < heartbeatTicks; i++) this.#leader.node.tick();
    this.settle();
    for (const replica of this.#replicas) {
      assert(replica.appliedIndex === this.#leader.node.lastIndex, 'every replica has applied every entry');
    }
    return this.#leader.node.lastIndex;
  }

  /** Runs the replicas until no message is in flight. */
  settle(): void {
    do {
      this.#messagesSent = 0;
      for (const replica of this.#replicas) replica.work();
    } while (this.#messagesSent > 0);
  }
}
