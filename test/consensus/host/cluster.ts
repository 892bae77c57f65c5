import { silentLogger } from '../../../src/base/logger.js';
import { AssertionError, must } from '../../../src/base/assert.js';
import { Prng } from '../../../src/base/prng.js';
import { CachedEngine } from '../../../src/storage/cached_engine.js';
import type { Engine } from '../../../src/storage/engine.js';
import { cacheBytesMin } from '../../../src/storage/limits.js';
import { MemoryEngine } from '../../../src/storage/memory/memory_engine.js';
import type {
  Group,
  GroupSpec,
  HostCallbacks,
  ProposalOutcome,
  ReadFailure,
} from '../../../src/consensus/host/host.js';
import { MultiRaft } from '../../../src/consensus/host/multiraft.js';
import { type MultiRaftOptionsInput, resolveRaftTiming } from '../../../src/consensus/host/options.js';
import { type LogRecord, openRaftLog, type RaftLog } from '../../../src/consensus/log/raft_log.js';
import {
  type LinkPolicy,
  MemoryNetwork,
  MemoryTransport,
} from '../../../src/testing/simulated/memory_network/memory_network.js';
import { MemoryDisk } from '../../../src/testing/simulated/memory_disk.js';
import { VirtualRuntime } from '../../../src/testing/simulated/virtual_runtime.js';
import {
  emptyConfState,
  readRecords,
  toyCommand,
  ToyStateMachine,
  writeRecord,
  type ToyRecord,
} from './toy_state_machine.js';
import { withOverrides } from '../../support/overrides.js';
import { SimClock } from '../../sim/sim_clock.js';

/** Where every initial replica's log begins. */
export const origin = { index: 5, term: 5 };

/** A running host and its dependencies. */
export interface TestHost {
  readonly hostId: number;
  readonly runtime: VirtualRuntime;
  readonly disk: MemoryDisk;
  /** The engine that the host and its state machines use, which may have a cache. */
  readonly store: Engine;
  /** The underlying engine, without any cache. */
  readonly engine: MemoryEngine;
  readonly log: RaftLog;
  readonly transport: MemoryTransport;
  readonly multiRaft: MultiRaft;
  readonly machines: Map<number, ToyStateMachine>;
  /** Records of each log write so far. */
  readonly writes: (readonly LogRecord[])[];
  readonly fatals: Error[];
  readonly gone: { groupId: number; replicaId: number }[];
  callbacks: Partial<HostCallbacks>;
}

export interface ClusterOptions {
  readonly hosts?: number;
  readonly seed?: number;
  readonly options?: MultiRaftOptionsInput;
  /** The hosts that use leases although `options` does not. */
  readonly leaseHosts?: readonly number[];
  readonly network?: { readonly policy: LinkPolicy; readonly packetLoss: () => number };
  readonly segmentBytes?: number;
  /** The clock rate of each host, by host id. The default is 1. */
  readonly clockRates?: Readonly<Record<number, number>>;
  /** The size of the log's cache. With a small cache, entries for followers are read from disk. */
  readonly logCacheBytes?: number;
  /** The hard limit of the log, by host id. No test reaches the default. */
  readonly logBytesHardMax?: Readonly<Record<number, number>>;
  /** Whether the hosts' engines have a value cache, as a store's engine does. */
  readonly cached?: boolean;
}

/** A few hosts in one process on a virtual clock, network and disk, with toy state machines. */
export class Cluster {
  readonly clock = new SimClock();
  readonly hosts = new Map<number, TestHost>();
  readonly network: MemoryNetwork;
  /** A change takes effect at the next start of a host. */
  readonly leaseHosts: Set<number>;
  readonly #settings: ClusterOptions;
  readonly #disks = new Map<number, MemoryDisk>();
  readonly #engines = new Map<number, MemoryEngine>();
  readonly #prng: Prng;
  #incarnation = 0;

