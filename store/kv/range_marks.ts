import type { Runtime } from '../../src/base/runtime.js';
import { RangeMark } from '../../src/gen/skerry/v1/kv.js';
import { isBelow } from '../../src/model/encoded_key.js';
import { asBuffer, decodeGenerated, encodeGenerated } from '../../src/net/wire/generated_messages.js';
import { decodeNextKey, type ScanOp, withMark } from '../../src/net/wire/kv_codec.js';
import type { RowRange } from '../../src/storage/keys.js';
import type { AppliedChange, ChangeListener } from '../shard/applied_changes.js';
import { getEpoch } from '../shard/descriptor.js';
import type { ShardStateMachine } from '../shard/shard_state_machine.js';
import { matchesPrefix } from '../transactions/lock_table.js';
import { findRangeBlocker } from '../transactions/visibility.js';

/** The changes that a store remembers, over all shards. They need only span the time between two requests. */
const recentChangesMax = 4_096;
/** A replica stops recording its changes this long after the last scan with a mark. */
const recordingIdleMs = 2_000;

interface Recording extends ChangeListener {
  /** A Raft snapshot replaces it. */
  readonly state: ShardStateMachine['state'];
  readonly extent: Extent;
  usedMs: number;
}

/** The part of a recording that its changes refer to, so that they keep no destroyed replica in memory. */
interface Extent {
  /** All changes above this revision are remembered. */
  completeAfter: number;
}

interface RecentChange {
  readonly extent: Extent;
  /** The revision of the shard. That of a transaction's write can be lower. */
  readonly revision: number;
  readonly key: Buffer;
  /** Set for a range deletion. */
  readonly end: Buffer | null;
}

/**
 * Decides whether the keys that a scan has covered are still unchanged (RangeMark in kv.proto). While such scans
 * arrive, a replica records which keys it changes, so that writes to other keys do not invalidate their marks.
 */
export class RangeMarks {
  readonly #runtime: Pick<Runtime, 'nowMs'>;
  readonly #recordings = new WeakMap<ShardStateMachine, Recording>();
  /** A ring, in which the next change replaces the oldest. */
  readonly #changes: RecentChange[] = [];
  #changeCount = 0;

  constructor(runtime: Pick<Runtime, 'nowMs'>) {
    this.#runtime = runtime;
  }

  /**
   * Must be called before the rows of a page are read. If the scan wants a mark, it returns the function that adds
   * one to the encoded page, provided that the scan's own mark is still current.
   */
  begin(machine: ShardStateMachine, scan: ScanOp): ((page: Buffer, nextExpiryMs: number) => Buffer) | null {
    if (scan.mark === undefined || scan.reverse) return null;
    this.#record(machine);
    const { shardId, shard, revision } = machine;
    const previous = readMark(scan);
    return (page, nextExpiryMs) => {
      if (previous !== null && !this.#isCurrent(machine, previous, scan.prefix)) return page;
      const nextKey = decodeNextKey(page);
      const expiryMs = Math.min(
        nextExpiryMs,
        previous === null || previous.expiresAtMs === 0 ? Infinity : previous.expiresAtMs,
      );
      const mark = {
        shardId,
        version: getEpoch(shard).version,
        revision,
        expiresAtMs: expiryMs === Infinity ? 0 : expiryMs,
        startKey: previous?.startKey ?? scan.startKey,
        endKey: nextKey.length > 0 ? nextKey : scan.endKey,
      };
      return withMark(page, encodeGenerated(RangeMark, mark));
    };
  }

  #record(machine: ShardStateMachine): void {
    const usedMs = this.#runtime.nowMs();
    const known = this.#recordings.get(machine);
    if (known?.state === machine.state) {
      known.usedMs = usedMs;
      return;
    }
    if (known !== undefined) machine.changes.unsubscribe(known);
    const changed = (change: AppliedChange): void => this.#add(machine, recording, change);
    const recording: Recording = { state: machine.state, extent: { completeAfter: machine.revision }, usedMs, changed };
    this.#recordings.set(machine, recording);
    machine.changes.subscribe(recording);
  }

  /** `prefix` is that of the scan. */
  #isCurrent(machine: ShardStateMachine, mark: RangeMark, prefix: Buffer): boolean {
    if (mark.shardId !== machine.shardId || mark.version !== getEpoch(machine.shard).version) return false;
    if (mark.revision === machine.revision) return true;
    const recording = this.#recordings.get(machine);
    // Another replica, which is ahead of this one, may have issued the mark.
    if (
      recording?.state !== machine.state ||
      mark.revision < recording.extent.completeAfter ||
      mark.revision > machine.revision
    ) {
      return false;
    }
    if (mark.expiresAtMs > 0 && mark.expiresAtMs <= machine.timeUs / 1000) return false;
    const { shardKeys, locks, timeUs } = machine;
    const range = shardKeys.scanRange({ startKey: asBuffer(mark.startKey), endKey: asBuffer(mark.endKey), prefix });
    const filter = shardKeys.hashed ? prefix : undefined;
    // The transaction of a lock may have committed, and be visible in another shard.
    if (findRangeBlocker(locks, { ...range, prefix: filter }, [], timeUs) !== null) return false;
    for (let age = 1; age <= Math.min(this.#changeCount, recentChangesMax); age++) {
      const change = this.#changes[(this.#changeCount - age) % recentChangesMax];
      if (change?.extent !== recording.extent) continue;
      if (change.revision <= mark.revision) break;
      if (affects(change, range, filter)) return false;
    }
    return true;
  }

  #add(machine: ShardStateMachine, recording: Recording, change: AppliedChange): void {
    if (change.kind === 'internal' || change.kind === 'expire') return;
    if (this.#runtime.nowMs() - recording.usedMs > recordingIdleMs) {
      machine.changes.unsubscribe(recording);
      this.#recordings.delete(machine);
      return;
    }
    const at = this.#changeCount++ % recentChangesMax;
    const oldest = this.#changes[at];
    if (oldest !== undefined) oldest.extent.completeAfter = oldest.revision;
    const key = Buffer.from(change.kind === 'deleteRange' ? change.start : change.key);
    const end = change.kind === 'deleteRange' ? Buffer.from(change.end) : null;
    this.#changes[at] = { extent: recording.extent, revision: machine.revision, key, end };
  }
}

/** Returns the mark that a scan passes back, or null. @throws WireError */
export function readMark({ mark }: ScanOp): RangeMark | null {
  return mark === undefined || mark.length === 0 ? null : decodeGenerated(RangeMark, mark);
}

function affects({ key, end }: RecentChange, range: RowRange, prefix: Buffer | undefined): boolean {
  if (!isBelow(key, range.end)) return false;
  return end === null ? !isBelow(key, range.start) && matchesPrefix(key, prefix) : isBelow(range.start, end);
}
