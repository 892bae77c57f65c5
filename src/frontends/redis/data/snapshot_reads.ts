import { hasReason, noKey } from '../../../client/core/history/history_calls.js';
import type { ReadSnapshot } from '../../../client/core/history/read_snapshot.js';
import type { KeyspaceClient } from '../../../client/core/keyspace_client.js';
import { requestMsMax, scannedRowsMax } from '../limits.js';
import type { RedisRowRange } from './row_transaction.js';
import { allDatabaseRows, type KeyedRow } from './rows.js';

/** The rows of all databases. A scan goes forwards from `start` to `end`. */
export interface RowSource {
  scan(range: Pick<RedisRowRange, 'start' | 'end' | 'keysOnly' | 'pageSize'>): AsyncIterable<KeyedRow>;
}

const callLimits = { time: { timeoutMs: requestMsMax, endMs: Infinity }, signal: undefined };

/**
 * Runs the commands that read a whole database on a snapshot, so that they see each write completely or not
 * at all. The stores allow few open snapshots, so this class opens one at a time. The commands that arrive
 * meanwhile share the next one.
 */
export class SnapshotReads {
  readonly #client: KeyspaceClient;
  readonly #waiting: ((rows: Promise<RowSource>) => Promise<void>)[] = [];
  #isRunning = false;

  constructor(client: KeyspaceClient) {
    this.#client = client;
  }

  read<T>(run: (rows: RowSource) => Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      this.#waiting.push((rows) => rows.then(run).then(resolve, reject));
      if (!this.#isRunning) void this.#runWaiting();
    });
  }

  async #runWaiting(): Promise<void> {
    this.#isRunning = true;
    while (this.#waiting.length > 0) {
      const span = { startKey: allDatabaseRows.start, endKey: allDatabaseRows.end };
      const opening = this.#client.history.openSnapshot(span, { timeoutMs: requestMsMax });
      const rows = opening.then(toRowSource, (error: unknown) => {
        // A cluster that has not been raised to version 3 has no snapshots.
        if (hasReason(error, 'VERSION_TOO_LOW')) return this.#client;
        throw error;
      });
      await Promise.all(this.#waiting.splice(0).map((run) => run(rows)));
      // The commands have reported a failure to open it.
      await Promise.allSettled([opening.then((snapshot) => snapshot.close())]);
    }
    this.#isRunning = false;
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
