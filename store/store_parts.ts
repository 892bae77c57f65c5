import type { LostRows } from '../src/storage/rocksdb/rebuild.js';
import type { MultiRaftConfig } from '../src/consensus/host/host_context.js';
import type { MultiRaftOptionsInput } from '../src/consensus/host/options.js';
import type { AncestryTracker } from '../src/consensus/log/ancestry/ancestry_tracker.js';
import type { RaftLog } from '../src/consensus/log/raft_log.js';
import type { LoopLag } from './event_loop_lag.js';
import type { StoreMemory } from './memory/store_memory.js';
import type { PlacementCalls, PlacementConnector } from './placement/placement_calls.js';
import type { RecordedVersion } from './placement/recorded_version.js';
import type { Registration } from './placement/registration.js';
import type { SeenCertificates } from '../src/access/seen_certificates.js';

/**
 * The dependencies of a store. Everything that performs I/O is injected, so that the simulator can replace
 * it.
 */
export interface StoreParts extends Pick<
  MultiRaftConfig,
  'runtime' | 'logger' | 'disk' | 'engine' | 'transport' | 'stagingDirectory'
> {
  readonly clusterId: number;
  readonly storeId: number;
  readonly incarnation: number;
  readonly memory: StoreMemory;
  readonly raftLog: RaftLog;
  readonly ancestry: AncestryTracker;
  readonly connector: PlacementConnector;
  readonly members: PlacementCalls;
  readonly registration: Pick<Registration, 'address' | 'recorded'>;
  readonly clusterVersion: RecordedVersion;
  /** Rows that the engine lost to corruption while the store was down. */
  readonly lostRows?: LostRows | null;
  /** The ids of the quarantines that an administrator ends with this start. */
  readonly endQuarantine?: readonly string[];
  /** Monotonic milliseconds that include the time in which the machine was suspended. */
  readonly uptimeMs: () => number;
  readonly dataDirectory: string;
  /** The directory of the embedded database to which this store belongs. */
  readonly root?: string | undefined;
  readonly reportIntervalMs: number;
  /** The capacity to report, or 0 to report the size of the disk. */
  readonly capacityBytes: number;
  readonly diskReserveBytes: number;
  readonly raft?: MultiRaftOptionsInput;
  /** The event loop delay since the last call. Optional. */
  readonly eventLoopLag?: () => LoopLag;
  /** The processor time of the process so far, in microseconds, and its resident memory. Optional. */
  readonly processUsage?: () => { readonly cpuUs: number; readonly residentBytes: number };
  /** The duration from which a request counts as slow, or 0 to record none. Optional. */
  readonly slowRequestMs?: number;
  /** The expiry of a certificate that is overdue for renewal, in milliseconds since the Unix epoch, or 0. */
  readonly certificateExpiresAtMs?: () => number;
  /** Present if the store has TLS. */
  readonly seenCertificates?: SeenCertificates | undefined;
  /** Called after a replica was quarantined for a contradiction. The simulator fails on it. */
  readonly onContradiction?: (error: Error) => void;
  /** Called once on a fatal error. Nothing is acknowledged afterwards, and the process must exit. */
  readonly fatal: (error: Error) => void;
}
