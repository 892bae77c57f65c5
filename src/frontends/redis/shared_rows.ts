import { BoundedMap } from '../../base/bounded_map.js';
import { toMapKey } from '../../model/encoded_key.js';
import type { BatchTask } from './batch_run.js';
import { scriptNameBytes, scriptsKnownMax, sharedRowRunsMin, sharedRowsMax } from './limits.js';

type Script = Pick<BatchTask, 'scriptArgs' | 'keys' | 'database'>;

/**
 * Learns which keys a script changes in every run, such as the heartbeats of a job queue. A transaction can
 * queue only for the keys that it knows in advance. If such a key is not in KEYS, the runs at different
 * stores would otherwise race for it, fail to commit, and block each other with their locks.
 *
 * A wrong guess costs a read and a wait. It does not change the result.
 */
export class SharedRows {
  /** By script, least recently used first: the consecutive runs that have changed each key row. */
  readonly #scripts = new BoundedMap<string, ReadonlyMap<string, number>>(scriptsKnownMax);

  /** Returns the key rows that the next run will probably change. */
  predict(script: Script): Buffer[] {
    return listNames(script)
      .flatMap((name) => [...(this.#scripts.get(name) ?? [])])
      .flatMap(([row, runs]) => (runs >= sharedRowRunsMin ? Buffer.from(row, 'latin1') : []));
  }

  /** Records the key rows that a run has read and changed, as latin1 strings. */
  record(script: Script, changedRows: readonly string[]): void {
    for (const name of listNames(script)) {
      const before = this.#scripts.get(name);
      this.#scripts.delete(name);
      if (changedRows.length === 0) continue;
      const rows = changedRows.slice(0, sharedRowsMax);
      this.#scripts.set(name, new Map(rows.map((row) => [row, (before?.get(row) ?? 0) + 1])));
    }
  }
}

/** The shared key may be a constant of the script, or be derived from its first key, such as a namespace. */
function listNames({ scriptArgs: [text] = [], keys: [first], database = 0 }: Script): string[] {
  if (text === undefined) return [];
  const name = `${database} ${text.length} ${toMapKey(text.subarray(-scriptNameBytes))}`;
  return first === undefined ? [name] : [name, `${name} ${toMapKey(first.subarray(-scriptNameBytes))}`];
}
