import { constants } from 'node:os';

/** Calls `stop` with each signal that asks this process to end. Returns a function that cancels this. */
export function onStopSignal(
  stop: (signal: NodeJS.Signals) => void,
  others: readonly NodeJS.Signals[] = [],
): () => void {
  const signals = ['SIGINT', 'SIGTERM', 'SIGHUP', ...others] as const;
  for (const signal of signals) process.on(signal, stop);
  return () => signals.forEach((signal) => process.removeListener(signal, stop));
}

/** What a shell reports for a process that ended by it. */
export function exitCodeOfSignal(signal: NodeJS.Signals): number {
  return 128 + constants.signals[signal];
}
