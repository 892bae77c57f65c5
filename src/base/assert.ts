/**
 * This directory holds small utilities that any other directory may use.
 *
 * - It contains assertions, the limits and typed errors that clients and servers share, the configuration
 *   schema, key encoding, backoff and deadlines, and the clock, disk and logging interfaces (runtime.ts,
 *   disk.ts, logger.ts).
 * - It does not contain code that only one directory needs, or I/O, clocks and randomness. The exceptions are
 *   node_runtime.ts and real_time.ts, which implement the clock that is injected elsewhere, and locks/,
 *   which every program uses to lock a data directory.
 *
 * Assertions stay enabled in production. A violated invariant terminates the process, because a store that
 * continued could lose an acknowledged write (see docs/internals/design.md). The exception is a violation
 * that another replica's message causes in the Raft core, which stops only that replica (Peer.stepRemote).
 */

/** A violated invariant. The outermost handler catches it, and terminates the process. */
export class AssertionError extends Error {
  override readonly name = 'AssertionError';
}

/** Throws AssertionError unless `condition` holds. Build costly messages with the callback form. */
export function assert(condition: boolean, message: string | (() => string)): asserts condition {
  if (!condition) {
    throw new AssertionError(typeof message === 'string' ? message : message());
  }
}

/** Returns a value that is known to be present. Throws AssertionError if it is null or undefined. */
export function must<T>(value: T | null | undefined, what: string): T {
  if (value === null || value === undefined) throw new AssertionError(`missing: ${what}`);
  return value;
}

/** For the default branch of an exhaustive switch. */
export function unreachable(value: never): never {
  throw new AssertionError(`unreachable value: ${JSON.stringify(value)}`);
}
