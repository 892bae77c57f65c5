import { scanBytesMax, scanRowsDefault } from '../../src/base/limits.js';
import { sleep } from '../../src/base/runtime.js';
import { readHeads } from '../../src/consensus/host/turn/prefetch.js';
import { isBelow, toMapKey } from '../../src/model/encoded_key.js';
import { isOnlyCopy } from '../../src/model/shard_rules.js';
import { lockTag, waiterTag } from '../../src/net/wire/client_rows.js';
import type { Mutation } from '../../src/net/wire/kv_codec.js';
import { readExpiresAtMs } from '../../src/net/wire/row_codec.js';
import { EngineError, isCorruptionError } from '../../src/storage/engine.js';
import {
  readKeyspaceId,
  type RowRange,
  toEncodedKey,
  ttlIndexEndSecond,
  ttlIndexRange,
  ttlKeyToDataKey,
} from '../../src/storage/keys.js';
import { pagesIn } from '../../src/storage/scan_options.js';
import { fetchBytesMax } from '../limits.js';
import type { Replicas } from '../replicas/replicas.js';
import { proposeWrite } from '../shard/own_proposals.js';
import type { ShardStateMachine } from '../shard/shard_state_machine.js';
import type { StoreParts } from '../store_parts.js';
import type { ClusterClock } from './cluster_clock.js';
import { clockCheckMs, extendedLocksPerWriteMax, lockExtensionWarningMs } from './limits.js';

interface WallFollowerOptions extends Pick<StoreParts, 'runtime' | 'logger' | 'engine'> {
  readonly clock: ClusterClock;
  readonly replicas: Pick<Replicas, 'machines' | 'machine' | 'group' | 'ranges' | 'markDamaged'>;
  readonly fatal: (error: unknown) => void;
}

/**
 * Makes a store without peers follow the jumps of its wall clock. Its next start would adopt that clock
 * anyway, and would then expire everything that was written under the old time.
 *
 * The holder of a lock may be on another machine, and not see the jump. Locks therefore keep their remaining
 * time (INV-57):
 *
 *     jump ─▶ writes with a TTL wait (time_checks.ts) ─▶ extend every lock by the jump ─▶ step the clock
 *
 * The step waits for as long as the extension fails, because it would give a held lock to a second holder.
 */
export class WallFollower {
  readonly #options: WallFollowerOptions;
  /** The expiry that the current step has given to each lock, so that a retry does not extend it again. */
  readonly #extended = new Map<string, number>();
  #step: Promise<void> | null = null;
  #isStopped = false;

  constructor(options: WallFollowerOptions) {
    this.#options = options;
  }

