/** Helpers for caught values, which can have any type. */

/** Jest runs tests in a separate context, in which errors from Node.js are not instances of Error. */
function isError(thrown: unknown): thrown is Error {
  return thrown instanceof Error || Object.prototype.toString.call(thrown) === '[object Error]';
}

/** Returns an error whose message is a string. It never throws, whatever the value is. */
export function toError(thrown: unknown): Error {
  try {
    if (isError(thrown) && typeof thrown.message === 'string') return thrown;
    return new Error(describe(thrown));
  } catch {
    // A getter, a proxy or a cycle has made the value impossible to inspect.
    return new Error('a value that cannot be shown as text');
  }
}

function describe(value: unknown): string {
  if (typeof value !== 'object' || value === null) return String(value);
  const message: unknown = Reflect.get(value, 'message');
  if (typeof message === 'string') return message;
  if (!isError(value))
    return JSON.stringify(value, (_, field: unknown) => (typeof field === 'bigint' ? String(field) : field));
  return message === undefined || message === null ? value.name : describe(message);
}

export function errorMessage(thrown: unknown): string {
  return toError(thrown).message;
}

/** Whether the value is a system error with this code, such as `ENOENT`. */
export function hasCode(thrown: unknown, code: string): boolean {
  return isError(thrown) && 'code' in thrown && thrown.code === code;
}

/** Returns a handler for catch() that rethrows everything but the system errors with these codes. */
export function ignoreCodes(...codes: string[]): (error: unknown) => undefined {
  return (error) => {
    if (!codes.some((code) => hasCode(error, code))) throw error;
    return undefined;
  };
}

/** Returns the result of a synchronous call, or null if it throws a system error with one of the codes. */
export function tryCall<T>(call: () => T, ...expectedCodes: string[]): T | null {
  try {
    return call();
  } catch (error) {
    if (expectedCodes.some((code) => hasCode(error, code))) return null;
    throw error;
  }
}

/** Returns true for an error of the operating system, such as a missing file or a full disk. */
export function isSystemError(error: unknown): boolean {
  return error instanceof Error && 'syscall' in error;
}
