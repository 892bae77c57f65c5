import type { MemoryAccount } from '../../base/memory_account.js';
import type { Disk, DiskSpaceLevel } from '../../base/disk.js';
import type { Logger } from '../../base/logger.js';
import type { Runtime } from '../../base/runtime.js';
import type { Engine } from '../../storage/engine.js';
import type { RaftLog } from '../log/raft_log.js';
import type { StreamTransport } from '../../net/transport/stream_transport.js';
import type { Counters, HostCallbacks } from './host.js';
import type { HostLeaseClock } from './liveness/lease_clock.js';
import type { MultiRaftOptions, MultiRaftOptionsInput } from './options.js';
import type { Stopwatch } from './turn/stopwatch.js';

export interface MultiRaftConfig {
  readonly hostId: number;
  readonly runtime: Runtime;
  readonly logger: Logger;
  /** The host takes ownership of the log and closes it in close(). */
  readonly log: RaftLog;
  readonly engine: Engine;
  /** The host takes ownership of the transport and closes it in close(). */
  readonly transport: StreamTransport;
  readonly disk: Disk;
  /** The directory for staging incoming snapshots. Only the host may write there while it runs. */
  readonly stagingDirectory: string;
  readonly callbacks: HostCallbacks;
  readonly options?: MultiRaftOptionsInput;
}

/** The state that all components of a host share. multiraft.ts connects the components. */
export interface HostContext extends MultiRaftConfig {
  readonly options: MultiRaftOptions;
  /** The pending commands of all groups. */
  readonly budget: MemoryAccount;
  readonly counters: Counters;
  readonly leaseClock: HostLeaseClock;
  /** Runs while the apply loop waits for the engine. */
  readonly engineWait: Stopwatch;
  /** The number of ticks so far. All of the host's deadlines are measured in ticks. */
  tick: number;
  /** The age in milliseconds of the oldest unsynced write as of this tick, or 0 if there is none. */
  syncAgeMs: number;
  /** True while the disk is stalled and no local replica should lead (disk_health_monitor.ts). */
  diskStalled: boolean;
  diskSpaceLevel: DiskSpaceLevel;
  /** The bytes of writes that were accepted from other hosts since the disk became critically full. */
  criticalBacklogBytes: number;
  /** True after a disk, engine or assertion failure. Nothing is stepped, sent or reported then (INV-24). */
  failed: boolean;
  closed: boolean;
  /** Schedules a turn of the host, unless one is scheduled. */
  wake(): void;
  /** Stops a group whose data is corrupt, or whose history another replica has contradicted. */
  quarantine(groupId: number, contradiction?: Error): void;
  /** Latches the failure and reports it once. */
  fail(error: unknown): void;
}

/** Returns true while the host may deliver outcomes and write to disk. */
export function isRunning(host: HostContext): boolean {
  return !host.failed && !host.closed;
}
