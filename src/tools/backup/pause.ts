import type { Runtime } from '../../base/runtime.js';

/** Waits, and resolves with false as soon as the signal is aborted. */
export function pause(runtime: Runtime, delayMs: number, signal?: AbortSignal): Promise<boolean> {
  if (signal?.aborted === true) return Promise.resolve(false);
  return new Promise((resolve) => {
    const finish = (): void => {
      timer.cancel();
      signal?.removeEventListener('abort', finish);
      resolve(signal?.aborted !== true);
    };
    const timer = runtime.after(delayMs, finish);
    signal?.addEventListener('abort', finish);
  });
}
