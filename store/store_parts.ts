import type { LostRows } from '../src/engine/rocksdb/rebuild.js';
import type { MultiRaftConfig } from '../src/multiraft/host_context.js';
import type { MultiRaftOptionsInput } from '../src/multiraft/options.js';
import type { RaftLog } from '../src/raftlog/raft_log.js';
import type { PlacementCalls, PlacementConnector } from './placement/placement_calls.js';
import type { RecordedVersion } from './placement/recorded_version.js';
import type { Registration } from './placement/registration.js';

/**
 * What a store is made of. Everything that touches the outside world is passed in, so that the simulator can
 * replace it.
 */
export interface StoreParts extends Pick<
  MultiRaftConfig,
  'runtime' | 'logger' | 'disk' | 'engine' | 'transport' | 'stagingDirectory'
> {
  readonly clusterId: number;
  readonly storeId: number;
  readonly incarnation: number;
  readonly raftLog: RaftLog;
  readonly connector: PlacementConnector;
  readonly members: PlacementCalls;
  readonly registration: Pick<Registration, 'address' | 'recorded'>;
  readonly clusterVersion: RecordedVersion;
  /** Rows that the engine lost to damage while the store was off: their replicas are given up. null: none. */
  readonly lostRows?: LostRows | null;
  /** Monotonic milliseconds that include the time in which the machine was suspended. */
  readonly uptimeMs: () => number;
  readonly dataDirectory: string;
  readonly reportIntervalMs: number;
  /** Capacity to report; 0: the disk's. */
  readonly capacityBytes: number;
  readonly diskReserveBytes: number;
  readonly raft?: MultiRaftOptionsInput;
  /** How late timers have fired since the last call, 99th percentile, microseconds. Default: not measured. */
  readonly eventLoopLagP99Us?: () => number;
  /** When an overdue certificate expires, milliseconds since 1970; 0 (the default): none is overdue. */
  readonly certificateExpiresAtMs?: () => number;
  /** Called once. From then on nothing is acknowledged, and the process must end. */
  readonly fatal: (error: Error) => void;
}
