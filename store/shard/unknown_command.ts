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

/** Stops a store that has met old data without the rules for it (apply_rules.ts). It would otherwise diverge. */
export function failWithoutMigration(what: string): never {
  throw new Error(
    `this store stops because a shard has ${what}: start it with the \`migration\` of src/migration/shards`,
  );
}
