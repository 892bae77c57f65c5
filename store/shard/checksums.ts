import { crc32 } from 'node:zlib';
import { pause } from '../../src/base/runtime.js';
import { continueCrc32 } from '../../src/consensus/log/crc32.js';
import { scrubBytesPerSecondMin } from '../../src/base/limits.js';
import { type EngineView, isCorruptionError } from '../../src/storage/engine.js';
import { keyedRanges, replicaKey, type RowRange, sessionRange } from '../../src/storage/keys.js';
import { pagesIn, valueIn } from '../../src/storage/scan_options.js';
import type { Shard } from '../../src/gen/skerry/v1/meta.js';
import { ReplicaChecksum } from '../../src/gen/skerry/v1/placement.js';
import { isExpired } from '../../src/net/wire/row_codec.js';
import { checksumPageBytesMax, checksumPageRowsMax, checksumsInFlightMax } from '../limits.js';
import type { StoreParts } from '../store_parts.js';
import { getEpoch } from './descriptor.js';
import { decodeReplicaRecord } from './replica_records.js';
import type { LogStream } from '../../src/gen/skerry/v1/history.js';
import { affectsSpan, streamRange } from '../history/log_rows.js';
import type { RowChanges } from './row_changes.js';
import { omitLocation } from './session_archive.js';
import { errorMessage } from '../../src/base/thrown.js';

/** A ChecksumCommand that a replica has applied. */
export interface ChecksumRequest {
  readonly checkId: number;
  readonly bytesPerSecond: number;
  readonly shard: Shard;
  readonly replicaId: number;
  /** Log index of the command. */
  readonly index: number;
  /** The shard's clock as of the command. */
  readonly timeUs: number;
  /** The streams of the shard's change log as of the command. */
  readonly streams: readonly LogStream[];
  /** The rows of the shard's archived sessions as of the command. */
  readonly archives: readonly RowRange[];
  /** The changes that the current batch made before the command, or null if they are unknown. */
  readonly changes: RowChanges | null;
}

interface ChecksumsOptions extends Pick<StoreParts, 'engine' | 'runtime' | 'logger'> {
  readonly report: (report: ReplicaChecksum) => void;
  /** Called when a replica's rows turn out to be corrupt. */
  readonly onCorruption: (shardId: number, replicaId: number) => void;
}

/**
 * Computes the checksums for applied ChecksumCommands in the background.
 *
 * - Rows are read in pages on the storage thread.
 * - All checksums of a store share the rate limit that the command specifies.
 * - Above checksumsInFlightMax, a command fails instead of waiting, because its state cannot be read later.
 */
export class Checksums {
  readonly #options: ChecksumsOptions;
  readonly #running = new Set<Promise<void>>();
  readonly #stopping = new AbortController();
  /** Time on the monotonic clock at which the rate allows the next page. */
  #paidUntilMs = 0;
  #finished = 0;
  #failed = 0;
  #bytesRead = 0;

  constructor(options: ChecksumsOptions) {
    this.#options = options;
  }

