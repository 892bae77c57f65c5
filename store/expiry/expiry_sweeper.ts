import { scanBytesMax } from '../../src/base/limits.js';
import { PeriodicTask } from '../../src/base/periodic_task.js';
import { sleep } from '../../src/base/runtime.js';
import { toMapKey } from '../../src/model/encoded_key.js';
import { type EngineBatch, isCorruptionError } from '../../src/storage/engine.js';
import {
  ttlKeyToDataKey,
  toEncodedKey,
  ttlIndexKey,
  ttlIndexRange,
  readKeyspaceId,
  ttlIndexEndSecond,
  ttlKeyToSecond,
} from '../../src/storage/keys.js';
import { nextStart } from '../../src/storage/packed_rows.js';
import { pagesIn } from '../../src/storage/scan_options.js';
import type { Shard } from '../../src/gen/skerry/v1/meta.js';
import type { Group } from '../../src/consensus/host/host.js';
import { prefetchKeysMax } from '../../src/consensus/host/limits.js';
import type { Overlay } from '../../src/consensus/host/turn/apply_pass.js';
import { readHeads } from '../../src/consensus/host/turn/prefetch.js';
import { readExpiresAtMs, isExpired, mayExpire, rowHeaderBytesMax } from '../../src/net/wire/row_codec.js';
import {
  expiryCatchUpFactor,
  expiryCatchUpRowsMax,
  expiryCheckMs,
  expiryLagMsMax,
  expiryPageRowsMax,
  expiryPauseMs,
  expiryThrottleLagMs,
  expiryThrottleShare,
  fetchBytesMax,
} from '../limits.js';
import type { Replicas } from '../replicas/replicas.js';
import type { AppliedChange, ChangeListener } from '../shard/applied_changes.js';
import { proposeWrite } from '../shard/own_proposals.js';
import type { ShardStateMachine } from '../shard/shard_state_machine.js';
import type { StoreParts } from '../store_parts.js';
import { LoggedExpiries } from './logged_expiries.js';
import { expirySecond } from './ttl_index.js';
import { mayRemoveExpired } from '../transactions/visibility.js';

interface ExpirySweeperOptions extends Pick<StoreParts, 'runtime' | 'logger' | 'clusterVersion'> {
  readonly replicas: Pick<
    Replicas,
    'engine' | 'ttlIndex' | 'ranges' | 'machine' | 'machines' | 'group' | 'reportCorruption'
  >;
}

/** A TTL index row that is due. */
interface DueEntry {
  readonly indexKey: Buffer;
  readonly second: number;
  /** The entry's engine key. `name` is the same key as a string. */
  readonly key: Buffer;
  readonly name: string;
}

/**
 * Garbage-collects expired entries. An entry is invisible as soon as its shard's clock passes its expiry
 * (INV-48), so it does not matter when its row is deleted. Each replica therefore deletes expired rows on its
 * own, outside the Raft log (INV-50), and no write waits for that. Only the clock is replicated. It does not
 * advance in an idle shard, so the leader proposes an empty write to advance it.
 *
 * A shard with a change log is the exception, because its readers must learn of the removal (logged_expiries.ts).
 *
 * Each round scans the due index rows of the TTL index (ttl_index.ts) in pages. An entry that was renewed
 * gets a new index row. An index row is kept for the next round if the shard's clock is behind, or if the
 * entry is locked or has just been written.
 *
 * The backlog sets the pace. Normally the pages are small, with a pause after each. Once the rows are
 * overdue, there are no pauses, and each page has more rows than writes have added since the previous one.
 * Without such writes the pages stay small, so a million entries expiring together do not delay requests. A
 * saturated store may fall behind nevertheless. It then accepts only a share of the rows that it removes.
 *
 * While nothing is due, a check only compares two numbers.
 */
export class ExpirySweeper {
  readonly #options: ExpirySweeperOptions;
  readonly #logged: LoggedExpiries;
  #removedLocally = 0;
  #rounds: PeriodicTask | null = null;
  #isStopped = false;

