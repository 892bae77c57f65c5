/**
 * Exit codes of the skerry command and of both servers. They are stable, so scripts and supervisors may rely
 * on them. docs/command_line.md documents them.
 */
export const exitCodes = Object.freeze({
  /** Success. For a server, a requested shutdown. */
  ok: 0,
  /** Any failure without a more specific code. */
  failure: 1,
  /** Wrong arguments or configuration, or a request that can never succeed. */
  usage: 2,
  /** The key, keyspace, shard, store or operator does not exist. */
  notFound: 3,
  /** The cluster did not respond in time; nothing took effect. */
  unavailable: 4,
  /** A change may or may not have taken effect. */
  undetermined: 5,
  /** The cluster's state does not allow it, the resource already exists, or another process holds it. */
  conflict: 6,
  /** For `cluster health`: a new placement leader has no reports from the stores yet. Retry soon. */
  notKnownYet: 7,
  /** The caller is not authenticated or lacks a grant. */
  denied: 8,
  /** Interrupted by Ctrl-C. */
  interrupted: 130,
});