  get stats(): { running: number; finished: number; failed: number; bytesRead: number } {
    return { running: this.#running.size, finished: this.#finished, failed: this.#failed, bytesRead: this.#bytesRead };
  }

  /** Called while the command's batch is being built: the view opened here shows the state before it. */
  take(request: ChecksumRequest): void {
    if (this.#stopping.signal.aborted) return;
    if (request.changes === null) {
      this.#fail(request, 'the replica was restored from a snapshot during the request');
    } else if (this.#running.size >= checksumsInFlightMax) {
      this.#fail(request, `the store is already computing ${checksumsInFlightMax} checksums`);
    } else {
      const run: Promise<void> = this.#run(request, request.changes, this.#options.engine.openView()).finally(() =>
        this.#running.delete(run),
      );
      this.#running.add(run);
    }
  }

  /** Cancels the running checksums; resolves when all views are closed. */
  async stop(): Promise<void> {
    this.#stopping.abort();
    await Promise.all(this.#running);
  }

  async #run(request: ChecksumRequest, changes: RowChanges, opening: Promise<EngineView>): Promise<void> {
    const { checkId, replicaId, index, bytesPerSecond } = request;
    const { shardId } = request.shard;
    try {
      const view = await opening;
      try {
        const record = await valueIn(view, replicaKey(shardId));
        const found = record === null ? 0 : decodeReplicaRecord(record).appliedIndex;
        if (found !== changes.baseIndex)
          throw new Error(`the engine is at index ${found}, the replica was at ${changes.baseIndex}`);
        const sum = await sumShard(view, request, changes, (bytes) => this.#throttle(bytes, bytesPerSecond));
        this.#finished++;
        if (!this.#stopping.signal.aborted)
          this.#options.report({ checkId, shardId, replicaId, index, ...sum, failure: '' });
      } finally {
        await view.close();
      }
    } catch (error) {
      // A failure of the whole engine reaches the store through the engine's own failure callback.
      if (!this.#stopping.signal.aborted) this.#fail(request, errorMessage(error));
      if (isCorruptionError(error)) this.#options.onCorruption(shardId, replicaId);
    }
  }

  /** Called after each page with what was read; resolves when the next page may be read. */
  async #throttle(bytes: number, bytesPerSecond: number): Promise<void> {
    const { runtime } = this.#options;
    this.#bytesRead += bytes;
    const costMs = (bytes * 1_000) / Math.max(bytesPerSecond, scrubBytesPerSecondMin);
    this.#paidUntilMs = Math.max(this.#paidUntilMs, runtime.nowMs()) + costMs;
    const delayMs = this.#paidUntilMs - runtime.nowMs();
    if (!(await pause(runtime, delayMs, this.#stopping.signal))) throw new Error('the store is stopping');
  }

  #fail({ checkId, shard, replicaId, index }: ChecksumRequest, failure: string): void {
    this.#failed++;
    const { shardId } = shard;
    this.#options.logger.warn({ shardId, replicaId, index, failure }, 'the checksum of a replica failed');
    this.#options.report({ ...ReplicaChecksum.create(), checkId, shardId, replicaId, index, failure });
  }
}

/**
 * Computes a CRC-32 over a shard's bounds and epoch, and then over its sessions, rows, locks and logged
 * changes in key order, with their lengths. Equal state gives equal checksums on every replica, regardless of
 * the engine's file layout. Expired entries are skipped, because each replica removes them at its own pace.
 * `rows` and `bytes` count all of these, including their keys.
 */
async function sumShard(
  view: EngineView,
  { shard, timeUs, streams, archives }: ChecksumRequest,
  changes: RowChanges,
  throttle: (bytes: number) => Promise<void>,
): Promise<Pick<ReplicaChecksum, 'checksum' | 'rows' | 'bytes'>> {
  const { shardId, keyspaceId, startKey, endKey } = shard;
  const { confVer, version } = getEpoch(shard);
  const text = [shardId, keyspaceId, confVer, version, startKey.length, endKey.length].join();
  const sum = { checksum: continueCrc32(endKey, continueCrc32(startKey, crc32(text))), rows: 0, bytes: 0 };
  const lengths = Buffer.alloc(8);
  const add = (key: Buffer, row: Buffer): void => {
    lengths.writeUInt32BE(key.length, 0);
    lengths.writeUInt32BE(row.length, 4);
    sum.checksum = continueCrc32(row, continueCrc32(key, crc32(lengths, sum.checksum)));
    sum.rows++;
    sum.bytes += key.length + row.length;
  };
  const addLive = (key: Buffer, row: Buffer): void => {
    if (!isExpired(row, timeUs)) add(key, row);
  };
  const [values, locks] = keyedRanges(keyspaceId, startKey, endKey);
  // Each replica has its archived sessions at a location of its own.
  await sumRange(view, sessionRange(shardId), changes, (key, row) => add(key, omitLocation(key, row)), throttle);
  for (const range of archives)
    await sumRange(view, range, changes, (key, row) => add(key.subarray(range.start.length), row), throttle);
  await sumRange(view, values, changes, addLive, throttle);
  await sumRange(view, locks, changes, add, throttle);
  const addOwn = (key: Buffer, value: Buffer): void => {
    if (affectsSpan({ key, value }, shard)) add(key, value);
  };
  for (const stream of streams) {
    if (stream.after < stream.upTo) await sumRange(view, streamRange(keyspaceId, stream), changes, addOwn, throttle);
  }
  return sum;
}

/** Reads in pages, so that memory is bounded. Rows and the changes to them both come in ascending order. */
async function sumRange(
  view: EngineView,
  { start, end }: RowRange,
  changes: RowChanges,
  add: (key: Buffer, row: Buffer) => void,
  throttle: (bytes: number) => Promise<void>,
): Promise<void> {
  const limits = { limit: checksumPageRowsMax, maxBytes: checksumPageBytesMax };
  const changed = changes.within(start, end);
  let at = 0;
  /** Adds the changes up to a key, or all of them for null. Returns true if the key itself was changed. */
  const addChanges = (upTo: Buffer | null): boolean => {
    let isChanged = false;
    for (let change = changed[at]; change !== undefined; change = changed[++at]) {
      const order = upTo === null ? -1 : Buffer.compare(change.key, upTo);
      if (order > 0) break;
      isChanged = order === 0;
      if (change.value !== null) add(change.key, change.value);
    }
    return isChanged;
  };
  for await (const page of pagesIn(view, { start, end, ...limits })) {
    let bytes = 0;
    for (const { key, value } of page.rows) {
      bytes += key.length + value.length;
      if (!addChanges(key) && !changes.hides(key)) add(key, value);
    }
    if (page.more) await throttle(bytes);
  }
  addChanges(null);
}
