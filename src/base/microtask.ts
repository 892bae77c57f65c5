const resolved = Promise.resolve();

/** Like queueMicrotask(), which fake timers may replace. */
export function inMicrotask(fn: () => void): void {
  void resolved.then(fn);
}
