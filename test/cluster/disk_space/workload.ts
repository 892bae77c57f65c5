import { must } from '../../../src/base/assert.js';
import type { Prng } from '../../../src/base/prng.js';
import type { AdminClient, Kv, Snapshot } from '../../../src/client/index.js';
import type { ServerProcess } from '../../../src/tools/local_cluster/server_process.js';
import { changeShard, eventually, reasonOf, shardId, storesOf } from '../support.js';
import { Rows, toBuffer, toRowBytes, type Value, valueBytesMax, valueOffsetMax } from './rows.js';

const [kib, mib] = [1024, 1024 * 1024];
export const shardCount = 8;
/** The sizes lie on both sides of the threshold for blob files. */
const valueSizes = [200, 1_500, 4 * kib, 32 * kib, 256 * kib, mib, valueBytesMax];
/** It bounds the duration of a step with small values. */
const stepRowsMax = 4_000;
const bytesInFlightMax = 8 * mib;
const callsInFlightMax = 64;

/** A null value deletes the key. */
type Change = readonly [key: string, value: Value | null];

export interface WorkloadParts {
  readonly kv: Kv<Uint8Array>;
  readonly admin: AdminClient;
  readonly stores: readonly ServerProcess[];
  readonly prng: Prng;
  /** The steps keep the live data below this size. */
  readonly liveBytesMax: number;
}

/** The random steps of a run. Each updates the model, and returns its own description. */
export class Workload {
  readonly rows = new Rows();
  /** The keys that the latest step changed. */
  changedKeys: string[] = [];
  readonly #parts: WorkloadParts;
  #snapshot: { readonly view: Snapshot<Uint8Array>; readonly rows: Rows } | null = null;
  #nextRow = 0;

  constructor(parts: WorkloadParts) {
    this.#parts = parts;
  }

  /** Adds rows until the live data has reached its limit, or the step has its most rows. */
  async insert(sizes: readonly number[] = valueSizes): Promise<string> {
    const bytes = this.#pick(sizes);
    const changes = this.#planInserts(bytes, this.#parts.liveBytesMax - this.rows.bytes);
    await this.#apply(changes);
    return `insert ${changes.length} values of ${bytes} bytes`;
  }

  /** Adds rows regardless of the limit. After an error, the model has those that were acknowledged. */
  async exceedLimit(totalBytes: number, signal: AbortSignal): Promise<void> {
    await this.#apply(this.#planInserts(this.#pick([64 * kib, mib]), totalBytes), { signal });
  }

  /** Replaces values by others of the same size, or of one random size. */
  async overwrite(keepsSizes: boolean): Promise<string> {
    const bytes = this.#pick(valueSizes);
    let roomBytes = this.#parts.liveBytesMax - this.rows.bytes;
    const changes: Change[] = [];
    for (const key of this.#selectKeys()) {
      const old = must(this.rows.get(key), 'a row');
      const value = this.#createValue(keepsSizes ? old.bytes : bytes);
      // The writes are concurrent, so one that shrinks its row makes no room for the others.
      const growthBytes = Math.max(0, value.bytes - old.bytes);
      if (growthBytes > Math.max(0, roomBytes)) continue;
      roomBytes -= growthBytes;
      changes.push([key, value]);
    }
    await this.#apply(changes);
    return `overwrite ${changes.length} values${keepsSizes ? '' : ` with ${bytes} bytes`}`;
  }

  /** Stops when it has deleted `bytesMax`. */
  async delete(bytesMax = Infinity): Promise<string> {
    const keys: string[] = [];
    let bytes = 0;
    for (const key of this.#selectKeys()) {
      if (bytes >= bytesMax) break;
      keys.push(key);
      bytes += toRowBytes(this.rows.get(key));
    }
    await this.#apply(keys.map((key) => [key, null]));
    return `delete ${keys.length} rows`;
  }

  async deleteRange(): Promise<string> {
    const { kv, prng } = this.#parts;
    const first = prng.int(0, shardCount - 1);
    const [start, end] = [`${first}/${prng.int(0, 5)}`, `${first + prng.int(0, 2)}/${prng.int(6, 9)}`];
    await kv.deleteRange({ start, end });
    this.changedKeys = this.rows.keys.filter((key) => key >= start && key < end);
    for (const key of this.changedKeys) this.rows.set(key);
    return `delete ${this.changedKeys.length} rows from ${start} to ${end}`;
  }

