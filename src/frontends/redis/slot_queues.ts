import { MemoryAccount } from '../../base/memory_account.js';
import { toMapKey } from '../../model/encoded_key.js';
import { must } from '../../base/assert.js';
import { inMicrotask } from '../../base/microtask.js';
import type { TimerHandle } from '../../base/runtime.js';
import { findUnresponsiveShard, unresponsiveShardError } from '../../client/core/router/unresponsive_shards.js';
import { mayHaveApplied } from '../../client/core/router/operation_errors.js';
import { keyspaceRateLimit } from '../../model/wire_errors.js';
import { clientOwner } from '../../client/core/write_caller.js';
import type { CheckedWrite } from '../../client/core/transactions/checked_write.js';
import { type ClientMutation, SkerryError, type SkerryErrorCode } from '../../client/index.js';
import { type BatchOptions, type BatchTask, knownRows, runBatch } from './batch_run.js';
import { BulkGate } from './bulk_gate.js';
import type { RedisCommand } from './commands/command.js';
import { commandMemoryLimit } from './data/memory_budget.js';
import { RetainedElements } from './data/retained_elements.js';
import { keyRowIn, type RedisRow } from './data/rows.js';
import {
  bulkLimits,
  commandMsMax,
  parkingCheckMs,
  redisKeyBytesMax,
  requestMsMax,
  sharedCommandsMax,
} from './limits.js';
import { ok, RedisError, type Reply } from './protocol/reply.js';
import type { Request } from './protocol/request_parser.js';
import { type ParkableTask, ParkedTasks } from './parked_tasks.js';
import { SharedRows } from './shared_rows.js';
import { incompleteReason, readOnlyReason } from '../../model/mirror_state.js';

/** The errors that one command of a batch can cause by itself. */
const commandErrorCodes: ReadonlySet<SkerryErrorCode> = new Set(['INVALID_ARGUMENT', 'QUOTA_EXCEEDED']);

/** The limits and reasons for which a store rejects only writes with a TTL. */
const expiryRejections: ReadonlySet<unknown> = new Set([
  'expiry_backlog',
  'clock_unverified',
  'clock_step',
  'SHARD_TIME_AHEAD',
]);

const plainReadOptions = { timeoutMs: requestMsMax } as const;

interface SingleRow {
  readonly command: Pick<RedisCommand, 'readRow' | 'put'>;
  readonly args: Request;
}

/** The tasks of one transaction, and the slots that it keeps busy. */
interface Batch {
  readonly tasks: Task[];
  readonly slots: Set<number>;
}

/** A blind write of one row. */
interface Put {
  readonly key: Buffer;
  readonly row: RedisRow;
  /** Called once, with null if the write is durable. */
  readonly done: (error: SkerryError | null) => void;
}

/** A command, or several commands that are applied atomically. */
export interface Task extends BatchTask, ParkableTask {
  /** True if the task must not be batched with others. */
  readonly isExclusive?: boolean;
  /** Set for a SET that may share a batch with those of other connections, whatever their slots are. */
  bulk?: SingleRow | undefined;
  /** Set for a command on the single row of its first argument, which may take the fast path. */
  readonly single?: SingleRow | undefined;
  /** Set for an EXEC with watched keys. */
  readonly checked?: CheckedWrite<unknown> | undefined;
  /** True if the task skips the queues, whose tasks may be waiting for its connection's retry hold. */
  readonly hasRetryHold?: boolean;
  /** The memory of its arguments, which a retry would need again. */
  readonly argumentBytes?: number;
  /** The account that has those bytes. Default: that of the commands. */
  readonly argumentAccount?: MemoryAccount;
  /** Called once. */
  readonly settle: (reply: Reply) => void;
}

