import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { isMainThread } from 'node:worker_threads';

/**
 * Simulates a stalled disk in a store that loads this module with `--import`. SIGUSR2 starts holding back the
 * main thread's asynchronous writes and syncs, and the next SIGUSR2 releases them in order. This affects only
 * the calls that the Raft log sends to the Node.js thread pool, so the event loop keeps running, as it does
 * with a real disk stall. The engine's files, which a store writes without syncing, are not affected.
 *
 * With SLOW_DISK_MS in the environment, the disk is slow instead: each call is delayed by that long.
 */
type Call = () => void;

/** Writes to standard output and standard error, which carry the process log, are never held back. */
const standardFdMax = 2;

const delayMs = Number(process.env['SLOW_DISK_MS'] ?? 0);

if (isMainThread) {
  let held: Call[] | null = null;
  process.on('SIGUSR2', () => {
    const waiting = held;
    held = waiting === null ? [] : null;
    for (const call of waiting ?? []) call();
  });
  const holding = <A extends readonly unknown[]>(real: (fd: number, ...rest: A) => void) => {
    return (fd: number, ...rest: A): void => {
      if (held === null || fd <= standardFdMax) real(fd, ...rest);
      else if (delayMs > 0) setTimeout(() => real(fd, ...rest), delayMs);
      else held.push(() => real(fd, ...rest));
    };
  };
  Object.assign(fs, {
    write: holding(fs.write),
    writev: holding(fs.writev),
    fdatasync: holding(fs.fdatasync),
  });
  syncBuiltinESMExports();
}
