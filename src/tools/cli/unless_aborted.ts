/**
 * Resolves with the result of `work`, or with null as soon as the signal is aborted.
 *
 * Use it in loops instead of Promise.race() with one promise for the signal. Such a promise keeps the result
 * of every race in memory for as long as it is pending.
 */
export function unlessAborted<T>(work: Promise<T>, signal: AbortSignal): Promise<T | null> {
  return new Promise((resolve, reject) => {
    const onAbort = (): void => resolve(null);
    if (signal.aborted) onAbort();
    signal.addEventListener('abort', onAbort);
    work.finally(() => signal.removeEventListener('abort', onAbort)).then(resolve, reject);
  });
}
