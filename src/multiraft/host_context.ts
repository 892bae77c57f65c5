import type { Disk, DiskSpaceLevel } from '../base/disk.js';
import type { Logger } from '../base/logger.js';
import type { Runtime } from '../base/runtime.js';
import type { Engine } from '../engine/engine.js';
import type { RaftLog } from '../raftlog/raft_log.js';
import type { StreamTransport } from '../transport/stream_transport.js';
import type { Counters, HostCallbacks } from './host.js';
import type { HostLeaseClock } from './liveness/lease_clock.js';
import type { MultiRaftOptions, MultiRaftOptionsInput } from './options.js';

export interface MultiRaftConfig {
  readonly hostId: number;
  readonly runtime: Runtime;
  readonly logger: Logger;
  /** Owned by the host from now on: close() closes it. */
  readonly log: RaftLog;
  readonly engine: Engine;
  /** Owned by the host from now on: close() closes it. */
  readonly transport: StreamTransport;
  readonly disk: Disk;
  /** Where incoming snapshots are staged. While the host runs, nobody else writes there. */
  readonly stagingDirectory: string;
  readonly callbacks: HostCallbacks;
  readonly options?: MultiRaftOptionsInput;
}

/** Limits the commands, of one group or of all, that were accepted and are not settled: number and bytes. */
export class Budget {
  readonly countMax: number;
  readonly bytesMax: number;
  count = 0;
  bytes = 0;

  constructor(countMax: number, bytesMax: number) {
    this.countMax = countMax;
    this.bytesMax = bytesMax;
  }

  fits(bytes: number, count = 1): boolean {
    return this.count + count <= this.countMax && this.bytes + bytes <= this.bytesMax;
  }

  take(bytes: number): void {
    this.count++;
    this.bytes += bytes;
  }

  give(count: number, bytes: number): void {
    this.count -= count;
    this.bytes -= bytes;
  }
}

/** What the parts of one host share. multiraft.ts wires the parts together. */
export interface HostContext extends MultiRaftConfig {
  readonly options: MultiRaftOptions;
  readonly budget: Budget;
  readonly counters: Counters;
  readonly leaseClock: HostLeaseClock;
  /** The number of ticks so far. All deadlines of the host count in ticks. */
  tick: number;
  /** The age of the oldest write that is not on disk yet, as of this tick, milliseconds; 0: there is none. */
  syncAgeMs: number;
  /** The disk has not synced for so long that nothing here should lead (unfit_disk.ts). */
  diskStalled: boolean;
  diskSpaceLevel: DiskSpaceLevel;
  /** The disk, the engine or an invariant failed: nothing is stepped, sent or reported any more (INV-24). */
  failed: boolean;
  closed: boolean;
  /** Schedules a turn of the host, unless one is scheduled. */
  wake(): void;
  /** Stops a group whose part of the log turned out to be damaged. */
  quarantine(groupId: number): void;
  /** Latches the failure and reports it once. */
  fail(error: unknown): void;
}

/** True while outcomes may be delivered and disks written. */
export function isRunning(host: HostContext): boolean {
  return !host.failed && !host.closed;
}