  /** Call it every `clockCheckMs`. */
  check(): void {
    const stepMs = this.#step === null ? this.#options.clock.findDueStepMs() : 0;
    if (stepMs === 0) return;
    this.#step = this.#follow(stepMs)
      .catch(this.#options.fatal)
      .finally(() => (this.#step = null));
  }

  /** Resolves when it no longer uses the engine. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#step;
  }

  async #follow(stepMs: number): Promise<void> {
    const { clock, runtime, logger } = this.#options;
    const { generation } = clock.trusted;
    let warningMs = runtime.nowMs() + lockExtensionWarningMs;
    // An administrator may accept the clock meanwhile.
    const isDue = (): boolean => !this.#isStopped && clock.trusted.generation === generation;
    clock.isStepping = true;
    while (stepMs > 0 && isDue()) {
      const outcome = await this.#extendAll(stepMs).catch((error: unknown) => {
        if (!(error instanceof EngineError)) throw error;
        return error;
      });
      if (outcome === true || !isDue()) break;
      if (runtime.nowMs() >= warningMs) {
        warningMs = Infinity;
        const remedy = 'stop the holders of locks, and restart this store';
        const fields = { stepMs, remedy, err: outcome === false ? undefined : outcome };
        logger.warn(fields, 'cannot extend the locks after a clock jump; writes with a TTL keep waiting');
      }
      await sleep(runtime, clockCheckMs);
    }
    this.#extended.clear();
    clock.isStepping = false;
    if (!isDue()) return;
    logger.warn({ stepMs }, 'the wall clock has jumped; following it, because there is no other store');
    clock.step(stepMs);
  }

  /** Returns false if it must be repeated. */
  async #extendAll(stepMs: number): Promise<boolean> {
    const { replicas } = this.#options;
    // The locks that are being written must reach the engine before it is searched.
    const machines = [...replicas.machines()].filter(canGrantLocks);
    const flushed = await Promise.all(machines.map((machine) => this.#write(machine, [])));
    let isComplete = !flushed.includes(false);
    for await (const candidates of this.#findCandidates()) {
      for (const [machine, keys] of this.#selectLocks(candidates)) {
        for (let at = 0; at < keys.length; at += extendedLocksPerWriteMax) {
          if (!(await this.#extend(machine, keys.slice(at, at + extendedLocksPerWriteMax), stepMs))) isComplete = false;
        }
      }
      if (this.#isStopped) break;
    }
    return isComplete;
  }

  /** Yields pages of keys that include all locks. If the TTL index is corrupt, it searches the shards. */
  async *#findCandidates(): AsyncGenerator<Buffer[], void> {
    const { replicas } = this.#options;
    try {
      for await (const keys of this.#scanKeys(ttlIndexRange(0, ttlIndexEndSecond))) yield keys.map(ttlKeyToDataKey);
      return;
    } catch (error) {
      if (!isCorruptionError(error)) throw error;
    }
    const lockKeys = { startKey: Buffer.of(lockTag), endKey: Buffer.of(waiterTag + 1) };
    // The ranges are fixed first, so that a split during the search hides no lock.
    const searches = [...replicas.machines()].filter(canGrantLocks).map((machine) => {
      const { shardKeys } = machine;
      return { machine, range: shardKeys.hashed ? shardKeys : shardKeys.scanRange(lockKeys) };
    });
    for (const { machine, range } of searches) {
      try {
        if (isBelow(range.start, range.end)) yield* this.#scanKeys(range);
      } catch (error) {
        if (isCorruptionError(error)) replicas.markDamaged(machine);
        throw error;
      }
    }
  }

  async *#scanKeys({ start, end }: RowRange): AsyncGenerator<Buffer[], void> {
    const scan = { start, end, limit: scanRowsDefault, maxBytes: scanBytesMax, valueBytesMax: 0 };
    for await (const { rows } of pagesIn(this.#options.engine, scan)) yield rows.map(({ key }) => key);
  }

  /** Returns the keys of locks and of their waiters, by shard. */
  #selectLocks(keys: readonly Buffer[]): Map<ShardStateMachine, Buffer[]> {
    const { replicas } = this.#options;
    const locks = new Map<ShardStateMachine, Buffer[]>();
    for (const key of keys) {
      const machine = replicas.machine(replicas.ranges.find(readKeyspaceId(key), toEncodedKey(key))?.shardId ?? 0);
      if (machine === undefined || !canGrantLocks(machine)) continue;
      const [tag] = machine.shardKeys.userKey(key);
      if (tag === lockTag || tag === waiterTag) locks.set(machine, [...(locks.get(machine) ?? []), key]);
    }
    return locks;
  }

  async #extend(machine: ShardStateMachine, keys: readonly Buffer[], stepMs: number): Promise<boolean> {
    // A shard that is ahead after an earlier jump makes only the rest of the step.
    const byMs = stepMs - machine.aheadMs();
    if (byMs <= 0) return true;
    const rows = await readHeads(this.#options, keys, fetchBytesMax).catch((error: unknown) => {
      if (isCorruptionError(error)) this.#options.replicas.markDamaged(machine);
      throw error;
    });
    const touches = new Map<string, Mutation>();
    for (const key of keys) {
      const name = toMapKey(key);
      const row = rows.get(name) ?? null;
      const expiresAtMs = row === null ? 0 : readExpiresAtMs(row);
      if (expiresAtMs === 0 || expiresAtMs === this.#extended.get(name)) continue;
      this.#extended.set(name, expiresAtMs + byMs);
      touches.set(name, {
        kind: 'touch',
        key: machine.shardKeys.userKey(key),
        expireInMs: 0,
        expiresAtMs: expiresAtMs + byMs,
      });
    }
    return touches.size === 0 || this.#write(machine, [...touches.values()]);
  }

  /** Returns false if it must be repeated. A standby rejects the write, but grants no locks either. */
  #write({ shardId }: ShardStateMachine, mutations: readonly Mutation[]): Promise<boolean> {
    const group = this.#options.replicas.group(shardId);
    if (group?.isLeader() !== true) return Promise.resolve(false);
    return new Promise((resolve) =>
      proposeWrite(group, mutations, (outcome) =>
        resolve(outcome.status === 'applied' && ['written', 'mirrored'].includes(outcome.result.kind)),
      ),
    );
  }
}

/** A damaged shard rejects writes, and one with voters on removed stores has no leader. */
function canGrantLocks({ isDamaged, shard, replicaId }: ShardStateMachine): boolean {
  return !isDamaged && isOnlyCopy(shard, replicaId);
}