/**
 * Schedules the commands of a store's Redis clients. Commands for one slot run in arrival order, and commands
 * for different slots run concurrently.
 *
 * While a slot waits for the cluster, further commands for it queue up and then run as one batch. Each sees
 * the effects of the earlier ones, one write commits them all, and they reply once it is durable. A counter
 * that a thousand clients increment therefore takes only a few writes. Commands with the same several slots
 * are batched too, and so are the commands of a pipeline, scripts that have a slot in common, and the bulk
 * writes of different connections.
 *
 * A batch is one transaction of the client. If another store has changed one of its keys, the batch reserves
 * those keys at their leaders and runs again. Commands for the same keys that arrive while it
 * waits or reads join the batch, so that one reservation and one commit serve all clients of this store.
 *
 * A command that only reads or only replaces the row of one key needs no transaction, and neither do
 * bulk writes.
 *
 * A batch that meets an unresponsive shard is interrupted, unless its commit may have been applied. Its
 * commands for that shard are parked, and the others run again.
 */
export class SlotQueues {
  readonly #options: BatchOptions;
  readonly #waiting = new Map<number, Task[]>();
  readonly #busy = new Set<number>();
  readonly #sharedRows = new SharedRows();
  readonly #retained = new RetainedElements();
  readonly #running = new Set<Batch>();
  readonly #parked: ParkedTasks<Task>;
  readonly #bulk: BulkGate;
  #checkTimer: TimerHandle | null = null;
  #nextSequence = 0;
  #puts: Put[] = [];

  constructor(options: BatchOptions) {
    this.#options = options;
    this.#parked = new ParkedTasks(options.client, options.runtime);
    this.#bulk = new BulkGate(options.runtime, (slots) => this.#startBulk(slots));
  }

