import type { TimerHandle } from '../../src/base/runtime.js';
import { noKey, rangesOverlap } from '../../src/model/encoded_key.js';
import { storeKey } from '../../src/storage/keys.js';
import { HistoryOp, type RestoredSpan, RestoredSpans } from '../../src/gen/skerry/v1/history.js';
import { asBuffer, decodeUnbounded, encodeGenerated } from '../../src/net/wire/generated_messages.js';
import { OpKind } from '../../src/net/wire/kv_codec.js';
import { callLeader, type LeaderAccess } from '../kv/forward_call.js';
import type { Replicas } from '../replicas/replicas.js';
import { needsTimeline } from '../shard/apply_timeline.js';
import { getEpoch } from '../shard/descriptor.js';
import type { ShardStateMachine } from '../shard/shard_state_machine.js';
import type { StoreParts } from '../store_parts.js';
import { timelineCheckMs, timelineRequestsMax } from './limits.js';

const rowKey = storeKey('restored');

interface Options extends LeaderAccess, Pick<StoreParts, 'runtime' | 'logger' | 'engine' | 'raftLog'> {
  readonly ancestry: Pick<StoreParts['ancestry'], 'ownRestore'>;
  readonly replicas: Replicas;
  readonly fatal: (error: unknown) => void;
}

/**
 * Turns a restore that this store has accepted into new timelines (src/model/timeline.ts).
 *
 * Before it serves, the store durably lists the key range and the end of the Raft log of each replica. It
 * then asks the leaders for a timeline that starts after that position, until its own replicas have one. The
 * restored replicas of a shard thus start one timeline between them, whichever leads and however late each
 * store returns. The list has key ranges, because the restored log may still contain a split or a merge.
 *
 * Until then, a restored leader rejects history requests and a mirror's writes as busy. A leader whose clock is not
 * verified starts a second timeline once it is, because a start also raises the revision to the cluster time. A store
 * that accepts a restore with an empty directory has nothing to list.
 */
export class RestoredReplicas {
  readonly #options: Options;
  #row = RestoredSpans.create();
  /** The ids of the shards for which a request is in flight. */
  readonly #asking = new Set<number>();
  #timer: TimerHandle | null = null;
  #saving: Promise<void> | null = null;

  constructor(options: Options) {
    this.#options = options;
  }

  /** Must be called after the replicas are loaded, and before they take part in their groups. */
  async load(): Promise<void> {
    const { engine, ancestry } = this.#options;
    const { restoredAtMs, isNew } = ancestry.ownRestore;
    const [stored = null] = await engine.getMany([rowKey]);
    if (stored !== null) this.#row = decodeUnbounded(RestoredSpans, Buffer.from(stored));
    if (stored !== null && this.#row.restoredAtMs === restoredAtMs) return;
    // Without the row, an older restore was accepted before there were timelines, and must not expire cursors now.
    this.#row = { restoredAtMs, spans: stored !== null || isNew ? this.#listSpans() : [] };
    await this.#save();
    await engine.sync();
  }

  start(): void {
    if (this.#row.spans.length > 0) this.#timer = this.#options.runtime.every(timelineCheckMs, () => this.#check());
  }

  /** Resolves when the engine is no longer in use. */
  async stop(): Promise<void> {
    this.#timer?.cancel();
    await this.#saving;
  }

  /** Whether a replica has keys from the restore that are still on their old timeline. */
  awaitsTimeline(machine: ShardStateMachine): boolean {
    const { keyspaceId, startKey, endKey } = machine.shard;
    return this.#row.spans.some(
      (span) =>
        span.keyspaceId === keyspaceId &&
        rangesOverlap(span.startKey, span.endKey, startKey, endKey) &&
        needsTimeline(machine, span),
    );
  }

  #listSpans(): RestoredSpan[] {
    const { replicas, raftLog } = this.#options;
    return [...replicas.machines()]
      .filter(({ hasRows }) => hasRows)
      .map(({ shard, applied }) => {
        const log = raftLog.group(shard.shardId);
        const term = Math.max(applied.term, log?.hardState?.term ?? 0);
        const index = Math.max(applied.index, log?.lastIndex() ?? 0);
        const { keyspaceId, startKey, endKey } = shard;
        return { keyspaceId, startKey, endKey, position: { version: getEpoch(shard).version, term, index } };
      });
  }

  #check(): void {
    const { logger, fatal } = this.#options;
    this.#row.spans = this.#row.spans.filter((span) => !this.#settle(span));
    if (this.#row.spans.length > 0) return;
    this.#timer?.cancel();
    logger.info({}, 'all replicas from the restore are on a new timeline');
    this.#saving = this.#save().catch(fatal);
  }

  /** Asks for the timelines that a span lacks. Returns true if it lacks none. */
  #settle(span: RestoredSpan): boolean {
    const { replicas } = this.#options;
    let isSettled = true;
    const [startKey, endKey] = [asBuffer(span.startKey), asBuffer(span.endKey)];
    for (const { shardId } of replicas.ranges.overlapping(span.keyspaceId, startKey, endKey, Infinity)) {
      const machine = replicas.machine(shardId);
      if (machine?.hasRows === true && !needsTimeline(machine, span)) continue;
      isSettled = false;
      if (machine?.hasRows === true) this.#ask(machine, span);
    }
    return isSettled;
  }

  #ask(machine: ShardStateMachine, span: RestoredSpan): void {
    const { replicas, logger } = this.#options;
    const { shardId, shard } = machine;
    const leaderStoreId = machine.findHost(replicas.group(shardId)?.leaderId() ?? 0);
    if (leaderStoreId === 0 || this.#asking.has(shardId) || this.#asking.size >= timelineRequestsMax) return;
    const startKey = Buffer.compare(span.startKey, shard.startKey) > 0 ? span.startKey : shard.startKey;
    const request = span.position && ({ $case: 'startTimeline', value: span.position } as const);
    const body = encodeGenerated(HistoryOp, { startKey, endKey: span.endKey, prefix: noKey, request });
    this.#asking.add(shardId);
    void callLeader(this.#options, leaderStoreId, { shardId, kind: OpKind.history, body })
      // The next check repeats the request.
      .catch((err: unknown) => logger.debug({ shardId, err }, 'cannot start a new timeline yet'))
      .finally(() => this.#asking.delete(shardId));
  }

  async #save(): Promise<void> {
    const { engine } = this.#options;
    const batch = engine.newBatch();
    batch.put(rowKey, encodeGenerated(RestoredSpans, this.#row));
    await engine.write(batch);
  }
}
