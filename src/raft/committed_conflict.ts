import { AssertionError, must } from '../base/assert.js';
import type { CoreLog } from './log/core_log.js';

/**
 * Checks that a leader whose log has the entry (index, term) can have all committed entries of this log.
 * Terms never decrease along a log, so the check also works if this log lacks the entry at `index`.
 * @throws AssertionError if it cannot (INV-4). Another replica has then forgotten an entry, for example because
 * its disk was restored, and this replica may have the only copy.
 */
export function checkAgainstCommitted(log: CoreLog, index: number, term: number): void {
  const committedTerm = must(log.term(log.commit), 'the term of the last committed entry');
  if (index > log.commit) {
    if (term >= committedTerm) return;
  } else {
    const ownTerm = log.term(index);
    if (ownTerm === null ? term <= committedTerm : term === ownTerm) return;
  }
  throw new AssertionError(
    `raft: the leader's entry ${String(index)} of term ${String(term)} conflicts with ` +
      `the committed log, which ends with entry ${String(log.commit)} of term ${String(committedTerm)}`,
  );
}