  submit(task: Task): void {
    if (task.hasRetryHold === true) {
      void this.#run([task]).then(([reply = null]) => task.settle(reply));
      return;
    }
    task.sequence = this.#nextSequence++;
    if (this.#parked.isActive && !this.#admit(task)) return;
    const { single, slots } = task;
    const first = must(slots[0], 'a task has a slot');
    if (single !== undefined && this.#runNow(single, first, task)) return;
    this.#enqueue(task);
    // The rest of the pipeline arrives in the same task of the event loop, and can then join the batch.
    if (task.isOrdered === true) void Promise.resolve().then(() => this.#start(first));
    else this.#start(first);
    if (this.#waiting.size > 0) this.#checkLater();
  }

  isIdle(slot: number): boolean {
    return !this.#busy.has(slot) && !this.#waiting.has(slot);
  }

  #enqueue(task: Task): void {
    for (const slot of task.slots) {
      const queue = this.#waiting.get(slot);
      if (queue === undefined) this.#waiting.set(slot, [task]);
      else queue.push(task);
    }
  }

  /** Returns false if the task was parked or has failed, because a shard does not respond. */
  #admit(task: Task): boolean {
    const verdict = this.#parked.admit(task);
    if (verdict === 'runnable') return true;
    if (verdict === 'parked') this.#checkLater();
    // The reply may submit another task, which must not overtake those that are being admitted.
    else inMicrotask(() => task.settle(toErrorReply(unresponsiveShardError(verdict))));
    return false;
  }

  #checkLater(): void {
    this.#checkTimer ??= this.#options.runtime.after(parkingCheckMs, () => {
      this.#checkTimer = null;
      if (this.#parked.isActive) this.#readmit([]);
      else if (this.#waiting.size > 0) this.#checkLater();
    });
  }

  /** Decides again for all tasks that are not running whether they are queued or parked, in their order. */
  #readmit(interrupted: readonly Task[]): void {
    const tasks = [
      ...interrupted,
      ...new Set([...this.#waiting.values()].flat()),
      ...this.#parked.takeAll(this.#running),
    ];
    this.#waiting.clear();
    for (const task of tasks.sort((a, b) => (a.sequence ?? 0) - (b.sequence ?? 0))) {
      if (this.#admit(task)) this.#enqueue(task);
    }
    for (const slot of [...this.#waiting.keys()]) this.#start(slot);
    if (this.#waiting.size > 0) this.#checkLater();
  }

  /** Tries the fast path for a single-row command on an idle slot. Errors fall back to the normal path. */
  #runNow({ command: { readRow, put }, args }: SingleRow, slot: number, task: Task): boolean {
    const { database = 0, settle } = task;
    const [key] = args;
    if (key === undefined || key.length > redisKeyBytesMax || !this.isIdle(slot)) return false;
    const { client, runtime } = this.#options;
    const rowKey = keyRowIn(slot, key, database);
    const found = readRow && client.getEntryNow(rowKey);
    if (readRow !== undefined && (found === undefined || found instanceof Promise)) {
      this.#readNow(slot, rowKey, task, found);
      return true;
    }
    let reply: Reply | undefined;
    let row: RedisRow | null | undefined;
    try {
      if (found !== undefined && !(found instanceof Promise)) reply = readRow?.(found, args, runtime.wallMs());
      row = put?.(args, runtime.wallMs());
    } catch {
      return false;
    }
    if (reply !== undefined) settle(reply instanceof Buffer ? Buffer.from(reply) : reply);
    else if (row !== undefined && row !== null) this.#putNow(slot, rowKey, row, settle);
    else return false;
    return true;
  }

  /** The slot stays busy, so that a later write of the same pipeline cannot overtake the read. */
  #readNow(slot: number, key: Buffer, task: Task, own: Promise<RedisRow | null | undefined> | undefined): void {
    const { client, runtime } = this.#options;
    this.#busy.add(slot);
    const done = (reply: Reply): void => {
      this.#busy.delete(slot);
      task.settle(reply);
      this.#start(slot);
    };
    const reply = (row: RedisRow | null | undefined): void => {
      if (row !== undefined) done(replyToRead(task, row, runtime.wallMs()));
      else client.getEntry(key, plainReadOptions).then(reply, (error: unknown) => done(toErrorReply(error)));
    };
    if (own === undefined) reply(undefined);
    else void own.then(reply);
  }

  #putNow(slot: number, key: Buffer, row: RedisRow, settle: Task['settle']): void {
    this.#busy.add(slot);
    const done = (error: SkerryError | null): void => {
      this.#busy.delete(slot);
      settle(error === null ? ok : toErrorReply(error));
      this.#start(slot);
    };
    if (this.#puts.push({ key, row, done }) === 1) this.#options.runtime.nextTurn(() => this.#sendPuts());
  }

  /**
   * Sends the blind writes of one event-loop task as one batch per shard, which costs little more than a
   * single write. An unavailable shard does not delay the others. The keys are distinct, because each write
   * keeps its slot busy.
   */
  #sendPuts(): void {
    const { client } = this.#options;
    // A store may throttle the writes with a TTL, which must not fail the others.
    const [lasting, expiring] = [new Map<number, Put[]>(), new Map<number, Put[]>()];
    for (const put of this.#puts) {
      const shardId = client.shardOf(put.key);
      const shards = put.row.expiresAtMs === 0 ? lasting : expiring;
      const puts = shards.get(shardId);
      if (puts === undefined) shards.set(shardId, [put]);
      else puts.push(put);
    }
    this.#puts = [];
    for (const puts of [...lasting.values(), ...expiring.values()]) this.#sendBatch(puts);
  }

  #sendBatch(puts: readonly Put[]): void {
    const end = (error: SkerryError | null): void => {
      // A shard whose time is ahead rejects only the short TTLs.
      const isSeparable = puts.length > 1 && error?.code === 'FAILED_PRECONDITION' && isExpiryRejection(error);
      for (const put of puts) {
        if (isSeparable) this.#sendBatch([put]);
        else put.done(error);
      }
    };
    const mutations = puts.map(({ key, row }) => ({ type: 'set' as const, key, ...row }));
    this.#options.client.batchWrite(mutations).then(() => end(null), end);
  }

  /** Starts the next task or batch on a slot, if it can run. */
  #start(slot: number): void {
    const first = this.#waiting.get(slot)?.[0];
    if (first === undefined) return;
    if (this.#isShared(first)) {
      this.#bulk.add(slot);
      return;
    }
    const batch: Batch = { tasks: [], slots: new Set() };
    if (!this.#tryAdd(batch, first)) return;
    this.#fill(batch, () => true);
    this.#finishAfter(
      batch,
      this.#run(batch.tasks, false, () => this.#extendBatch(batch)),
    );
  }

  #isShared({ bulk }: Task): boolean {
    return bulk !== undefined && !this.#parked.isActive && !this.#bulk.isPaused;
  }

