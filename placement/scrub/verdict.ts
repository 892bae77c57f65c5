import type { ReplicaChecksum } from '../../src/gen/skerry/v1/placement.js';

/** One replica of a shard, and its result. */
export interface CheckedReplica {
  readonly replicaId: number;
  readonly storeId: number;
  /** The replica's checksum, or null if it did not report one. */
  readonly report: ReplicaChecksum | null;
  /** Why there is no report. */
  readonly reason: string;
}

export interface ReplicaVerdict {
  readonly replicaId: number;
  readonly storeId: number;
  /** `odd` means that the replica differs from the majority, and `differs` that there is no majority. */
  readonly state: 'agrees' | 'odd' | 'differs' | 'unchecked';
  readonly reason: string;
  readonly checksum: number;
  readonly rows: number;
  readonly bytes: number;
}

/** The outcome `unchecked` means that no difference was found, but a replica was missed or there is only one. */
export interface ScrubVerdict {
  readonly shardId: number;
  readonly outcome: 'consistent' | 'inconsistent' | 'unchecked';
  /** The log index of the comparison, or 0 if no replica was compared. */
  readonly index: number;
  readonly replicas: readonly ReplicaVerdict[];
}

/**
 * Compares the checksums of a shard's replicas. A replica is `odd` only if it differs from a majority of the
 * compared replicas, and that majority has at least two members. A replica without a checksum is never
 * reported as consistent.
 */
export function compareChecksums(shardId: number, replicas: readonly CheckedReplica[]): ScrubVerdict {
  const groups = new Map<string, number>();
  let index = 0;
  for (const { report } of replicas) {
    const sum = checksumKey(report);
    if (sum === null || report === null) continue;
    index = Math.max(index, report.index);
    groups.set(sum, (groups.get(sum) ?? 0) + 1);
  }
  const checked = [...groups.values()].reduce((a, b) => a + b, 0);
  const [largest, count] = [...groups].reduce((a, b) => (b[1] > a[1] ? b : a), ['', 0]);
  const majority = count >= 2 && count * 2 > checked ? largest : null;
  const getState = (sum: string): ReplicaVerdict['state'] => {
    if (groups.size === 1) return 'agrees';
    if (majority === null) return 'differs';
    return sum === majority ? 'agrees' : 'odd';
  };
  const outcome =
    groups.size > 1 ? 'inconsistent' : checked === replicas.length && checked > 1 ? 'consistent' : 'unchecked';
  return { shardId, outcome, index, replicas: replicas.map((replica) => replicaVerdict(replica, getState)) };
}

function replicaVerdict(
  { replicaId, storeId, report, reason }: CheckedReplica,
  getState: (sum: string) => ReplicaVerdict['state'],
): ReplicaVerdict {
  const sum = checksumKey(report);
  if (sum === null || report === null) {
    const explanation = report === null ? reason : report.failure;
    return { replicaId, storeId, state: 'unchecked', reason: explanation, checksum: 0, rows: 0, bytes: 0 };
  }
  const { checksum, rows, bytes } = report;
  return { replicaId, storeId, state: getState(sum), reason: '', checksum, rows, bytes };
}

/** Returns a string that must be equal on all replicas, or null if no checksum was computed. */
function checksumKey(report: ReplicaChecksum | null): string | null {
  if (report === null || report.failure !== '') return null;
  const { index, checksum, rows, bytes } = report;
  return [index, checksum, rows, bytes].join();
}

/** Returns a one-line message that names the differing replicas. */
export function differenceLine({ shardId, index, replicas }: ScrubVerdict): string {
  const outliers = replicas.filter((r) => r.state === 'odd');
  const named = outliers.length > 0 ? outliers : replicas.filter((r) => r.state === 'differs');
  const names = named.map((r) => `${r.replicaId} on store ${r.storeId}`).join(', ');
  const what = outliers.length > 0 ? `differs from most replicas: ${names}` : `has replicas that differ: ${names}`;
  return `shard ${shardId} ${what} (at log index ${index})`;
}
