import { Fifo } from '../../base/fifo.js';
import { inMicrotask } from '../../base/microtask.js';
import { must } from '../../base/assert.js';
import type { Runtime } from '../../base/runtime.js';
import type { KeyspaceClient } from '../../client/core/keyspace_client.js';
import { keyRowIn, slots as slotCount } from './data/rows.js';
import { bulkLimits, readRunCommandsMax, readRunMsMax, redisKeyBytesMax, sharedCommandsMax } from './limits.js';
import type { Nodes } from './nodes.js';
import { replyToRead, type SlotQueues, type Task, toErrorReply } from './slot_queues.js';
import type { BlockedClients } from './waiters.js';

interface WaitingTask {
  readonly task: Task;
  /** The row of a command that reads nothing else, or null. */
  readonly row: Buffer | null;
  readonly onSubmitted: () => void;
}

interface PipelineHost {
  readonly runtime: Runtime;
  readonly client: KeyspaceClient;
  readonly nodes: Pick<Nodes, 'own'>;
  readonly queues: SlotQueues;
  readonly waiters: BlockedClients;
}

/** The connection whose commands a queue runs. */
interface PipelineOwner {
  readonly id: number;
  readonly isClosed: boolean;
  /** True while further replies would pile up. The connection calls resume() when that may have changed. */
  readonly hasReplyBacklog: boolean;
}

const readRunOptions = { timeoutMs: readRunMsMax } as const;

/**
 * The queue of one connection's ordered commands. It runs them in two ways, which never overlap:
 *
 * - Consecutive commands that each read one row, such as GET, form a run. The client reads its rows
 *   concurrently and proves their order, without a transaction.
 * - All other commands, and the reads behind them, join the slot queues and commit in batches. A command
 *   there delays all later ones for its slots, so it waits here until it fits into the next batch.
 */
export class PipelineQueue {
  readonly #host: PipelineHost;
  readonly #owner: PipelineOwner;
  /** The connection's number among the slots. */
  readonly #slot: number;
  readonly #waiting = new Fifo<WaitingTask>();
  /** The number of unfinished commands in the slot queues. */
  #submitted = 0;
  #isReading = false;
  #willAdvance = false;
  /** It shrinks when reads have to be repeated, which bounds the wasted work. */
  #runLength = readRunCommandsMax;
  /** How many of the last pipelined SETs in a row were for shards that this store leads. */
  #ledCommands = 0;
  #onResume: (() => void) | null = null;

  constructor(host: PipelineHost, owner: PipelineOwner) {
    this.#host = host;
    this.#owner = owner;
    this.#slot = slotCount + owner.id;
  }

  add(task: Task, onSubmitted: () => void): void {
    this.#waiting.push({ task, row: findReadRow(task), onSubmitted });
    this.#advanceSoon();
  }

  resume(): void {
    this.#onResume?.();
    this.#onResume = null;
  }

  async #untilBacklogEnds(): Promise<void> {
    while (this.#owner.hasReplyBacklog) await new Promise<void>((resolve) => (this.#onResume = resolve));
  }

