import { PeriodicTask } from '../../base/periodic_task.js';
import { inRange } from '../../model/encoded_key.js';
import type { Runtime } from '../../base/runtime.js';
import { errorMessage } from '../../base/thrown.js';
import type { KeyspaceHistory, LoggedChange } from '../../client/index.js';
import type { ArchivedRangeDeletion, SavedChange } from './change_set.js';
import { holdRenewalMs, holdTtlMs, requestTimeoutMs, revisionAheadMsMax } from './limits.js';
import type { Cut } from './manifest.js';

/** Backups and the archiver use these helpers to hold and read the change log of a keyspace. */

const timeout = { timeoutMs: requestTimeoutMs };

/** Returns the cut at a revision that has just been closed. */
export function cutAt(revision: number, timeline: number | null, runtime: Runtime): Cut {
  const revisionMs = Math.floor(revision / 1000);
  const wallMs = Math.floor(runtime.wallMs());
  const timeMs = revisionMs <= wallMs + revisionAheadMsMax ? revisionMs : wallMs;
  return timeline === null ? { revision, timeMs } : { revision, timeMs, timeline };
}

/** Converts a batch of the log to the records of a change set. */
export function toRecords(changes: readonly LoggedChange[]): (SavedChange | ArchivedRangeDeletion)[] {
  const records: (SavedChange | ArchivedRangeDeletion)[] = [];
  for (const change of changes) {
    const { key, revision } = change;
    if (change.type !== 'deleteRange') {
      records.push({ key, revision, row: change.type === 'set' ? change.row : null });
      continue;
    }
    // A restore applies a range deletion only to lower revisions, so apply it here to the rest of its write.
    for (let at = records.length - 1; records[at]?.revision === revision; at--) {
      const earlier = records[at];
      if (earlier === undefined || !('key' in earlier) || !inRange(earlier.key, key, change.endKey)) continue;
      records[at] = { ...earlier, row: null };
    }
    records.push({ startKey: key, endKey: change.endKey, revision });
  }
  return records;
}

/** Makes all shards of a keyspace log their changes and keep them, even if its history is off. */
export class LogHold {
  /** The log has every change above this revision, and every later copy has all changes up to it. */
  readonly after: number;
  readonly #history: KeyspaceHistory;
  readonly #id: string;
  readonly #renewals: PeriodicTask;

  private constructor(history: KeyspaceHistory, id: string, after: number, options: HoldOptions) {
    this.#history = history;
    this.#id = id;
    this.after = after;
    this.#renewals = new PeriodicTask(options.runtime, holdRenewalMs, () =>
      // A failed renewal is not fatal. If the hold expires, reading the log fails.
      history
        .hold({ id, ttlMs: holdTtlMs }, timeout)
        .catch((error: unknown) => options.warn(`could not renew the hold on the change log: ${errorMessage(error)}`)),
    );
  }

  static async take(history: KeyspaceHistory, id: string, options: HoldOptions): Promise<LogHold> {
    return new LogHold(history, id, await history.hold({ id, ttlMs: holdTtlMs }, timeout), options);
  }

  async release(): Promise<void> {
    await this.#renewals.stop();
    await this.#history.release(this.#id, timeout);
  }
}

interface HoldOptions {
  readonly runtime: Runtime;
  readonly warn: (text: string) => void;
}
