/** Wraps a callback-style call to a native module in a promise. */
export function callAsync<T = void>(call: (done: (error?: Error | null, result?: T) => void) => void): Promise<T> {
  return new Promise((resolve, reject) =>
    call((error, result) => (error === null || error === undefined ? resolve(result as T) : reject(error))),
  );
}
