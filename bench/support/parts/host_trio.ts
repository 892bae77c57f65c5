import { must } from '../../../src/base/assert.js';
import type { Disk, DiskFile } from '../../../src/base/disk.js';
import { silentLogger } from '../../../src/base/logger.js';
import { nodeRuntime } from '../../../src/base/node_runtime.js';
import type { Runtime, TimerHandle } from '../../../src/base/runtime.js';
import { MemoryEngine } from '../../../src/storage/memory/memory_engine.js';
import type { ApplyContext, Group, StateMachine, StateSnapshot } from '../../../src/consensus/host/host.js';
import type { Command } from '../../../src/net/wire/entry_codec.js';
import { MultiRaft } from '../../../src/consensus/host/multiraft.js';
import type { MultiRaftOptionsInput } from '../../../src/consensus/host/options.js';
import { emptyConfState } from '../../../src/raft/confchange/conf_state.js';
import { openRaftLog } from '../../../src/consensus/log/raft_log.js';
import { ownCpuMs } from '../process_meters.js';
import {
  healthyLink,
  MemoryNetwork,
  MemoryTransport,
} from '../../../src/testing/simulated/memory_network/memory_network.js';

const origin = { index: 5, term: 5 };
/** The tick interval. Timers with this period are the hosts' tickers, which tick() drives manually. */
const tickMs = 100;

/** A minimal state machine: it writes one put per command, and the applied index once per batch. */
class PutMachine implements StateMachine {
  readonly #groupId: number;
  readonly #position: Buffer;
  #index = 0;

  constructor(groupId: number) {
    this.#groupId = groupId;
    this.#position = Buffer.from(`position/${String(groupId)}`);
  }

  keysToRead(): null {
    return null;
  }

