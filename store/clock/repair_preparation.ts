import pLimit from 'p-limit';
import { scanBytesMax } from '../../src/base/limits.js';
import { sleep } from '../../src/base/runtime.js';
import { cacheOf } from '../../src/storage/cached_engine.js';
import { type EngineBatch, EngineError, isCorruptionError, type Row } from '../../src/storage/engine.js';
import { nextStart } from '../../src/storage/packed_rows.js';
import { encodeRowHeader, isExpired, readRevision } from '../../src/net/wire/row_codec.js';
import { pageRowsMax } from '../limits.js';
import type { RepairHost } from '../shard/shard_host.js';
import type { ShardStateMachine } from '../shard/shard_state_machine.js';
import type { StoreParts } from '../store_parts.js';
import { repairRetryMs, repairRewriteBytesMax, concurrentRepairsMax } from './limits.js';

interface RepairPreparationOptions extends Pick<StoreParts, 'engine' | 'runtime' | 'logger'> {
  /** Adds a row to the TTL index. */
  readonly indexExpiry: (batch: EngineBatch, key: Buffer, expiresAtMs: number) => void;
  /** Retries the replicas whose next entry was not ready to apply. */
  readonly retryBlocked: () => void;
  readonly onCorruption: (shardId: number, replicaId: number) => void;
  readonly fatal: (error: unknown) => void;
}

interface Preparation {
  /** The applied index for which the preparation is valid. */
  readonly index: number;
  /** Null while the scan is still running. */
  rows: readonly Row[] | null;
}

/**
 * Prepares replicas for a RepairTimeCommand while their log waits at that command.
 *
 * Replicas delete expired rows independently, so each still has different ones, and these would come back
 * when the time is set back. The preparation deletes them all. Like the sweeper's deletions this changes
 * nothing that anyone can read, so it can be repeated after a crash. In a shard with a change log, it replaces
 * them with empty rows that are expired at the new time too, so that the sweeper still logs their removal.
 *
 * It also collects the live rows that were written under the wrong time, whose expiry the command then moves
 * back. Those are the same on every replica.
 */
export class RepairPreparation implements RepairHost<ShardStateMachine> {
  readonly #options: RepairPreparationOptions;
  readonly #preparations = new WeakMap<ShardStateMachine, Preparation>();
  readonly #running = new Set<Promise<void>>();
  readonly #limit = pLimit(concurrentRepairsMax);
  #isStopped = false;

  constructor(options: RepairPreparationOptions) {
    this.#options = options;
  }

  isPrepared(machine: ShardStateMachine, timeMs: number): boolean {
    const { index } = machine.applied;
    const known = this.#preparations.get(machine);
    if (known?.index === index) return known.rows !== null;
    const preparation: Preparation = { index, rows: null };
    this.#preparations.set(machine, preparation);
    const run = this.#limit(() => this.#prepare(machine, preparation, timeMs))
      .catch(this.#options.fatal)
      .finally(() => this.#running.delete(run));
    this.#running.add(run);
    return false;
  }

  takeRows(machine: ShardStateMachine): readonly Row[] | null {
    const rows = this.#preparations.get(machine)?.rows ?? null;
    this.#preparations.delete(machine);
    return rows;
  }

  /** Resolves when the engine is no longer in use. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    await Promise.all(this.#running);
  }

  async #prepare(machine: ShardStateMachine, preparation: Preparation, timeMs: number): Promise<void> {
    const { runtime, retryBlocked, onCorruption } = this.#options;
    try {
      preparation.rows = await this.#scan(machine, preparation.index, timeMs);
    } catch (error) {
      if (isCorruptionError(error)) onCorruption(machine.shardId, machine.replicaId);
      else if (error instanceof EngineError && error.code === 'busy') await sleep(runtime, repairRetryMs);
      else throw error;
    }
    const isCurrent = this.#preparations.get(machine) === preparation;
    if (isCurrent && preparation.rows === null) this.#preparations.delete(machine);
    if (!this.#isStopped) retryBlocked();
  }

  /** Returns null if the replica's applied index has changed, for example because it received a snapshot. */
  async #scan(machine: ShardStateMachine, index: number, timeMs: number): Promise<Row[] | null> {
    const { engine, logger } = this.#options;
    const isWaiting = (): boolean => !this.#isStopped && machine.hasRows && machine.applied.index === index;
    const { start, end } = machine.shardKeys;
    const rows: Row[] = [];
    let bytes = 0;
    let skipped = 0;
    for (let next: Buffer | null = start; next !== null;) {
      if (!isWaiting()) return null;
      cacheOf(engine).writeHeld();
      const page = await engine.scan({ start: next, end, limit: pageRowsMax, maxBytes: scanBytesMax, reverse: false });
      if (!isWaiting()) return null;
      const batch = engine.newBatch();
      batch.keep = false;
      for (const { key, value } of page.rows) {
        if (isExpired(value, machine.timeUs)) {
          if (machine.state.history !== null) this.#keepExpired(batch, { key, value }, timeMs);
          else machine.changes.apply({ kind: 'expire', key, revision: machine.revision }, batch);
        } else if (expiresLate(value, machine.timeUs, timeMs * 1000)) {
          bytes += key.length + value.length;
          if (bytes > repairRewriteBytesMax) skipped++;
          else rows.push({ key: Buffer.from(key), value: Buffer.from(value) });
        }
      }
      next = nextStart(page);
      if (batch.count > 0) await engine.write(batch);
    }
    if (skipped > 0) {
      logger.warn(
        { shardId: machine.shardId, entries: skipped },
        'time repair cannot correct the expiry of these entries; they will expire late',
      );
    }
    return rows;
  }

  #keepExpired(batch: EngineBatch, { key, value }: Row, timeMs: number): void {
    batch.put(key, Buffer.from(encodeRowHeader(0, readRevision(value), timeMs)));
    this.#options.indexExpiry(batch, key, timeMs);
  }
}

/**
 * Whether a live row probably got its expiry from the wrong time. Its revision must be in the future. That
 * alone also holds for an absolute expiry and for all writes after an earlier repair, so the row must also
 * have less time left than the shard is ahead. Any other row lives at most twice as long as it should.
 */
function expiresLate(row: Buffer, wrongTimeUs: number, timeUs: number): boolean {
  return readRevision(row) > timeUs && isExpired(row, wrongTimeUs + (wrongTimeUs - timeUs));
}
