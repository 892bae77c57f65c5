import { historyStepMs } from '../../src/base/limits.js';
import { PeriodicTask } from '../../src/base/periodic_task.js';
import { noKey } from '../../src/model/encoded_key.js';
import { isCorruptionError } from '../../src/storage/engine.js';
import type { RowRange } from '../../src/storage/keys.js';
import type { ChangeLogUse } from '../../src/gen/skerry/v1/activity.js';
import type { Replicas } from '../replicas/replicas.js';
import { proposeAdmin } from '../shard/own_proposals.js';
import type { ShardStateMachine } from '../shard/shard_state_machine.js';
import type { StoreParts } from '../store_parts.js';
import { retentionCheckMs, retentionProposalsMax, trimsPerBatchMax } from './limits.js';
import { readRowStream, streamRange, wholeLog } from './log_rows.js';
import { isRetentionDue, listStreams } from './shard_history.js';

const lastRevision = Number.MAX_SAFE_INTEGER - 1;

/** The streams of one keyspace that may have rows on this store. */
interface KeyspaceLog {
  /** By shard id, the revision up to which the rows have been deleted. */
  readonly streams: Map<number, number>;
  /** When streams that are still in use may be trimmed again, on the monotonic clock. */
  nextTrimMs: number;
}

/**
 * Bounds the change log of a store, in two steps:
 *
 * 1. The leader of a shard proposes a HistoryCommand when changes have aged or a hold has expired. Every
 *    replica then stops referring to those changes (shard_history.ts).
 * 2. Each store deletes the rows to which none of its replicas refers. This also removes the log of a replica
 *    that has moved away, and of a keyspace that was dropped.
 *
 * The first step wakes an idle shard several times per retention period, for as long as it has changes to drop.
 */
export class LogRetention {
  /** The approximate size of the log on this store, before compression. */
  bytes = 0;
  /** The number of replicas that keep a log. */
  loggingReplicas = 0;
  readonly #parts: Pick<StoreParts, 'runtime' | 'logger'>;
  readonly #replicas: Replicas;
  readonly #keyspaces = new Map<number, KeyspaceLog>();
  readonly #proposing = new Set<number>();
  #rounds: PeriodicTask | null = null;
  #isStopped = false;

  constructor(parts: Pick<StoreParts, 'runtime' | 'logger'>, replicas: Replicas) {
    this.#parts = parts;
    this.#replicas = replicas;
  }

  /** Finds the streams on disk, including those that were about to be deleted when the store stopped. */
  async load(): Promise<void> {
    const firstKey = { end: wholeLog.end, limit: 1, maxBytes: 1, valueBytesMax: 0, reverse: false };
    try {
      for (let { start } = wholeLog; ;) {
        const [row] = (await this.#replicas.engine.scan({ start, ...firstKey })).rows;
        if (row === undefined) return;
        const { keyspaceId, shardId } = readRowStream(row.key);
        this.#register(keyspaceId, shardId);
        start = rowsUpTo(keyspaceId, shardId, lastRevision).end;
      }
    } catch (error) {
      // The replica that owns the corrupt rows is quarantined when it reads them.
      if (!isCorruptionError(error)) throw error;
      this.#parts.logger.warn({ err: error }, 'the change log has corrupt rows');
    }
  }

  /** Must be called when a replica starts and when its history changes. */
  track(shardId: number): void {
    const machine = this.#replicas.machine(shardId);
    const history = machine?.state.history ?? null;
    if (machine === undefined || history === null) return;
    for (const stream of listStreams(history, machine)) this.#register(machine.shard.keyspaceId, stream.shardId);
  }

  /** Lists the keyspaces that keep a log on this store. */
  listLogs(): ChangeLogUse[] {
    if (this.#keyspaces.size === 0) return [];
    const retentions = new Map<number, number>();
    for (const { shard, state } of this.#replicas.machines()) {
      if (state.history === null) continue;
      retentions.set(shard.keyspaceId, Math.max(retentions.get(shard.keyspaceId) ?? 0, state.history.retainMs));
    }
    return [...retentions].map(([keyspaceId, retainMs]) => ({ keyspaceId, retainMs }));
  }

  start(): void {
    const { runtime, logger } = this.#parts;
    this.#rounds = new PeriodicTask(runtime, retentionCheckMs, async () => {
      if (this.#keyspaces.size === 0) return;
      this.#proposeDue();
      await this.#collect().catch((error: unknown) => {
        if (!this.#isStopped) logger.warn({ err: error }, 'cannot trim the change log; retrying');
      });
    });
  }