  /** A read must not overtake the blocked clients that an earlier push has woken. */
  #maySkipQueues({ slots }: Task): boolean {
    const { queues, waiters } = this.#host;
    return !waiters.isServing || slots.every((slot) => queues.isIdle(slot));
  }

  /** The rest of a pipeline, and the other replies of a batch, arrive in the same task of the event loop. */
  #advanceSoon(): void {
    if (this.#willAdvance || this.#waiting.length === 0) return;
    this.#willAdvance = true;
    inMicrotask(() => {
      this.#willAdvance = false;
      this.#advance();
    });
  }

  #advance(): void {
    const { first } = this.#waiting;
    if (first === undefined || this.#isReading) return;
    if (first.row !== null && this.#submitted > 0) return;
    const run: WaitingTask[] = [];
    for (let next = this.#waiting.first; next?.row && this.#maySkipQueues(next.task); next = this.#waiting.first) {
      run.push(next);
      this.#waiting.shift();
    }
    if (run.length > 0) void this.#read(run);
    else this.#submitNext();
  }

  async #read(run: WaitingTask[]): Promise<void> {
    this.#isReading = true;
    while (run.length > 0 && !this.#owner.isClosed) {
      if (this.#owner.hasReplyBacklog) await this.#untilBacklogEnds();
      const part = run.slice(0, this.#runLength);
      const served = (await this.#readTogether(part)) || (await this.#readAlone(must(part[0], 'a read').task));
      this.#runLength = Math.min(2 * (served < part.length ? served : this.#runLength), readRunCommandsMax);
      run.splice(0, served);
    }
    this.#isReading = false;
    this.#advance();
  }

  /** Replies to the first of these reads, and returns their number. */
  async #readTogether(part: readonly WaitingTask[]): Promise<number> {
    const { client, runtime } = this.#host;
    const unresponsive = client.unresponsiveShards();
    const rows = part.map(({ row }) => must(row, 'the row of a read'));
    const unavailable = unresponsive.size === 0 ? -1 : rows.findIndex((row) => unresponsive.has(client.shardOf(row)));
    if (unavailable !== -1) rows.length = unavailable;
    if (rows.length <= 1) return 0;
    const replies = await client.getInOrder(rows, readRunOptions).then(
      (found) => found.map((row, at) => replyToRead(must(part[at], 'a read').task, row, runtime.wallMs())),
      (error: unknown) => [toErrorReply(error)],
    );
    for (const [at, reply] of replies.entries()) {
      // The rows of one read are bounded, but many replies can repeat the same row.
      if (this.#owner.hasReplyBacklog) await this.#untilBacklogEnds();
      part[at]?.task.settle(reply);
    }
    return replies.length;
  }

  async #readAlone(task: Task): Promise<1> {
    task.settle(await new Promise((settle) => this.#host.queues.submit({ ...task, settle })));
    return 1;
  }

  #submitNext(): void {
    const length = Math.min(this.#waiting.length, sharedCommandsMax - this.#submitted);
    const next = Array.from({ length }, () => must(this.#waiting.shift(), 'a waiting command'));
    const isBulk = this.#isBulk(next);
    for (const waiting of next) this.#submit(waiting, isBulk);
  }

  /**
   * Whether these are small SETs without options, for many shards. A TTL could be throttled.
   *
   * A cluster client sends only the keys that this store leads, so its pipelines have fewer shards. They
   * qualify too, because all such connections use the same shards.
   */
  #isBulk(run: readonly WaitingTask[]): boolean {
    if (run.length < 2) return false;
    const { client, nodes } = this.#host;
    const shardIds = new Set<number>();
    for (const { task } of run) {
      const [key, value, option] = task.single?.command.put === undefined ? [] : task.single.args;
      if (key === undefined || value === undefined || option !== undefined) return false;
      if (key.length > redisKeyBytesMax || value.length > bulkLimits.valueBytesMax) return false;
      if (shardIds.size === bulkLimits.shardsMin) continue;
      const row = keyRowIn(task.slots[0] ?? 0, key, task.database ?? 0);
      shardIds.add(client.shardOf(row));
      this.#ledCommands = client.leaderOf(row) === nodes.own.storeId ? this.#ledCommands + 1 : 0;
    }
    const isClusterClient = this.#ledCommands >= Math.max(run.length, bulkLimits.ledCommandsMin);
    return shardIds.size >= (isClusterClient ? 2 : bulkLimits.shardsMin);
  }

  #submit({ task, onSubmitted }: WaitingTask, isBulk: boolean): void {
    this.#submitted++;
    const settle: Task['settle'] = (reply) => {
      this.#submitted--;
      task.settle(reply);
      this.#advanceSoon();
    };
    const slots = [...task.slots, this.#slot];
    const bulk = isBulk ? task.single : undefined;
    this.#host.queues.submit({ ...task, slots, isOrdered: true, bulk, single: undefined, settle });
    onSubmitted();
  }
}

function findReadRow({ single, slots: [slot = 0], database = 0 }: Task): Buffer | null {
  const key = single?.command.readRow === undefined ? undefined : single.args[0];
  return key === undefined || key.length > redisKeyBytesMax ? null : keyRowIn(slot, key, database);
}