  /** Starts the bulk writes on these slots, and those behind them, in as few batches as possible. */
  #startBulk(slots: readonly number[]): void {
    let batch: Batch = { tasks: [], slots: new Set() };
    const pending = slots.toReversed();
    for (let slot = pending.pop(); slot !== undefined; slot = pending.pop()) {
      const next = this.#waiting.get(slot)?.[0];
      if (next === undefined) continue;
      if (!this.#isShared(next)) this.#start(slot);
      else if (this.#tryAdd(batch, next)) pending.push(...next.slots);
      if (batch.tasks.length < bulkLimits.commandsMax) continue;
      this.#finishAfter(batch, this.#runBulk(batch.tasks));
      batch = { tasks: [], slots: new Set() };
    }
    if (batch.tasks.length > 0) this.#finishAfter(batch, this.#runBulk(batch.tasks));
  }

  /** If the batch was not applied, each connection runs its commands again and gets its own errors. */
  async #runBulk(tasks: readonly Task[]): Promise<Reply[]> {
    const end = this.#bulk.begin();
    const mutations = this.#toBlindWrites(tasks);
    for (const task of tasks) task.bulk = undefined;
    try {
      const replies = await (mutations === null ? this.#transact(tasks, false) : this.#writeBlindly(tasks, mutations));
      end(true);
      return replies;
    } catch (error) {
      end(false);
      const isUnapplied = error instanceof SkerryError && error.code !== 'UNDETERMINED';
      return isUnapplied ? [] : tasks.map(() => toErrorReply(error));
    }
  }

  /**
   * Returns the last write of each row, or null if the commands need a transaction. That sends keyspace
   * notifications.
   */
  #toBlindWrites(tasks: readonly Task[]): ClientMutation[] | null {
    const nowMs = this.#options.runtime.wallMs();
    const mutations = new Map<string, ClientMutation>();
    for (const { bulk, slots, database = 0 } of tasks) {
      const { command, args } = must(bulk, 'a bulk write');
      const row = command.put?.(args, nowMs) ?? null;
      if (row === null) return null;
      const key = keyRowIn(must(slots[0], 'a task has a slot'), must(args[0], 'a key'), database);
      mutations.set(toMapKey(key), { type: 'set', key, value: row.value, tag: row.tag });
    }
    return [...mutations.values()];
  }