  /** Resolves when the engine is no longer in use. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#rounds?.stop();
  }

  #register(keyspaceId: number, shardId: number): void {
    const log = this.#keyspaces.get(keyspaceId) ?? { streams: new Map<number, number>(), nextTrimMs: 0 };
    this.#keyspaces.set(keyspaceId, log);
    if (!log.streams.has(shardId)) log.streams.set(shardId, 0);
  }

  #proposeDue(): void {
    this.loggingReplicas = 0;
    for (const machine of this.#replicas.machines()) {
      const { shardId, state, revision } = machine;
      if (state.history === null) continue;
      this.loggingReplicas++;
      const group = this.#replicas.group(shardId);
      if (group?.isLeader() !== true || machine.isMerging || this.#proposing.has(shardId)) continue;
      const nowMs = machine.nextTimeMs();
      if (this.#proposing.size >= retentionProposalsMax || !isRetentionDue(state.history, nowMs, revision)) continue;
      this.#proposing.add(shardId);
      // If the proposal fails, it is still due at the next check.
      proposeAdmin(group, { $case: 'history', value: { nowMs, change: undefined } }, () =>
        this.#proposing.delete(shardId),
      );
    }
  }

  async #collect(): Promise<void> {
    const { engine } = this.#replicas;
    for (const [keyspaceId, log] of this.#keyspaces) {
      for (let isDone = false; !isDone && !this.#isStopped;) {
        // The decision and its batch must not be separated by an await, or a stream could come into use.
        const ranges = this.#takeUnused(keyspaceId, log);
        isDone = ranges.length < trimsPerBatchMax;
        if (ranges.length === 0) break;
        const batch = engine.newBatch();
        for (const { start, end } of ranges) batch.deleteRange(start, end);
        await engine.write(batch);
      }
      if (log.streams.size === 0) this.#keyspaces.delete(keyspaceId);
    }
    const isEmpty = this.#keyspaces.size === 0;
    this.bytes = isEmpty ? 0 : (await engine.approximateSize(wholeLog.start, wholeLog.end)).bytes;
  }

  /** Returns some ranges of rows that no replica refers to, and records them as deleted. */
  #takeUnused(keyspaceId: number, log: KeyspaceLog): RowRange[] {
    const machines = this.#stableReplicas(keyspaceId);
    if (machines === null) return [];
    const neededAfter = new Map<number, number>();
    let retainMs = Infinity;
    for (const machine of machines) {
      const { history } = machine.state;
      if (history === null) continue;
      retainMs = Math.min(retainMs, history.retainMs);
      for (const { shardId } of listStreams(history, machine)) {
        neededAfter.set(shardId, Math.min(neededAfter.get(shardId) ?? Infinity, history.logFrom));
      }
    }
    // The value cache remembers only a few range deletions, so the trims of a keyspace are grouped.
    const nowMs = this.#parts.runtime.nowMs();
    const stepMs = historyStepMs(retainMs);
    const mayTrim = nowMs >= log.nextTrimMs || log.nextTrimMs > nowMs + stepMs;
    const ranges: RowRange[] = [];
    for (const [shardId, deletedUpTo] of log.streams) {
      const upTo = neededAfter.get(shardId);
      if (upTo === undefined) log.streams.delete(shardId);
      else if (mayTrim && upTo !== deletedUpTo) log.streams.set(shardId, upTo);
      else continue;
      ranges.push(rowsUpTo(keyspaceId, shardId, upTo ?? lastRevision));
      if (ranges.length === trimsPerBatchMax) return ranges;
    }
    if (mayTrim) log.nextTrimMs = nowMs + stepMs;
    return ranges;
  }

  /** Returns null while a replica is being created or installed, because its streams are not known yet. */
  #stableReplicas(keyspaceId: number): ShardStateMachine[] | null {
    const replicas = this.#replicas;
    // A replica that is being destroyed counts until its tombstone is durable.
    const machines = [...replicas.machines(), ...replicas.quarantined()].filter(
      ({ shard }) => shard.keyspaceId === keyspaceId,
    );
    const known = new Set(machines.map(({ shardId }) => shardId));
    const isStarting = replicas.ranges
      .overlapping(keyspaceId, noKey, noKey, Infinity)
      .some(({ shardId }) => !known.has(shardId));
    return isStarting || machines.some(({ phase }) => phase === 'installing') ? null : machines;
  }
}

function rowsUpTo(keyspaceId: number, shardId: number, upTo: number): RowRange {
  return streamRange(keyspaceId, { shardId, after: 0, upTo });
}