  private constructor(settings: ClusterOptions) {
    this.#settings = settings;
    this.#prng = new Prng(settings.seed ?? 1);
    this.leaseHosts = new Set(settings.leaseHosts);
    this.network = new MemoryNetwork({
      ...settings.network,
      runtime: this.#newRuntime(),
      deliver: (hostId, receive) => {
        const host = this.hosts.get(hostId);
        if (host === undefined) receive();
        else host.runtime.run(receive);
      },
    });
  }

  static async start(settings: ClusterOptions = {}): Promise<Cluster> {
    const cluster = new Cluster(settings);
    for (let id = 1; id <= (settings.hosts ?? 3); id++) await cluster.startHost(id);
    await cluster.clock.advance(1_000);
    return cluster;
  }

  host(hostId: number): TestHost {
    return must(this.hosts.get(hostId), `host ${String(hostId)}`);
  }

  /** Starts a host from its existing disk and engine. */
  async startHost(hostId: number, before?: (host: TestHost) => void): Promise<TestHost> {
    return this.clock.resolve(this.#openHost(hostId, before));
  }

  /** Shuts a host down cleanly. */
  async stopHost(hostId: number): Promise<void> {
    const host = this.host(hostId);
    this.hosts.delete(hostId);
    await this.clock.resolve(host.multiRaft.close());
    await this.clock.resolve(host.engine.close());
    this.#engines.set(hostId, host.engine.reopen());
  }

  /** Simulates a power failure, which may lose unsynced writes. */
  async crashHost(hostId: number): Promise<void> {
    const host = this.host(hostId);
    this.hosts.delete(hostId);
    host.runtime.kill();
    this.network.unlisten(`host-${String(hostId)}`, hostId);
    for (const other of this.#disks.keys()) if (other !== hostId) this.network.disconnect(hostId, other);
    host.disk.powerCut();
    this.#engines.set(
      hostId,
      host.engine.crash(() => this.#prng.random()),
    );
    await this.clock.settle();
  }

  /** Blocks all syncs of a host's disk until the returned function is called. */
  holdSyncs(hostId: number): () => void {
    let release = (): void => undefined;
    const gate = new Promise<void>((resolve) => (release = resolve));
    const { disk } = this.host(hostId);
    disk.intercept = (operation) => (operation === 'datasync' ? gate : undefined);
    return () => {
      disk.intercept = null;
      release();
    };
  }

  /** Makes a group with a replica on each of these hosts; replica ids are groupId * 10 + hostId. */
  async addGroup(groupId: number, hostIds: readonly number[] = [1, 2, 3], leader = 0): Promise<void> {
    const voters = hostIds.map((hostId) => groupId * 10 + hostId);
    const hosts = Object.fromEntries(hostIds.map((hostId) => [groupId * 10 + hostId, hostId]));
    const confState = { ...emptyConfState, voters };
    const added = hostIds.map(async (hostId) => {
      const replicaId = groupId * 10 + hostId;
      const record: ToyRecord = { groupId, replicaId, ...origin, confState, hosts };
      await writeRecord(this.host(hostId).engine, record);
      await this.addReplica(this.host(hostId), record, { bootstrap: origin, campaign: hostId === leader });
    });
    await this.clock.resolve(Promise.all(added));
  }

  addReplica(host: TestHost, record: ToyRecord, extra: Partial<GroupSpec> = {}): Promise<Group> {
    return host.multiRaft.addGroup(this.specOf(host, record, extra));
  }

  specOf(host: TestHost, record: ToyRecord, extra: Partial<GroupSpec> = {}): GroupSpec {
    const stateMachine = new ToyStateMachine(host.store, record);
    host.machines.set(record.groupId, stateMachine);
    stateMachine.onRemoved = () => void host.multiRaft.removeGroup(record.groupId);
    const { groupId, replicaId, index, term, confState } = record;
    return { groupId, replicaId, stateMachine, applied: { index, term }, confState, ...extra };
  }

  group(hostId: number, groupId: number): Group {
    return must(this.host(hostId).multiRaft.group(groupId), `group ${String(groupId)} on host ${String(hostId)}`);
  }

  machine(hostId: number, groupId: number): ToyStateMachine {
    return must(this.host(hostId).machines.get(groupId), `machine ${String(groupId)} on host ${String(hostId)}`);
  }

  /** Returns the running host that leads the group in the highest term, or 0. */
  leaderHost(groupId: number): number {
    let leader = 0;
    let term = -1;
    for (const [hostId, host] of this.hosts) {
      const group = host.multiRaft.group(groupId);
      if (group?.isLeader() !== true || group.term() < term) continue;
      leader = hostId;
      term = group.term();
    }
    return leader;
  }

  async waitForLeader(groupId: number): Promise<number> {
    await this.clock.until(() => this.leaderHost(groupId) !== 0, `group ${String(groupId)} has a leader`);
    return this.leaderHost(groupId);
  }

  leaderGroup(groupId: number): Group {
    return this.group(this.leaderHost(groupId), groupId);
  }

  set(group: Group, key: string, value: string): Promise<ProposalOutcome> {
    return new Promise((resolve) =>
      group.propose({ kind: 'write', bytes: toyCommand({ op: 'set', key, value }) }, resolve),
    );
  }

  cas(group: Group, key: string, expected: string | null, value: string): Promise<ProposalOutcome> {
    return new Promise((resolve) =>
      group.propose({ kind: 'write', bytes: toyCommand({ op: 'cas', key, expected, value }) }, resolve),
    );
  }

  /** A linearizable read: the value, or the failure. */
  read(hostId: number, groupId: number, key: string): Promise<string | null | ReadFailure> {
    return new Promise((resolve, reject) => {
      this.group(hostId, groupId).readIndex((failure) => {
        if (failure !== null) resolve(failure);
        else this.machine(hostId, groupId).get(key).then(resolve, reject);
      });
    });
  }

  /** Waits until every running replica of a group has applied the same index as its leader. */
  async waitForCaughtUp(groupId: number): Promise<void> {
    await this.clock.until(
      () => {
        const leader = this.leaderHost(groupId);
        if (leader === 0) return false;
        const status = this.group(leader, groupId).status();
        if (status.applied !== status.lastIndex) return false;
        for (const host of this.hosts.values()) {
          const group = host.multiRaft.group(groupId);
          if (group !== undefined && group.status().applied !== status.applied) return false;
        }
        return true;
      },
      `group ${String(groupId)} is caught up everywhere`,
    );
  }

  /** Closes all hosts. */
  async close(): Promise<void> {
    for (const host of this.hosts.values()) await this.clock.resolve(host.multiRaft.close());
  }

  #newRuntime(rate = 1): VirtualRuntime {
    return new VirtualRuntime(this.clock, this.#prng.nextU32(), { rate, offsetMs: 0 });
  }

  #diskOf(hostId: number): MemoryDisk {
    const disk = this.#disks.get(hostId) ?? new MemoryDisk({ prng: new Prng(this.#prng.nextU32()) });
    this.#disks.set(hostId, disk);
    return disk;
  }

  async #openHost(hostId: number, before?: (host: TestHost) => void): Promise<TestHost> {
    const runtime = this.#newRuntime(this.#settings.clockRates?.[hostId]);
    const disk = this.#diskOf(hostId);
    const engine = this.#engines.get(hostId) ?? new MemoryEngine();
    const store = this.#settings.cached === true ? new CachedEngine(engine, cacheBytesMin) : engine;
    const fatals: Error[] = [];
    const { logCacheBytes, logBytesHardMax = {} } = this.#settings;
    const hardMax = logBytesHardMax[hostId];
    const log = await openRaftLog({
      disk,
      directory: '/log',
      runtime,
      logger: silentLogger,
      onFatal: (error) => void fatals.push(error),
      // Keep segments small, because the in-memory disk copies a file on every write.
      segmentBytes: this.#settings.segmentBytes ?? 128 * 1024,
      ...(logCacheBytes === undefined ? {} : { cacheBytesMax: logCacheBytes }),
      ...(hardMax === undefined ? {} : { logBytesHardMax: hardMax, logBytesMax: hardMax / 4 }),
    });
    const writes: (readonly LogRecord[])[] = [];
    const transport = this.#transportOf(hostId, runtime);
    const host: TestHost = {
      hostId,
      runtime,
      disk,
      store,
      engine,
      log,
      transport,
      multiRaft: new MultiRaft({
        hostId,
        runtime,
        logger: silentLogger,
        log: watchWrites(log, writes),
        engine: store,
        transport,
        disk,
        stagingDirectory: '/staging',
        callbacks: this.#callbacksOf(() => host),
        options: this.#optionsOf(hostId),
      }),
      machines: new Map(),
      writes,
      fatals,
      gone: [],
      callbacks: {},
    };
    before?.(host);
    for (const record of await readRecords(engine)) await this.addReplica(host, record);
    host.multiRaft.start();
    this.#connect(host);
    this.hosts.set(hostId, host);
    return host;
  }

