/**
 * A committed log entry holds something that this binary cannot apply. Other replicas may understand it, so
 * skipping it would make this replica diverge silently. The error stops the store before the entry is
 * applied, and a newer binary continues from there.
 */
export class UnknownCommandError extends Error {
  override readonly name = 'UnknownCommandError';

  constructor(what: string) {
    super(`this store stops because the Raft log has ${what}: upgrade the store`);
  }
}
