import type { Runtime } from '../../base/runtime.js';
import type { KeyspaceClient } from '../../client/core/keyspace_client.js';
import { knownRows } from './batch_run.js';
import { interruptionsMax, requestMsMax } from './limits.js';

/** What parking needs to know of a task. */
export interface ParkableTask {
  /** The queues that the task joins. A number above those of the slots stands for a connection. */
  readonly slots: readonly number[];
  /** All keys that the task names, including those that it only writes. */
  readonly namedKeys?: readonly Buffer[];
  readonly database?: number;
  /** The tasks of one connection keep their order. A task that runs alone in its pipeline needs no id. */
  readonly connectionId?: number;
  /** The start of its timeout, which the commands of a pipeline share. Default: its first admission. */
  waitingSinceMs?: number;
  /** The position among all submitted tasks, which the slot queues assign. */
  sequence?: number;
}

/** The transactions of a task that were given up, because they met an unresponsive shard. */
interface Interruptions {
  readonly count: number;
  /** A shard that the task needs although it names no key there, as a script can, or 0. */
  readonly shardId: number;
  /** True if some task of its batch needed such a shard. Each then runs alone, to find out which. */
  readonly runsAlone: boolean;
}

/**
 * The tasks that wait outside the slot queues while the router reports that one of their shards does not
 * respond. They hold no slot there, and so delay only the later commands of their own connections.
 */
export class ParkedTasks<T extends ParkableTask> {
  readonly #client: KeyspaceClient;
  readonly #runtime: Runtime;
  /** In the order of submission. The limits of each connection's pipeline bound it. */
  readonly #tasks: T[] = [];
  readonly #connectionIds = new Set<number>();
  /** The slots of the transactions that must learn their outcome from an unresponsive shard. */
  #stuckSlots = new Set<number>();
  readonly #interruptions = new WeakMap<T, Interruptions>();

  constructor(client: KeyspaceClient, runtime: Runtime) {
    this.#client = client;
    this.#runtime = runtime;
  }

  /** False while all shards respond and no task is parked. */
  get isActive(): boolean {
    return this.#client.unresponsiveShards().size + this.#tasks.length > 0;
  }

  /** Parks a task if it cannot run now. Returns the id of its shard instead if it has waited too long. */
  admit(task: T): 'runnable' | 'parked' | number {
    const { connectionId, slots } = task;
    task.waitingSinceMs ??= this.#runtime.nowMs();
    const isBehind = connectionId !== undefined && this.#connectionIds.has(connectionId);
    const shardId = isBehind ? undefined : this.#findUnresponsiveShard(task);
    if (shardId !== undefined) {
      const sinceMs = Math.max(task.waitingSinceMs, this.#client.unresponsiveShards().get(shardId) ?? 0);
      if (this.#runtime.nowMs() - sinceMs >= requestMsMax) return shardId;
    } else if (!isBehind && !slots.some((slot) => this.#stuckSlots.has(slot))) return 'runnable';
    this.#tasks.push(task);
    if (connectionId !== undefined) this.#connectionIds.add(connectionId);
    return 'parked';
  }

  /** Removes and returns all tasks, so that they can be admitted again. */
  takeAll(runningBatches: Iterable<{ readonly tasks: readonly T[] }>): T[] {
    const isStuck = (task: T): boolean => this.#findUnresponsiveShard(task) !== undefined;
    const stuck = [...runningBatches].flatMap(({ tasks }) => (tasks.some(isStuck) ? tasks : []));
    this.#stuckSlots = new Set(stuck.flatMap(({ slots }) => slots));
    this.#connectionIds.clear();
    return this.#tasks.splice(0);
  }

  recordInterruption(batch: readonly T[], shardId: number): void {
    const runsAlone = !batch.some((task) => this.#listShards(task).includes(shardId));
    for (const task of batch) {
      const count = (this.#interruptions.get(task)?.count ?? 0) + 1;
      this.#interruptions.set(task, { count, shardId: batch.length === 1 ? shardId : 0, runsAlone });
    }
  }

  runsAlone(task: T): boolean {
    return this.#interruptions.get(task)?.runsAlone === true;
  }

  mayInterrupt(task: T): boolean {
    return (this.#interruptions.get(task)?.count ?? 0) < interruptionsMax;
  }

  #findUnresponsiveShard(task: T): number | undefined {
    const unresponsive = this.#client.unresponsiveShards();
    return this.#listShards(task).find((shardId) => unresponsive.has(shardId));
  }

  #listShards(task: T): number[] {
    const rows = knownRows([{ keys: task.namedKeys ?? [], database: task.database ?? 0 }]);
    return [...rows.map((row) => this.#client.shardOf(row)), this.#interruptions.get(task)?.shardId ?? 0];
  }
}
