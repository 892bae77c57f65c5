import type { Runtime } from '../../../base/runtime.js';
import { markReached } from '../../../base/coverage_marks.js';
import { currentRunId, judgeAncestry, listCopiedRunIds, type Ancestry } from '../../../model/ancestry.js';
import type { MemberPosition } from '../../../gen/skerry/v1/meta.js';
import { copiedRunsMax, runAliveMs, witnessedHostsMax } from '../limits.js';

interface WitnessRecord {
  readonly ancestry: Ancestry;
  /** When the ancestry last advanced, on the monotonic clock. */
  advancedAtMs: number;
}

function copyRecord(ancestry: Ancestry): Ancestry {
  return ancestry.anchored === undefined ? { ...ancestry } : { ...ancestry, anchored: { ...ancestry.anchored } };
}

/** Returns the record of a new run. It keeps what the anchors of the same directory still have to account for. */
function createRecord(presented: Ancestry, previous: Ancestry | undefined, replacesCopy: boolean): Ancestry {
  const record = { ...presented, anchors: undefined, anchored: undefined, copied: undefined };
  if (previous?.logId !== presented.logId || previous.restoredAtMs !== presented.restoredAtMs) return record;
  const { anchored, copied } = previous;
  if (!replacesCopy) return { ...record, anchored, copied };
  const runIds = [...(copied?.runIds ?? []), ...listCopiedRunIds(presented, previous)].slice(-copiedRunsMax);
  return { ...record, anchored: runIds.includes(anchored?.runId ?? 0) ? undefined : anchored, copied: { runIds } };
}

/** Remembers the ancestries of other servers, and decides which of their directories may connect. */
export class Witness {
  /** True if a record has changed since the last call to take(). */
  hasChanged = false;
  readonly #runtime: Pick<Runtime, 'nowMs'>;
  readonly #records = new Map<number, WitnessRecord>();

  constructor(runtime: Pick<Runtime, 'nowMs'>, saved: Readonly<Record<number, Ancestry>>) {
    this.#runtime = runtime;
    for (const [hostId, ancestry] of Object.entries(saved)) {
      this.#records.set(Number(hostId), { ancestry, advancedAtMs: -Infinity });
    }
  }

  /** When any of the servers last accepted a restore, or 0. */
  get restoredAtMs(): number {
    let latestMs = 0;
    for (const { ancestry } of this.#records.values()) latestMs = Math.max(latestMs, ancestry.restoredAtMs);
    return latestMs;
  }

  /** Returns a copy of the record of a server. */
  recall(hostId: number): Ancestry | undefined {
    const record = this.#records.get(hostId);
    return record === undefined ? undefined : copyRecord(record.ancestry);
  }

  /** Returns copies of all records. */
  recallAll(): Record<number, Ancestry> {
    return Object.fromEntries([...this.#records].map(([hostId, { ancestry }]) => [hostId, copyRecord(ancestry)]));
  }

  /**
   * Decides about a server that connects, and records its ancestry if it is admitted. `isConnected` says
   * whether a connection with the same id exists. A very recent clone looks like a restart, so it is
   * `deferred` while the previous run is alive. That run soon advances far enough to expose it.
   */
  admit(hostId: number, presented: Ancestry, isConnected: boolean): 'admitted' | 'deferred' | 'refused' {
    const known = this.#records.get(hostId);
    // A delayed message of a healthy server is also refused. That server passes its own check, and retries.
    const verdict = judgeAncestry(presented, known?.ancestry);
    if (verdict === 'copy' || verdict === 'displaced') return 'refused';
    if (known !== undefined && currentRunId(known.ancestry) === currentRunId(presented)) {
      this.advance(hostId, currentRunId(presented), presented.sequence);
      return 'admitted';
    }
    const nowMs = this.#runtime.nowMs();
    if (verdict === 'original') markReached('original-replaces-copy');
    else if (isConnected && known !== undefined && nowMs - known.advancedAtMs < runAliveMs) return 'deferred';
    const ancestry = createRecord(presented, known?.ancestry, verdict === 'original');
    this.#records.set(hostId, { ancestry, advancedAtMs: nowMs });
    if (this.#records.size > witnessedHostsMax) this.#dropSilentRecord();
    this.hasChanged = true;
    return 'admitted';
  }

  /** Some records are then of servers that have left the cluster. Drops the one that has been silent longest. */
  #dropSilentRecord(): void {
    const [hostId] = [...this.#records].reduce((a, b) => (b[1].advancedAtMs < a[1].advancedAtMs ? b : a));
    this.#records.delete(hostId);
  }

  /** Records how far the log of an admitted run has come. */
  advance(hostId: number, runId: number, sequence: number): void {
    const record = this.#records.get(hostId);
    if (record === undefined || sequence <= record.ancestry.sequence || currentRunId(record.ancestry) !== runId) return;
    record.ancestry.sequence = sequence;
    if (record.ancestry.anchored?.runId === runId) record.ancestry.anchored.sequence = sequence;
    record.advancedAtMs = this.#runtime.nowMs();
    this.hasChanged = true;
  }

  /** Records that an admitted run has durably anchored itself at this server, whose id is `witnessId`. */
  noteAnchored(hostId: number, runId: number, witnessId: number): void {
    const ancestry = this.#records.get(hostId)?.ancestry;
    if (ancestry === undefined || ancestry.anchored?.runId === runId || currentRunId(ancestry) !== runId) return;
    ancestry.anchored = { witnessId, runId, sequence: ancestry.sequence };
    this.hasChanged = true;
  }

  /** Records the positions of placement members. A copy is ignored, and exits when it is shown the record. */
  follow(positions: readonly MemberPosition[]): void {
    for (const { memberId, runId, sequence, lineage: ancestry } of positions) {
      if (ancestry !== undefined) this.admit(memberId, ancestry, false);
      this.advance(memberId, runId, sequence);
    }
  }

  /** Returns all records, to be saved. */
  take(): Record<number, Ancestry> {
    this.hasChanged = false;
    return this.recallAll();
  }
}