  constructor(options: ExpirySweeperOptions) {
    this.#options = options;
    this.#logged = new LoggedExpiries(options);
  }

  /** The number of entries removed from shards that this store leads. */
  get removed(): number {
    return this.#removedLocally + this.#logged.removed;
  }

  start(): void {
    const { runtime, replicas, logger } = this.#options;
    this.#rounds = new PeriodicTask(runtime, expiryCheckMs, async () => {
      const from = replicas.ttlIndex.earliestSecond;
      if (from === Infinity) return;
      const nowSecond = this.#nowSecond();
      if (from > nowSecond) return;
      replicas.ttlIndex.earliestSecond = Infinity;
      const retry = (error: unknown): boolean => {
        replicas.ttlIndex.scanFrom(from);
        const isCorrupt = isCorruptionError(error);
        const remedy = isCorrupt ? 'if this repeats, restart the store to rebuild its TTL index' : undefined;
        if (!this.#isStopped) logger.warn({ err: error, remedy }, 'cannot remove expired entries; retrying');
        return isCorrupt;
      };
      const isCorrupt = await this.#sweep(from, nowSecond).then(() => false, retry);
      replicas.ttlIndex.writtenRowsMax = Infinity;
      if (isCorrupt) await this.#sweepWithoutIndex(nowSecond).catch(retry);
      await this.#logged.settle();
    });
  }

  /** Resolves when the sweeper no longer uses the engine. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#rounds?.stop();
  }

  /** The cluster time, or the time of a shard that is ahead of it. */
  #nowSecond(): number {
    let nowMs = this.#options.runtime.wallMs();
    for (const machine of this.#options.replicas.machines()) {
      if (machine.mayExpire) nowMs = Math.max(nowMs, machine.nextTimeMs());
    }
    return Math.floor(nowMs / 1000);
  }

  async #sweep(fromSecond: number, nowSecond: number): Promise<void> {
    const { runtime, replicas } = this.#options;
    const { start, end } = ttlIndexRange(fromSecond, ttlIndexEndSecond);
    const limits = { limit: expiryPageRowsMax, maxBytes: scanBytesMax, valueBytesMax: 0 };
    const hasDamage = [...replicas.machines()].some(({ isDamaged }) => isDamaged);
    const roundBeganMs = runtime.nowMs();
    for (let next: Buffer | null = start; next !== null && !this.#isStopped;) {
      const beganMs = runtime.nowMs();
      const { writtenRows } = replicas.ttlIndex;
      const page = await replicas.engine.scan({ start: next, end, ...limits, reverse: false });
      const due = page.rows.flatMap(({ key: indexKey }) => {
        const key = ttlKeyToDataKey(indexKey);
        const second = ttlKeyToSecond(indexKey);
        return second <= nowSecond ? [{ indexKey, second, key, name: toMapKey(key) }] : [];
      });
      // One corrupt row would fail the page for all shards.
      const intact = due.filter(({ key }) => !hasDamage || this.#findMachine(key)?.isDamaged !== true);
      await this.#advanceClocks(intact);
      const hasProgressed = await this.#processDue(intact);
      const later = page.rows[due.length];
      if (later !== undefined) replicas.ttlIndex.scanFrom(ttlKeyToSecond(later.key));
      next = later === undefined ? nextStart(page) : null;
      const lagMs = (nowSecond - (due.at(-1)?.second ?? nowSecond)) * 1000 + runtime.nowMs() - roundBeganMs;
      // Rows that must be kept, such as those of a quarantined replica, are no reason to hurry.
      const isBehind = hasProgressed && lagMs > expiryLagMsMax;
      const catchUpRows = isBehind ? expiryCatchUpFactor * (replicas.ttlIndex.writtenRows - writtenRows) : 0;
      limits.limit = Math.min(expiryPageRowsMax + catchUpRows, expiryCatchUpRowsMax);
      this.#throttle(hasProgressed && lagMs > expiryThrottleLagMs, due.length);
      if (next !== null && !isBehind) await sleep(runtime, Math.max(expiryPauseMs, runtime.nowMs() - beganMs));
    }
  }

  /**
   * Searches the shards themselves after a round has hit corruption, because watches and the waiters of locks
   * learn of an expiry only from the sweeper. If an entry is corrupt, this also finds its replica.
   */
  async #sweepWithoutIndex(nowSecond: number): Promise<void> {
    const { replicas } = this.#options;
    for (const machine of [...replicas.machines()]) {
      if (this.#isStopped || machine.phase !== 'normal' || !machine.mayExpire || machine.isDamaged) continue;
      await this.#sweepShard(machine, nowSecond).catch((error: unknown) => {
        if (!isCorruptionError(error)) throw error;
        replicas.reportCorruption(machine.shardId, machine.replicaId);
      });
    }
  }

  async #sweepShard({ shardKeys: { start, end } }: ShardStateMachine, nowSecond: number): Promise<void> {
    const { runtime, replicas } = this.#options;
    const limits = { limit: expiryPageRowsMax, maxBytes: scanBytesMax, valueBytesMax: rowHeaderBytesMax };
    for await (const { rows } of pagesIn(replicas.engine, { start, end, ...limits })) {
      const due = rows.flatMap(({ key, value }) => {
        const second = mayExpire(value) ? expirySecond(readExpiresAtMs(value)) : Infinity;
        return second <= nowSecond ? [{ indexKey: ttlIndexKey(second, key), second, key, name: toMapKey(key) }] : [];
      });
      await this.#advanceClocks(due);
      await this.#processDue(due);
      await sleep(runtime, expiryPauseMs);
      if (this.#isStopped) return;
    }
  }

  /** Writes that were in flight may have exceeded the last allowance, and the next one repays that. */
  #throttle(isFarBehind: boolean, processedRows: number): void {
    const { ttlIndex } = this.#options.replicas;
    const fromRows = Math.min(ttlIndex.writtenRowsMax, ttlIndex.writtenRows);
    ttlIndex.writtenRowsMax = isFarBehind ? fromRows + expiryThrottleShare * processedRows : Infinity;
  }

  /** Advances the clocks of the shards that this store leads, if they are behind a due index row. */
  async #advanceClocks(due: readonly DueEntry[]): Promise<void> {
    const { replicas } = this.#options;
    const groups = new Set<Group>();
    for (const { key, second } of due) {
      const machine = this.#findMachine(key);
      const dueUs = second * 1_000_000;
      if (machine === undefined || machine.timeUs >= dueUs || machine.nextTimeMs() * 1000 < dueUs) continue;
      const group = replicas.group(machine.shardId);
      if (group?.isLeader() === true) groups.add(group);
    }
    // If a proposal fails, its index rows remain and the next round retries.
    await Promise.all([...groups].map((group) => new Promise((done) => proposeWrite(group, [], done))));
  }

  /** Returns whether any of the index rows was deleted, or its deletion was proposed. */
  async #processDue(due: readonly DueEntry[]): Promise<boolean> {
    const { replicas } = this.#options;
    const unchanged = new Map<ShardStateMachine, UnchangedKeys>();
    // The rows of a quarantined replica are not read, because they may be corrupt.
    const readable: Buffer[] = [];
    for (const { key, name } of due) {
      const machine = this.#findMachine(key);
      if (machine === undefined) continue;
      readable.push(key);
      const keys = unchanged.get(machine) ?? new UnchangedKeys(machine);
      unchanged.set(machine, keys);
      keys.add(name);
    }
    try {
      const rows = await this.#readHeads(readable);
      const batch = replicas.engine.newBatch();
      batch.keep = false;
      for (const one of due) {
        const row = rows.get(one.name) ?? null;
        // A renewed entry may have two index rows.
        if (this.#processEntry(one, row, unchanged, batch)) rows.set(one.name, null);
      }
      const hasWrites = batch.count > 0;
      if (hasWrites) await replicas.engine.write(batch);
      return (await this.#logged.propose()) || hasWrites;
    } finally {
      for (const keys of unchanged.values()) keys.close();
    }
  }

  /** Reads the parts of a large page concurrently, because each round trip waits behind the writes. */
  async #readHeads(keys: readonly Buffer[]): Promise<Overlay> {
    const source = { engine: this.#options.replicas.engine, runtime: this.#options.runtime };
    const parts: Promise<Overlay>[] = [];
    for (let at = 0; at < keys.length; at += prefetchKeysMax)
      parts.push(readHeads(source, keys.slice(at, at + prefetchKeysMax), fetchBytesMax));
    const [rows = new Map<string, Buffer | null>(), ...others] = await Promise.all(parts);
    for (const other of others) for (const [name, row] of other) rows.set(name, row);
    return rows;
  }

  /** Returns whether the entry is removed. */
  #processEntry(
    { indexKey, second, key, name }: DueEntry,
    row: Buffer | null,
    unchanged: ReadonlyMap<ShardStateMachine, UnchangedKeys>,
    batch: EngineBatch,
  ): boolean {
    const { replicas } = this.#options;
    if (replicas.ranges.find(readKeyspaceId(key), toEncodedKey(key)) === undefined) {
      batch.delete(indexKey);
      return false;
    }
    const machine = this.#findMachine(key);
    const expiresAtMs = row === null ? 0 : readExpiresAtMs(row);
    const hasExpired = machine !== undefined && row !== null && isExpired(row, machine.timeUs);
    const isLater = expiresAtMs === 0 || expirySecond(expiresAtMs) > second;
    const mayRemove = hasExpired ? mayRemoveExpired(machine.locks, key) : isLater;
    if (!mayRemove || machine === undefined || unchanged.get(machine)?.has(name) !== true) {
      replicas.ttlIndex.scanFrom(second);
      return false;
    }
    if (hasExpired && this.#logged.covers(machine)) {
      const isProposed = this.#logged.add(machine, { key, second });
      if (!isProposed) replicas.ttlIndex.scanFrom(second);
      return false;
    }
    batch.delete(indexKey);
    if (hasExpired) {
      machine.changes.apply({ kind: 'expire', key, revision: machine.revision }, batch);
      if (replicas.group(machine.shardId)?.isLeader() === true) this.#removedLocally++;
    } else if (expiresAtMs > 0) replicas.ttlIndex.add(batch, key, expiresAtMs);
    return hasExpired;
  }

  /** Returns the replica that holds a key, if its data is complete. */
  #findMachine(key: Buffer): ShardStateMachine | undefined {
    const { replicas } = this.#options;
    const range = replicas.ranges.find(readKeyspaceId(key), toEncodedKey(key));
    const machine = range === undefined ? undefined : replicas.machine(range.shardId);
    return machine?.phase === 'normal' ? machine : undefined;
  }
}

/** Tracks which of some keys a replica has not written while the sweeper reads them outside the log order. */
class UnchangedKeys implements ChangeListener {
  readonly #machine: ShardStateMachine;
  readonly #descriptor: Shard;
  readonly #names = new Set<string>();

  constructor(machine: ShardStateMachine) {
    this.#machine = machine;
    this.#descriptor = machine.shard;
    machine.changes.subscribe(this);
  }

  add(name: string): void {
    this.#names.add(name);
  }

  /** A new descriptor means that a snapshot, split or merge may have replaced any row. */
  has(name: string): boolean {
    return this.#machine.shard === this.#descriptor && this.#names.has(name);
  }

  changed(change: AppliedChange): void {
    if (change.kind === 'deleteRange') this.#names.clear();
    else if (change.kind === 'set' || change.kind === 'delete') this.#names.delete(toMapKey(change.key));
  }

  close(): void {
    this.#machine.changes.unsubscribe(this);
  }
}