  /** Rewrites rows with a TTL, and waits until they have expired. */
  async expire(): Promise<string> {
    const keys = this.#selectKeys();
    const changes = keys.map((key): Change => [key, must(this.rows.get(key), 'a row')]);
    await this.#apply(changes, { expireIn: 500 });
    for (const key of keys) this.rows.set(key);
    await eventually('the rows have expired', async () => {
      const entries = await this.#parts.kv.getMany(keys.slice(-2 * callsInFlightMax));
      return entries.every(({ value }) => value === null) || null;
    });
    return `let ${keys.length} rows expire`;
  }

  async openSnapshot(): Promise<string> {
    this.#snapshot = { view: await this.#parts.kv.snapshot(), rows: new Rows(this.rows) };
    return 'open a snapshot';
  }

  /** Compares the snapshot with the model of its time, and closes it. Returns the keys that differ. */
  async closeSnapshot(): Promise<string[]> {
    const { view, rows } = must(this.#snapshot, 'a snapshot');
    this.#snapshot = null;
    const differences = await rows.findDifferences(view.list({}));
    await view.close();
    return differences;
  }

  /** Returns a shard to the first store, or moves one away if that store has all. */
  async moveReplica(): Promise<string> {
    const { admin, prng } = this.#parts;
    const at = prng.int(0, shardCount - 1);
    return changeShard(
      admin,
      'default',
      (shards) => shards.find((shard) => !storesOf(shard).includes(1)) ?? shards[at],
      async (shard) => {
        const [fromStoreId, toStoreId] = storesOf(shard).includes(1) ? [1, 2] : [2, 1];
        try {
          await admin.moveReplica({ shardId: shardId(shard), fromStoreId, toStoreId, wait: true });
        } catch (error) {
          // A store accepts no replica while it slows its writers, and placement learns of the end by a heartbeat.
          if (reasonOf(error) === 'STORE_NOT_UP' && String(error).includes('full disk')) return null;
          throw error;
        }
        return `move shard ${shardId(shard)} to store ${toStoreId}`;
      },
    );
  }

  async restart(): Promise<string> {
    const store = must(this.#parts.stores[0], 'a store');
    const crashes = this.#parts.prng.chance(0.5);
    await (crashes ? store.kill() : store.stop());
    await store.start();
    return `${crashes ? 'kill' : 'stop'} and start the store`;
  }

  #pick<T>(items: readonly T[]): T {
    return must(items[this.#parts.prng.int(0, items.length - 1)], 'an item');
  }

  #createValue(bytes: number): Value {
    return { offset: this.#parts.prng.int(0, valueOffsetMax), bytes };
  }

  /** The keys are random, so that every file of the engine overlaps the others. */
  #planInserts(bytes: number, totalBytes: number): Change[] {
    const { prng } = this.#parts;
    const length = Math.min(stepRowsMax, Math.floor(totalBytes / toRowBytes({ offset: 0, bytes })));
    return Array.from({ length }, () => {
      const key = `${prng.int(0, shardCount - 1)}/${prng.int(0, 9)}${prng.nextU32()}/${this.#nextRow++}`;
      return [key, this.#createValue(bytes)];
    });
  }

  /** Selects a share of the rows. If there are too many, it prefers those that take the most space. */
  #selectKeys(): string[] {
    const share = this.#pick([0.1, 0.3, 0.6, 0.9]);
    const keys = this.rows.keys.filter(() => this.#parts.prng.chance(share));
    const measure = (key: string): number => toRowBytes(this.rows.get(key));
    return keys.sort((a, b) => measure(b) - measure(a)).slice(0, stepRowsMax);
  }

  /** Changes rows concurrently. A write that fails may have been applied, so its row is deleted. */
  async #apply(changes: readonly Change[], options: { expireIn?: number; signal?: AbortSignal } = {}): Promise<void> {
    const { kv } = this.#parts;
    this.changedKeys = changes.map(([key]) => key);
    const bytesMax = changes.reduce((most, [, value]) => Math.max(most, value?.bytes ?? 0), 1);
    const queue = changes.values();
    const work = async (): Promise<void> => {
      for (const [key, value] of queue) {
        try {
          await (value === null ? kv.delete(key) : kv.set(key, toBuffer(value), options));
        } catch (error) {
          if (options.signal?.aborted !== true) throw error;
          await kv.delete(key);
          return;
        }
        this.rows.set(key, value ?? undefined);
      }
    };
    await Promise.all(Array.from({ length: Math.min(callsInFlightMax, bytesInFlightMax / bytesMax) }, work));
  }
}
