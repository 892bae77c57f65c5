import { constants } from 'node:os';

/** Calls `stop` on each termination signal. Returns a function that removes the handlers. */
export function onStopSignal(
  stop: (signal: NodeJS.Signals) => void,
  others: readonly NodeJS.Signals[] = [],
): () => void {
  const signals = ['SIGINT', 'SIGTERM', 'SIGHUP', ...others] as const;
  for (const signal of signals) process.on(signal, stop);
  return () => signals.forEach((signal) => process.removeListener(signal, stop));
}

/** Returns the exit code that a shell reports for a process killed by this signal. */
export function exitCodeOfSignal(signal: NodeJS.Signals): number {
  return 128 + constants.signals[signal];
}