  async #writeBlindly(tasks: readonly Task[], mutations: readonly ClientMutation[]): Promise<Reply[]> {
    await this.#options.client.writeForFrontend(
      // The write combines the commands of several users, but it has no check that could fail.
      { mutations, caller: clientOwner },
      { timeoutMs: requestMsMax, onSilentShard: this.#chooseOnSilentShard(tasks) },
    );
    return tasks.map(() => ok);
  }

  #finishAfter(batch: Batch, running: Promise<Reply[]>): void {
    this.#running.add(batch);
    void running.then((replies) => {
      for (const one of batch.slots) this.#busy.delete(one);
      this.#running.delete(batch);
      if (replies.length < batch.tasks.length) this.#readmit(batch.tasks.slice(replies.length));
      for (const [at, reply] of replies.entries()) batch.tasks[at]?.settle(reply);
      for (const one of batch.slots) this.#start(one);
    });
  }

  /**
   * Moves a task into a batch if it is next on all its slots. That cannot deadlock, because a task joins all
   * its queues atomically.
   */
  #tryAdd({ tasks, slots }: Batch, task: Task): boolean {
    const isNext = (slot: number): boolean =>
      this.#waiting.get(slot)?.[0] === task && (slots.has(slot) || !this.#busy.has(slot));
    if (!task.slots.every(isNext)) return false;
    for (const slot of task.slots) {
      slots.add(slot);
      this.#busy.add(slot);
      const queue = this.#waiting.get(slot) ?? [];
      queue.shift();
      if (queue.length === 0) this.#waiting.delete(slot);
    }
    tasks.push(task);
    return true;
  }

  /** Moves waiting tasks into a batch. */
  #fill(batch: Batch, isWanted: (task: Task) => boolean): void {
    const { tasks } = batch;
    const first = must(tasks[0], 'a batch has a task');
    const addNext = (slot: number): boolean => {
      const next = this.#waiting.get(slot)?.[0];
      if (next === undefined || this.#parked.runsAlone(first) || this.#parked.runsAlone(next)) return false;
      return mayShareBatch(first, next) && isWanted(next) && this.#tryAdd(batch, next);
    };
    while (tasks.length < sharedCommandsMax && tasks.at(-1)?.slots.some(addNext) === true);
  }

  /**
   * Adds the tasks that have arrived while a batch waited for its keys. A command for another key stays,
   * because the batch would have to release its keys and queue for that key too. Scripts do join, because
   * those of a job queue each have a key of their own, for which nothing else competes.
   */
  #extendBatch(batch: Batch): void {
    let rows: Set<string> | null = null;
    const isKnown = (row: Buffer): boolean =>
      (rows ??= new Set(knownRows(batch.tasks).map(toMapKey))).has(toMapKey(row));
    this.#fill(batch, (task) => task.isOrdered === true || knownRows([task]).every(isKnown));
  }

  /**
   * Never rejects. The tasks after the last reply were interrupted, and have had no effect. `extend` may
   * append to `tasks` during each attempt.
   */
  async #run(tasks: readonly Task[], writesAhead = false, extend?: () => void): Promise<Reply[]> {
    try {
      return await (this.#readSameRow(tasks) ?? this.#transact(tasks, writesAhead, extend));
    } catch (error) {
      // A key that was only predicted must not fail the next runs too.
      for (const task of tasks) this.#sharedRows.record(task, []);
      const shardId = findUnresponsiveShard(error);
      if (shardId !== null) {
        this.#parked.recordInterruption(tasks, shardId);
        return [];
      }
      if (isCommandError(error) && tasks.length > 1) return this.#runEach(tasks);
      const isTooLarge = error instanceof SkerryError && error.details['reason'] === 'BATCH_TOO_LARGE';
      return isTooLarge && !writesAhead ? this.#run(tasks, true) : tasks.map(() => toErrorReply(error));
    }
  }

  /** Runs the tasks of an uncommitted batch one by one, so that a failing task does not fail the others. */
  async #runEach(tasks: readonly Task[]): Promise<Reply[]> {
    const replies: Reply[] = [];
    for (const task of tasks) {
      const [reply] = await this.#run([task]);
      if (reply === undefined) break;
      replies.push(reply);
    }
    return replies;
  }

  /** Serves a batch with one plain read, if all its commands only read the same row. */
  #readSameRow(tasks: readonly Task[]): Promise<Reply[]> | null {
    if (!tasks.every(({ single }) => single?.command.readRow !== undefined)) return null;
    const rows = tasks.flatMap((task) => knownRows([task]));
    const [key] = rows;
    if (key === undefined || rows.length < tasks.length || !rows.every((row) => row.equals(key))) return null;
    const { client, runtime } = this.#options;
    const reading = client.getEntryForFrontend(key, {
      ...plainReadOptions,
      onSilentShard: this.#chooseOnSilentShard(tasks),
    });
    return reading.then((row) => tasks.map((task) => replyToRead(task, row, runtime.wallMs())));
  }

  #chooseOnSilentShard(tasks: readonly Task[]): 'wait' | 'fail' {
    return tasks.every((task) => task.hasRetryHold !== true && this.#parked.mayInterrupt(task)) ? 'fail' : 'wait';
  }

  async #transact(tasks: readonly Task[], writesAhead: boolean, extend?: () => void): Promise<Reply[]> {
    const isReadOnly = tasks.every((task) => task.isReadOnly === true);
    const attempt = {
      writesAhead,
      extend: isReadOnly ? undefined : extend,
      retained: isReadOnly || writesAhead ? undefined : this.#retained,
    };
    const { value, revision } = await this.#options.client.transaction(
      (transaction) => {
        const memory = this.#openAccount(tasks);
        return runBatch(transaction, tasks, { ...this.#options, ...attempt, memory }).finally(() => memory.close());
      },
      {
        // A batch that only reads does not queue for its keys unless it has had a conflict.
        keys: isReadOnly
          ? undefined
          : [...knownRows(tasks), ...tasks.flatMap((task) => this.#sharedRows.predict(task))],
        timeoutMs: commandMsMax,
        requestTimeoutMs: requestMsMax,
        onSilentShard: this.#chooseOnSilentShard(tasks),
        isIndependent: true,
        checked: tasks[0]?.checked,
      },
    );
    for (const [task, rows] of value.changedRows) this.#sharedRows.record(task, [...rows]);
    for (const tx of value.views) tx.finish(revision);
    return value.replies;
  }

  /** Returns the account for the reads of a batch. A task that has an account for its arguments runs alone. */
  #openAccount(tasks: readonly Task[]): MemoryAccount {
    const { memory = null } = this.#options;
    const bytes = tasks.reduce((sum, { argumentBytes = 0 }) => sum + argumentBytes, 0);
    const requestBytesMax = memory?.limitRequestBeside(bytes, tasks[0]?.argumentAccount ?? memory) ?? Infinity;
    return new MemoryAccount({ requestBytesMax }, memory);
  }
}