  #optionsOf(hostId: number): MultiRaftOptionsInput {
    return { ...this.#settings.options, ...(this.leaseHosts.has(hostId) && { leases: true }) };
  }

  #transportOf(hostId: number, runtime: VirtualRuntime): MemoryTransport {
    return new MemoryTransport({
      hostId,
      clusterId: 1,
      incarnation: ++this.#incarnation,
      raftTiming: resolveRaftTiming(this.#optionsOf(hostId)),
      runtime,
      logger: silentLogger,
      network: this.network,
      address: `host-${String(hostId)}`,
    });
  }

  #connect(host: TestHost): void {
    for (const other of this.hosts.values()) {
      if (other.hostId === host.hostId) continue;
      other.transport.setPeer(host.hostId, `host-${String(host.hostId)}`);
    }
    for (let id = 1; id <= 9; id++) {
      if (id !== host.hostId && (this.hosts.has(id) || this.#disks.has(id))) {
        host.transport.setPeer(id, `host-${String(id)}`);
      }
    }
  }

  #callbacksOf(host: () => TestHost): HostCallbacks {
    return {
      unknownGroup: (fromHost, groupId, message) => {
        const custom = host().callbacks.unknownGroup;
        if (custom !== undefined) {
          custom(fromHost, groupId, message);
          return;
        }
        // A stale replica must be removed first.
        if (host().multiRaft.group(groupId) !== undefined) return;
        const record = { groupId, replicaId: message.to, index: 0, term: 0, confState: emptyConfState, hosts: {} };
        this.addReplica(host(), record).catch((error: unknown) => {
          // Ignore other errors: a crash may lose the group's record but keep its log, and its creator
          // retries.
          if (error instanceof AssertionError) host().fatals.push(error);
        });
      },
      acceptSnapshot: (groupId, head, bytes) => host().callbacks.acceptSnapshot?.(groupId, head, bytes) ?? true,
      onUnknownSender: (groupId, message) => host().callbacks.onUnknownSender?.(groupId, message) ?? null,
      dataLost: (groupId, replicaId) => host().callbacks.dataLost?.(groupId, replicaId),
      onRemoved: (groupId, replicaId) => void host().gone.push({ groupId, replicaId }),
      forwarded: (fromHost, payload) => must(host().callbacks.forwarded, 'forwarded')(fromHost, payload),
      fatal: (error) => void host().fatals.push(error),
    };
  }
}

function watchWrites(log: RaftLog, writes: (readonly LogRecord[])[]): RaftLog {
  let taken: LogRecord[] = [];
  const watched: Pick<RaftLog, 'take' | 'flush' | 'write'> = {
    take: (records) => {
      const took = log.take(records);
      if (took) taken.push(...records);
      return took;
    },
    flush: () => {
      if (taken.length > 0) writes.push(taken);
      taken = [];
      return log.flush();
    },
    write: (records) => {
      writes.push(records);
      return log.write(records);
    },
  };
  return withOverrides(log, watched);
}
