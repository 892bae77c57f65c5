import { hasReason, noKey } from '../../../client/core/history/history_calls.js';
import type { ReadSnapshot } from '../../../client/core/history/read_snapshot.js';
import type { KeyspaceClient } from '../../../client/core/keyspace_client.js';
import { requestMsMax, scannedRowsMax } from '../limits.js';
import type { RedisRowRange } from './row_transaction.js';
import { allDatabaseRows, databaseRows, type KeyedRow } from './rows.js';

/** The rows of a database. A scan goes forwards from `start` to `end`. */
export interface RowSource {
  scan(range: Pick<RedisRowRange, 'start' | 'end' | 'keysOnly' | 'pageSize'>): AsyncIterable<KeyedRow>;
}

const callLimits = { time: { timeoutMs: requestMsMax, endMs: Infinity }, signal: undefined };

type WaitingRead = (rows: Promise<RowSource>) => Promise<void>;

/**
 * Runs the commands that read a whole database on a snapshot of it, so that they see each write completely or
 * not at all. The stores allow few open snapshots, so this class opens one at a time for each database. The
 * commands that arrive meanwhile share the next one.
 */
export class SnapshotReads {
  readonly #client: KeyspaceClient;
  /** A database has an entry while its commands run. */
  readonly #waiting = new Map<number, WaitingRead[]>();

  constructor(client: KeyspaceClient) {
    this.#client = client;
  }

  read<T>(database: number, run: (rows: RowSource) => Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      const read: WaitingRead = (rows) => rows.then(run).then(resolve, reject);
      const waiting = this.#waiting.get(database);
      if (waiting === undefined) void this.#runWaiting(database, [read]);
      else waiting.push(read);
    });
  }

  async #runWaiting(database: number, waiting: WaitingRead[]): Promise<void> {
    this.#waiting.set(database, waiting);
    const { start: startKey, end: endKey } = databaseRows(database);
    const options = { timeoutMs: requestMsMax };
    while (waiting.length > 0) {
      const opening = this.#client.history.openSnapshot({ startKey, endKey }, options, { waitsForRoom: false });
      const rows = opening.then(toRowSource, (error: unknown) => {
        // A plain scan is better than no reply.
        if (hasReason(error, 'TOO_MANY_SNAPSHOTS')) return this.#client;
        throw error;
      });
      await Promise.all(waiting.splice(0).map((run) => run(rows)));
      // The commands have reported a failure to open it.
      await Promise.allSettled([opening.then((snapshot) => snapshot.close())]);
    }
    this.#waiting.delete(database);
  }
}

function toRowSource(snapshot: ReadSnapshot): RowSource {
  return {
    scan: ({ start = allDatabaseRows.start, end = allDatabaseRows.end, keysOnly = false, pageSize = scannedRowsMax }) =>
      snapshot.entries(
        { startKey: start, endKey: end, prefix: noKey, keysOnly, limit: Infinity, pageSize },
        callLimits,
      ),
  };
}
