import type { Runtime } from '../../base/runtime.js';
import type { KeyspaceClient } from '../../client/core/keyspace_client.js';
import type { RawTransaction } from '../../client/index.js';
import { toMapKey } from '../../model/encoded_key.js';
import { BatchPrefetch, type ElementCall } from './data/element_prefetch.js';
import { Keys } from './data/keys.js';
import { type BatchedCommand, RowTransaction, type RowTransactionOptions } from './data/row_transaction.js';
import { keyRow } from './data/rows.js';
import { concurrentReadsMax, lateJoinsMax, redisKeyBytesMax } from './limits.js';
import type { Reply } from './protocol/reply.js';

/** What a batch needs to know of a task. */
export interface BatchTask extends BatchedCommand {
  /** The keys that the task is known to read. They are prefetched. */
  readonly keys: readonly Buffer[];
  /** The database in which the task starts. Default: 0. */
  readonly database?: number;
  /** True if the task is known not to write. */
  readonly isReadOnly?: boolean;
  /** True in the queue of a connection. Such tasks share a batch if they have a queue in common. */
  readonly isOrdered?: boolean;
  /** Set for a command that reads elements of the key in its first argument. They are prefetched too. */
  readonly elementCall?: ElementCall | undefined;
  readonly run: (keys: Keys) => Reply | Promise<Reply>;
}

export interface BatchOptions extends Pick<RowTransactionOptions, 'discard' | 'buildIndex' | 'memory'> {
  readonly client: KeyspaceClient;
  readonly runtime: Runtime;
}

interface AttemptOptions extends BatchOptions, Pick<RowTransactionOptions, 'retained'> {
  readonly writesAhead: boolean;
  /** Appends the tasks that may join a batch that writes. */
  readonly extend?: (() => void) | undefined;
}

interface BatchResult {
  readonly replies: Reply[];
  /** For each script, the key rows that it has read and changed. */
  readonly changedRows: ReadonlyMap<BatchTask, ReadonlySet<string>>;
  /** The views that the tasks have used. Finish them after the commit. */
  readonly views: readonly RowTransaction[];
}

/**
 * Runs the tasks of a batch in one attempt of a transaction. Each sees the writes of the earlier ones. If
 * all of them only read, their order does not matter, because the transaction validates one snapshot for
 * all. They then run in concurrent lanes, so that their reads share round trips.
 */
export async function runBatch(
  transaction: RawTransaction,
  tasks: readonly BatchTask[],
  { client, runtime, discard, buildIndex, memory, retained, writesAhead, extend }: AttemptOptions,
): Promise<BatchResult> {
  const writeAheadClient = writesAhead ? client : undefined;
  const options = { discard, buildIndex, memory, retained, writeAheadClient };
  const join = async (): Promise<void> => {
    const { length } = tasks;
    extend?.();
    if (tasks.length === length) return;
    // The transaction may have read the keys before the new tasks arrived.
    transaction.requireValidation();
    await transaction.prefetch(knownRows(tasks.slice(length)));
  };
  await transaction.prefetch(knownRows(tasks));
  // The clients of the previous batch send their next commands during the reads, and save a commit by joining.
  if (extend !== undefined) await join();
  let lateJoins = extend === undefined ? 0 : lateJoinsMax;
  const isConcurrent = tasks.every(({ isReadOnly, scriptArgs }) => isReadOnly === true && scriptArgs === undefined);
  const lanes = isConcurrent ? Math.min(tasks.length, concurrentReadsMax) : 1;
  const replies = new Array<Reply>(tasks.length).fill(null);
  const changedRows = new Map<BatchTask, Set<string>>();
  const runLane = async (lane: number): Promise<RowTransaction> => {
    const tx = new RowTransaction(transaction, options);
    const own = lanes === 1 ? tasks : tasks.filter((_task, at) => at % lanes === lane);
    const prefetch = lanes === 1 && !writesAhead ? new BatchPrefetch(tx, runtime, own) : null;
    for (const [at, task] of own.entries()) {
      if (prefetch?.isDue(at) === true) await prefetch.readFrom(at);
      tx.begin(own.slice(at + 1));
      tx.changedKeyRows = task.scriptArgs === undefined ? null : new Set();
      if (tx.changedKeyRows !== null) changedRows.set(task, tx.changedKeyRows);
      const keys = new Keys(tx, runtime, task.database);
      replies[at * lanes + lane] = await tx.runAtomically(() => task.run(keys));
      if (at === own.length - 1 && lateJoins-- > 0) await join();
    }
    await tx.flush();
    // A lane does not know the reads of the others, so it cannot declare the transaction consistent.
    if (lanes === 1) tx.end();
    return tx;
  };
  return { replies, changedRows, views: await Promise.all(Array.from({ length: lanes }, (_, lane) => runLane(lane))) };
}

/** Returns the distinct key rows of the tasks. An oversized key is skipped, and rejected when its command uses it. */
export function knownRows(tasks: readonly Pick<BatchTask, 'keys' | 'database'>[]): Buffer[] {
  const rows = new Map<string, Buffer>();
  for (const { keys, database = 0 } of tasks) {
    for (const key of keys.filter(({ length }) => length <= redisKeyBytesMax))
      rows.getOrInsertComputed(`${database} ${toMapKey(key)}`, () => keyRow(key, database));
  }
  return [...rows.values()];
}