  apply(index: number, _term: number, commands: readonly Command[], ctx: ApplyContext): readonly unknown[] {
    this.#index = index;
    for (const command of commands) ctx.batch.put(this.#position, command.bytes);
    return commands;
  }

  acceptConfChange(): boolean {
    return true;
  }

  applyConfChange(): null {
    return null;
  }

  finishBatch(ctx: ApplyContext): void {
    const record = Buffer.allocUnsafe(8);
    record.writeDoubleBE(this.#index);
    ctx.batch.put(this.#position, record);
  }

  findHost(replicaId: number): number {
    return replicaId - this.#groupId * 10;
  }

  readonly snapshotFormatVersion = 1;

  openSnapshot(): Promise<StateSnapshot> {
    return Promise.reject(new Error('this benchmark does not use snapshots'));
  }

  installSnapshot(): Promise<void> {
    return Promise.reject(new Error('this benchmark does not use snapshots'));
  }

  leaderChanged(): void {
    // The benchmark does not need this notification.
  }
}

/** Three real hosts in this process, with an in-memory network, disks and engines, and manual ticks. */
export class HostTrio {
  readonly hosts: MultiRaft[] = [];
  readonly #tickers: (() => void)[] = [];
  /** The number of ticks so far. Each advances the hosts' clocks by tickMs without any real time passing. */
  #ticks = 0;

  /** Starts three hosts with `groups` groups whose leaders are spread evenly over the hosts. */
  static async start(groups: number, options: MultiRaftOptionsInput = {}): Promise<HostTrio> {
    const trio = new HostTrio();
    const runtime = trio.#runtime();
    const network = new MemoryNetwork({ runtime, policy: { ...healthyLink, delayMinMs: 0, delayMaxMs: 0 } });
    for (const hostId of [1, 2, 3]) trio.hosts.push(await makeHost(hostId, runtime, network, options));
    for (const host of trio.hosts) host.start();
    await turns(20);
    for (let groupId = 1; groupId <= groups; groupId++) {
      await Promise.all(trio.hosts.map((host) => trio.#addReplica(host, groupId)));
    }
    for (let i = 0; trio.leaders().some((leader) => leader === null); i++) {
      if (i > 1000) throw new Error('some groups elected no leader');
      await trio.tick();
    }
    return trio;
  }

  /** Returns the leader of each group, or null for a group without a leader. */
  leaders(): (Group | null)[] {
    const first = must(this.hosts[0], 'host');
    return [...first.groups()].map(
      ({ groupId }) => this.hosts.map((host) => must(host.group(groupId), 'group')).find((g) => g.isLeader()) ?? null,
    );
  }

  /** Ticks every host without running the resulting work. Returns the CPU milliseconds per host. */
  tickOnly(): number {
    this.#ticks++;
    const startMs = ownCpuMs();
    for (const tick of this.#tickers) tick();
    return (ownCpuMs() - startMs) / this.#tickers.length;
  }

  /** Ticks every host and runs the resulting work. */
  async tick(): Promise<void> {
    this.tickOnly();
    await this.settle();
  }

  /**
   * Yields to the event loop until a tick's messages have their responses. A heartbeat takes six iterations.
   */
  async settle(): Promise<void> {
    await turns(12);
  }

  async close(): Promise<void> {
    for (const host of this.hosts) await host.close();
  }

  #runtime(): Runtime {
    const node = nodeRuntime();
    return {
      ...node,
      nowMs: () => node.nowMs() + this.#ticks * tickMs,
      after: (delayMs, fn) => (delayMs === 0 ? nextTurnTimer(fn) : node.after(delayMs, fn)),
      every: (periodMs, fn) => {
        if (periodMs !== tickMs) return node.every(periodMs, fn);
        this.#tickers.push(fn);
        return { cancel: () => void this.#tickers.splice(this.#tickers.indexOf(fn), 1) };
      },
    };
  }

  #addReplica(host: MultiRaft, groupId: number): Promise<Group> {
    const voters = [1, 2, 3].map((id) => groupId * 10 + id);
    return host.addGroup({
      groupId,
      replicaId: groupId * 10 + host.hostId,
      stateMachine: new PutMachine(groupId),
      applied: origin,
      confState: { ...emptyConfState, voters },
      bootstrap: origin,
      campaign: groupId % 3 === host.hostId - 1,
    });
  }
}

async function makeHost(
  hostId: number,
  runtime: Runtime,
  network: MemoryNetwork,
  options: MultiRaftOptionsInput,
): Promise<MultiRaft> {
  const address = (id: number): string => `host-${String(id)}`;
  const onFatal = (error: Error): never => {
    throw error;
  };
  const host = { hostId, runtime, logger: silentLogger };
  const transport = new MemoryTransport({ ...host, clusterId: 1, incarnation: 1, network, address: address(hostId) });
  for (const other of [1, 2, 3]) if (other !== hostId) transport.setPeer(other, address(other));
  return new MultiRaft({
    ...host,
    log: await openRaftLog({ ...host, disk, directory: '/log', onFatal }),
    engine: new MemoryEngine(),
    transport,
    disk,
    stagingDirectory: '/staging',
    callbacks: {
      unknownGroup: () => null,
      dataLost: () => undefined,
      onRemoved: () => undefined,
      forwarded: () => Promise.reject(new Error('this benchmark does not forward requests')),
      fatal: onFatal,
    },
    options: { tickMs, compaction: { checkMs: 1_000, entriesMin: 8_192 }, ...options },
  });
}

const done = (): Promise<void> => Promise.resolve();

/** Discards all data, because no log is reopened here. A sync takes one event loop iteration. */
const file: DiskFile = {
  size: () => Promise.resolve(0),
  read: (_position, length) => Promise.resolve(Buffer.alloc(length)),
  write: done,
  writeThrough: () => turns(1),
  datasync: () => turns(1),
  close: done,
};
const disk: Disk = {
  open: () => Promise.resolve(file),
  list: () => Promise.resolve([]),
  makeDirectory: done,
  rename: done,
  unlink: done,
  syncDirectory: done,
  space: () => Promise.resolve({ freeBytes: 2 ** 40, totalBytes: 2 ** 40 }),
};

function nextTurnTimer(fn: () => void): TimerHandle {
  const immediate = setImmediate(fn);
  return { cancel: () => clearImmediate(immediate) };
}

/** Yields to the event loop `count` times. */
async function turns(count: number): Promise<void> {
  for (let i = 0; i < count; i++) await new Promise((resolve) => setImmediate(resolve));
}