export function replyToRead({ single }: Task, row: RedisRow | null, nowMs: number): Reply {
  const { command, args } = must(single, 'a command on one row');
  try {
    return must(command.readRow, 'a command that reads one row')(row, args, nowMs);
  } catch (error) {
    return toErrorReply(error);
  }
}

function isExpiryRejection({ details }: SkerryError): boolean {
  return expiryRejections.has(details['limit']) || expiryRejections.has(details['reason']);
}

/** Whether a batch was not applied, for a reason that may concern only some of its commands. */
function isCommandError(error: unknown): boolean {
  if (!(error instanceof SkerryError)) return true;
  // On a standby, a write must not fail the reads that share its batch.
  const isOwn =
    commandErrorCodes.has(error.code) || isExpiryRejection(error) || error.details['reason'] === readOnlyReason;
  return isOwn && !mayHaveApplied(error);
}

/** The tasks of a batch fail together if a shard is unavailable, so most must have the same slots. */
function mayShareBatch(first: Task, next: Task): boolean {
  if (first.isExclusive === true || next.isExclusive === true) return false;
  if (first.isOrdered === true && next.isOrdered === true) return true;
  return first.slots.length === next.slots.length && first.slots.every((slot, at) => slot === next.slots[at]);
}

/** Converts any error to an error reply. */
export function toErrorReply(error: unknown): RedisError {
  if (error instanceof RedisError) return error;
  if (!(error instanceof SkerryError)) return new RedisError(`ERR internal error: ${String(error)}`);
  if (error.code === 'QUOTA_EXCEEDED') return new RedisError(`OOM command not allowed: ${error.message}`);
  if (error.code === 'FAILED_PRECONDITION') {
    if (error.details['reason'] === readOnlyReason) return new RedisError(`READONLY ${error.message}`);
    if (error.details['reason'] === incompleteReason) return new RedisError(`LOADING ${error.message}`);
  }
  const { limit } = error.details;
  if (limit === keyspaceRateLimit || limit === commandMemoryLimit) return new RedisError(`TRYAGAIN ${error.message}`);
  const kinds: Partial<Record<SkerryErrorCode, string>> = { UNDETERMINED: 'UNDETERMINED', INVALID_ARGUMENT: 'ERR' };
  return new RedisError(`${kinds[error.code] ?? 'CLUSTERDOWN'} ${error.message}`);
}
